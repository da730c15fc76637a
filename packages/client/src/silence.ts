/** A timeout that only silence uses up. */

/** Time passes in ticks, so that a pause of this process is not held against the other side. */
const TICK_MS = 100;
/** More than the pings and window updates of HTTP/2 in one tick, and less than a packet of data. */
const CONTROL_BYTES_MAX = 1024;

/**
 * Calls `expire` once no data has arrived for `timeoutMs`. Stop the result with `clearInterval`.
 * @param bytesRead returns a counter; undefined while the caller is not waiting
 */
export function onSilence(timeoutMs: number, bytesRead: () => number | undefined, expire: () => void): NodeJS.Timeout {
  const ticksMax = Math.ceil(timeoutMs / TICK_MS);
  let [before, ticks] = [0, 0];
  const tick = (): void => {
    const now = bytesRead();
    ticks = now === undefined || now - before > CONTROL_BYTES_MAX ? 0 : ticks + 1;
    before = now ?? before;
    if (ticks === ticksMax) expire();
  };
  return setInterval(tick, Math.min(timeoutMs, TICK_MS));
}
