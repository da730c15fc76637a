// The one grammar of durations in all flags that etcd's own tools lack: Go's, and also `90min`, `2 days` or `6mo`.
import { ParseError } from "@etcd-ts/formats/go/strconv";
import { type Flag, type FlagOptions, flag } from "./flag.ts";

const DAY_MS = 86_400_000;

const UNITS: readonly (readonly [name: RegExp, ms: number])[] = [
  [/^ms$/, 1],
  [/^(s|secs?|seconds?)$/, 1000],
  [/^(m|mins?|minutes?)$/, 60_000],
  [/^(h|hours?)$/, 3_600_000],
  [/^(d|days?)$/, DAY_MS],
  [/^(w|weeks?)$/, 7 * DAY_MS],
];

/** At their longest, so that what is kept for a month is kept for any month. */
const CALENDAR_UNITS: typeof UNITS = [
  [/^(mo|months?)$/, 31 * DAY_MS],
  [/^(y|years?)$/, 366 * DAY_MS],
];

/**
 * Parses `90s`, `1h30m` or `2 days` as milliseconds; undefined for anything else.
 * @param options.isExact refuses months and years, whose length varies
 */
export function parseSpan(text: string, { isExact = false } = {}): number | undefined {
  const units = isExact ? UNITS : [...UNITS, ...CALENDAR_UNITS];
  let total = 0;
  const rest = text.toLowerCase().replace(/(\d*\.?\d+) ?([a-z]+) ?/g, (_, count: string, unit: string) => {
    total += Number(count) * (units.find(([name]) => name.test(unit))?.[1] ?? Number.NaN);
    return "";
  });
  return text === "" || rest !== "" || Number.isNaN(total) ? undefined : total;
}

export function longDuration<const Name extends string>(
  name: Name,
  usage: string,
  options?: FlagOptions,
): Flag<Name, "duration"> {
  const made = flag.duration(name, usage, options);
  const parse = made.parse.bind(made);
  made.parse = (text, previous) => {
    try {
      return parse(text, previous);
    } catch (error) {
      const ms = error instanceof ParseError ? parseSpan(text) : undefined;
      if (ms === undefined) throw error;
      return parse(`${Math.round(ms)}ms`, previous);
    }
  };
  return made;
}
