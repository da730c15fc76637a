/** Decides what counts as a difference between a recorded command line and its replay. */
import type { Step } from "./transcript.ts";

/** Returns undefined for a line that is no JSON object or array. Keeps 64-bit integers exact, as marked strings. */
function parseJsonLine(line: string): unknown {
  if (!/^[[{]/.test(line)) return undefined;
  try {
    return JSON.parse(line.replace(/"(?:[^"\\]|\\.)*"|-?[\d.]{16,}/g, (all) => (all[0] === '"' ? all : `"#${all}"`)));
  } catch {
    return undefined;
  }
}

const isObject = (value: unknown): value is Record<string, unknown> => typeof value === "object" && value !== null;

/** Returns whether `now` has all of `then`. Its objects may have more fields, and its arrays must be as long. */
function contains(now: unknown, then: unknown): boolean {
  if (!isObject(now) || !isObject(then)) return now === then;
  if (Array.isArray(now) !== Array.isArray(then) || (Array.isArray(then) && now["length"] !== then.length))
    return false;
  return Object.entries(then).every(([name, value]) => name in now && contains(now[name], value));
}

function isSameLine(now: string, then: string): boolean {
  const json = parseJsonLine(then);
  return now === then || (json !== undefined && contains(parseJsonLine(now), json));
}

const withoutNumbers = (text: string): string =>
  text.replace(/\b[\da-f]{6,}\b|\d+(\.\d+)?( ?([kKMG]i?B|B|[mµ]?s)\b)?/g, "N");

/** Replaces each size, time, ID and other number with N, and the padding that depends on them with one space. */
export function masked(line: string): string {
  if (parseJsonLine(line) === undefined) return withoutNumbers(line).replace(/ +/g, " ").trim();
  return JSON.stringify(JSON.parse(line), (_, value: unknown) =>
    typeof value === "number" ? 0 : typeof value === "string" ? withoutNumbers(value) : value,
  );
}

export type Difference = "output" | "exit code" | "writes" | "deletes less" | "deletes more";

export function differences(now: Step, then: Step): Difference[] {
  const found: Record<Difference, boolean> = {
    output:
      now.output.length !== then.output.length || now.output.some((line, at) => !isSameLine(line, then.output[at]!)),
    "exit code": now.exitCode !== then.exitCode,
    writes: now.written.join("\n") !== then.written.join("\n"),
    "deletes less": then.deleted.some((name) => !now.deleted.includes(name)),
    "deletes more": now.deleted.some((name) => !then.deleted.includes(name)),
  };
  return (Object.keys(found) as Difference[]).filter((kind) => found[kind]);
}
