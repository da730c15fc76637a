import type { Clock } from "../lib/clock.ts";
import { goDuration, humanBytes } from "../lib/go-format.ts";
import type { Logger } from "../lib/log.ts";
import type { FileSizes } from "./backend/counted-size.ts";

/** Logs the start of a defragmentation, with etcd's messages; the returned function logs its end. */
export function logDefragmentation(
  path: string,
  before: FileSizes,
  { clock, logger }: { readonly clock: Clock; readonly logger: Logger },
): (after: FileSizes) => void {
  const start = clock.monotonicMs();
  logger.info("defragmenting", {
    path,
    "current-db-size-bytes": before.fileBytes,
    "current-db-size": humanBytes(before.fileBytes),
    "current-db-size-in-use-bytes": before.inUseBytes,
    "current-db-size-in-use": humanBytes(before.inUseBytes),
  });
  return ({ fileBytes, inUseBytes }) =>
    logger.info("finished defragmenting directory", {
      path,
      "current-db-size-bytes-diff": fileBytes - before.fileBytes,
      "current-db-size-bytes": fileBytes,
      "current-db-size": humanBytes(fileBytes),
      "current-db-size-in-use-bytes-diff": inUseBytes - before.inUseBytes,
      "current-db-size-in-use-bytes": inUseBytes,
      "current-db-size-in-use": humanBytes(inUseBytes),
      took: goDuration(clock.monotonicMs() - start),
    });
}
