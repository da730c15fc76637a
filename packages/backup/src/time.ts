// Times as people write and read them. A time without a zone is in the zone of this machine.
import { badArgs, parseSpan } from "@etcd-ts/cli";
import { toIsoOrder } from "./time-spellings.ts";

const MINUTE_MS = 60_000;
export const HOUR_MS = 60 * MINUTE_MS;
export const DAY_MS = 24 * HOUR_MS;

const ABSOLUTE =
  /^(?:(\d{4}-\d\d-\d\d)(?:[t ]+|$))?(?:(\d\d?):(\d\d)(?::(\d\d)(?:[.,](\d+))?)?)? ?(z|utc|[+-]\d\d(?::?\d\d)?)?$/;

/** Also takes a duration, with or without `ago`. @param flag name of the flag, for messages @throws ExitError */
export function parseTime(given: string, nowMs: number, flag: string): number {
  const text = given.trim().toLowerCase();
  if (text === "now") return nowMs;
  const agoMs = parseSpan(text.replace(/ ago$/, ""), { isExact: true });
  if (agoMs !== undefined) return nowMs - Math.round(agoMs);
  if (/^@\d{1,11}(\.\d+)?$/.test(text)) return Math.round(Number(text.substring(1)) * 1000);
  const spelled = toIsoOrder(text, wallClock(nowMs + localOffsetMs(nowMs) + DAY_MS));
  const [, givenDate, givenHour, minute = "00", second = "00", fraction = "", zone] = ABSOLUTE.exec(spelled) ?? [];
  const zoneMs = zone === undefined ? undefined : offsetOf(zone);
  const date = givenDate ?? wallClock(nowMs + (zoneMs ?? localOffsetMs(nowMs))).substring(0, 10);
  const wall = `${date} ${(givenHour ?? "").padStart(2, "0")}:${minute}:${second}.${fraction.padEnd(3, "0").substring(0, 3)}`;
  const wallMs = Date.parse(`${wall.replace(" ", "T")}Z`);
  if ((givenDate ?? givenHour) === undefined || Number.isNaN(wallMs) || wallClock(wallMs) !== wall) {
    const unclear = / ([a-z]{3,5})$/.exec(spelled)?.[1]?.toUpperCase();
    if (unclear && ABSOLUTE.test(spelled.replace(/ \w+$/, ""))) {
      throw badArgs(
        `--${flag} "${given}": write an offset such as +01:00 for ${unclear}, or omit it for ${zoneText()}`,
      );
    }
    throw badArgs(`--${flag} "${given}" is not a time: write '2026-01-05 14:03', '14:03:20 +01:00' or '10m ago'`);
  }
  if (zoneMs !== undefined) return wallMs - zoneMs;
  // When the clocks change, a time may occur twice or never.
  const offsets = new Set([localOffsetMs(wallMs - DAY_MS), localOffsetMs(wallMs + DAY_MS)]);
  const found = [...offsets].map((offset) => wallMs - offset).filter((ms) => ms + localOffsetMs(ms) === wallMs);
  if (found.length === 1) return found[0]!;
  const problem = found.length === 0 ? "does not occur" : "occurs twice";
  const choices = [...offsets].map(offsetText).join(" or ");
  throw badArgs(`--${flag} "${given}" ${problem} in ${zoneText()}, because the clocks change: add ${choices}`);
}

function offsetOf(zone: string): number {
  const [, sign, hours = "0", minutes = "0"] = /^([+-])(\d\d):?(\d\d)?$/.exec(zone) ?? [];
  return (sign === "-" ? -1 : 1) * (Number(hours) * HOUR_MS + Number(minutes) * MINUTE_MS);
}

const localOffsetMs = (ms: number): number => -new Date(ms).getTimezoneOffset() * MINUTE_MS;
const wallClock = (ms: number): string => new Date(ms).toISOString().replace("T", " ").replace("Z", "");
const offsetText = (ms: number): string => `${ms < 0 ? "-" : "+"}${wallClock(Math.abs(ms)).substring(11, 16)}`;

/** Returns a local time with its offset, which {@link parseTime} reads back exactly. */
export const timeText = (ms: number): string => `${wallClock(ms + localOffsetMs(ms))} ${offsetText(localOffsetMs(ms))}`;

/** Returns the name of this machine's time zone. */
export const zoneText = (): string => Intl.DateTimeFormat().resolvedOptions().timeZone ?? "local time";

/** Says when a change was made. @param earliestMs set if that is known only to be between the two times */
export const whenText = (timeMs: number, earliestMs: number | undefined): string =>
  earliestMs === undefined ? `at ${timeText(timeMs)}` : `between ${timeText(earliestMs)} and ${timeText(timeMs)}`;
