/** Formats and parses durations, sizes and times as Go programs do, for logs and flags. */
import { formatDuration, parseDuration } from "@etcd-ts/formats/go/strconv";
import { isoTime, zoneOffsetMinutes } from "./clock.ts";

export { quoteList } from "@etcd-ts/formats/go/quote";
export { humanBytes } from "@etcd-ts/formats/go/strconv";

const NS_PER_MS = 1e6;

/** Formats a duration: `1m0s`, `1.5s`, `109.421597ms`, `1µs`, `0s`. */
export function goDuration(ms: number): string {
  const ns = Math.round(ms * NS_PER_MS);
  return Number.isFinite(ns) ? formatDuration(BigInt(ns)) : String(ms);
}

/** Parses a duration; returns milliseconds. Throws an Error with the text of Go's time package. */
export function parseGoDuration(text: string): number {
  return Number(parseDuration(text)) / NS_PER_MS;
}

/** Formats a time as `2026-11-23T07:52:22.325631Z`, in local time with the zone as Z or +0200. */
export function formatLogTime(ms: number): string {
  const whole = Math.floor(ms);
  const offsetMinutes = zoneOffsetMinutes(whole);
  const shifted = isoTime(whole + offsetMinutes * 60_000);
  const micros = String(Math.floor((ms - whole) * 1000)).padStart(3, "0");
  const zone =
    offsetMinutes === 0
      ? "Z"
      : `${offsetMinutes < 0 ? "-" : "+"}${String(Math.floor(Math.abs(offsetMinutes) / 60)).padStart(2, "0")}${String(Math.abs(offsetMinutes) % 60).padStart(2, "0")}`;
  return `${shifted.substring(0, 23)}${micros}${zone}`;
}
