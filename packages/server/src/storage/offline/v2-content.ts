/** `check v2store`: finds data of the v2 API in a stopped member. Such data prevents etcd 3.6 from starting. */
import type { Logger } from "../../lib/log.ts";
import { pathsToRead } from "../data-dir/data-dir.ts";
import { decodeV2Store, hasV2UserData } from "../schema/index.ts";
import { readClusterLog } from "../members/log.ts";
import { hasV2Store } from "../members/without-v2-store.ts";
import { isClientV2Request } from "../schema/requests.ts";
import { WalError } from "../wal/index.ts";
import { OfflineError, offlineErrorText } from "../convert/errors.ts";
import type { MemberDirs } from "../convert/member-dir.ts";

/** Checks the newest snapshot and the log entries after it. */
export async function findV2Content(options: MemberDirs & { readonly logger: Logger }) {
  const { snapDir, walDir } = pathsToRead(options.dataDir, options.walDir);
  try {
    const { snapshot, entries } = await readClusterLog({ snapDir, walDir });
    return {
      isInStore: hasV2Store(snapshot) && hasV2UserData(decodeV2Store(snapshot.data)),
      isInLog: entries.some(isClientV2Request),
    };
  } catch (error) {
    const isAbsent = error instanceof WalError && error.kind === "notFound";
    // The member has never been started.
    if (isAbsent && error.cause === undefined) return { isInStore: false, isInLog: false };
    const text = offlineErrorText(isAbsent ? error.cause : error, { call: "open", path: walDir });
    throw new OfflineError(text, { cause: error });
  }
}
