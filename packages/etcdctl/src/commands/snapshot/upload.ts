// `snapshot save s3://BUCKET/KEY`.
import { RepositoryError, SnapshotObject } from "@etcd-ts/backup";
import { readAhead } from "@etcd-ts/backup/writer";
import { ExitError, report, warning } from "@etcd-ts/cli";
import type { CommandContext } from "../../context.ts";
import { INTERRUPTED } from "../../exit.ts";

/**
 * Publishes the object only if `download` ends without an error. A signal removes the unfinished upload, whose parts the
 * service would keep and charge for.
 */
export async function upload(
  { io }: CommandContext,
  place: Readonly<Record<"location" | "s3Endpoint", string>>,
  download: (signal: AbortSignal) => AsyncIterable<Uint8Array>,
): Promise<void> {
  const signal = io.catchSignals();
  const ended = new AbortController();
  const onNoRoom = (reason: string): void =>
    report(io.err, warning(`the member keeps its snapshot open until the upload ends: ${reason}.`));
  async function* content(): AsyncGenerator<Uint8Array> {
    for await (const piece of readAhead(download(AbortSignal.any([signal, ended.signal])), { onNoRoom })) {
      signal.throwIfAborted();
      yield piece;
    }
  }

  try {
    await (await SnapshotObject.at(place)).write(content());
  } catch (error) {
    if (error instanceof RepositoryError) throw new ExitError(INTERRUPTED, error.message, { cause: error });
    throw signal.aborted ? new ExitError(INTERRUPTED, `interrupted: ${place.location} was not changed`) : error;
  } finally {
    ended.abort();
  }
}
