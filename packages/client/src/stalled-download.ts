/** Ends a download that has stopped. Keepalive pings do not notice that, because a proxy or a hanging member answers them. */
import type { Connection } from "./connection.ts";
import { RpcError } from "./errors.ts";
import { DOWNLOAD_PAUSE_MS_MAX, DOWNLOAD_START_MS_MAX } from "./limits.ts";
import type { CallOptions } from "./options.ts";
import { onSilence } from "./silence.ts";
import { Code, KV, Maintenance } from "./wire/index.ts";

/** Other streams wait for events, and so may be silent for any time. */
export const isDownload = (path: string): boolean =>
  path === Maintenance.methods.snapshot.path || path === KV.methods.rangeStream.path;

interface Download {
  readonly path: string;
  readonly connection: Pick<Connection, "endpoint" | "bytesRead">;
  readonly options: CallOptions;
}

/** Calls `abandon` if the download stalls. The time in which the reader is busy with a response does not count. */
export function watchDownload(
  { path, connection, options }: Download,
  isWaiting: () => boolean,
  abandon: (error: Error) => void,
): { onResponse(bytes: number): void; stop(): void } {
  let received = 0;
  // The pieces of a snapshot are small, and a watch beside it must not hide its stall. One of a range can take long.
  const progress = (): number => (path === Maintenance.methods.snapshot.path ? received : connection.bytesRead);
  const limit = (timeoutMs: number, problem: string): NodeJS.Timeout => {
    const text = `the download from ${connection.endpoint} ${problem}: no data for ${timeoutMs / 1000} s`;
    const expire = (): void => abandon(new RpcError(Code.DeadlineExceeded, text));
    return onSilence(timeoutMs, () => (isWaiting() ? progress() : undefined), expire);
  };

  let silence = limit(options.startTimeoutMs ?? DOWNLOAD_START_MS_MAX, "has not begun");
  let hasBegun = false;
  return {
    onResponse(bytes) {
      received += bytes;
      if (hasBegun) return;
      hasBegun = true;
      clearInterval(silence);
      silence = limit(DOWNLOAD_PAUSE_MS_MAX, "has stalled");
    },
    stop: () => clearInterval(silence),
  };
}
