// Tells a programming error from an expected one, and says where in the code an error arose.
import { isRuntimeLimit } from "@etcd-ts/formats/go/runtime-limit";
import type { Io } from "./io.ts";
import { releaseText } from "./version.ts";

/** Returns an error and its causes, outermost first. `using` and `Promise.any()` have fields of their own for them. */
function withCauses(error: unknown): Error[] {
  const found = new Set<unknown>([error]);
  for (const each of found) {
    if (!(each instanceof Error)) continue;
    found.add(each.cause);
    if ("suppressed" in each && "error" in each) found.add(each.error).add(each.suppressed);
    if (each instanceof AggregateError) for (const inner of each.errors) found.add(inner);
  }
  return [...found].filter((each) => each instanceof Error);
}

/** Node also reports bad input, such as an invalid URL, as a TypeError, but gives that a code. */
function isMisuse(error: Error): boolean {
  if (error instanceof ReferenceError) return true;
  return error instanceof TypeError && (!("code" in error) || error.code === "ERR_INVALID_ARG_TYPE");
}

/** Returns the programming error behind a failure; undefined if the failure is an expected one. */
export function defectIn(error: unknown): Error | undefined {
  // Damaged input causes these too, so they count only if no caller has explained them.
  const isUnexplained = error instanceof Error && (error.constructor === RangeError || error.name === "InvariantError");
  return isUnexplained && !isRuntimeLimit(error) ? error : withCauses(error).find(isMisuse);
}

/** Leaves out the message and the other fields, because a parser's error quotes its input, which may be a password. */
function framesText({ name, code, syscall, message, stack = "" }: NodeJS.ErrnoException): string {
  const title = [name, code, syscall].filter((word) => word !== undefined).join(" ");
  const frames = stack.replace(`: ${message}\n`, "\n").match(/^ {4}at .*/gm) ?? [];
  return `${[title, ...frames].join("\n")}\n`;
}

/** Returns the release and the stacks for a programming error, or with ETCD_TS_STACK=1 for any error; otherwise "". */
export function stackText(error: unknown, env: Io["env"], isDefect: boolean = defectIn(error) !== undefined): string {
  if (!isDefect && env["ETCD_TS_STACK"] !== "1") return "";
  const heading = isDefect ? "This is a bug. Please report it with these lines" : "The error arose here";
  return `${heading} (${releaseText()}):\n${withCauses(error).map(framesText).join("caused by ")}`;
}
