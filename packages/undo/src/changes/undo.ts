// Tells the user how to take changes back.
import { isUtf8 } from "node:buffer";
import { fromBytes, shellCommand } from "@etcd-ts/cli";
import type { Revisions } from "./own-writes.ts";
import type { Span } from "./plan.ts";

export interface Undo {
  readonly span: Span;
  /** The revisions that the run has written. */
  readonly ranges: readonly Revisions[];
  /** Whether it may have written further ones. */
  readonly hasUnanswered: boolean;
}

const UNCONFIRMED =
  "No undo covers the keys whose write was not confirmed. To get one that does, finish the run first.\n";

/** Returns the arguments of `revert` that select at least these keys. */
function selection({ first, last }: Span): readonly string[] {
  let length = 0;
  // An argument cannot hold a zero byte.
  while (length < first.length && first[length] === last[length] && first[length] !== 0) length++;
  const isOneKey = length === first.length && length === last.length;
  // Do not end within a character.
  if (!isOneKey && isUtf8(first)) while (((first[length] ?? 0) & 0xc0) === 0x80) length--;
  const key = fromBytes(first.subarray(0, length));
  return [...(isOneKey ? [] : ["--prefix"]), ...(key.startsWith("-") ? ["--", key] : [key])];
}

/** Returns lines with a command that restores the changed keys, and spares what other clients have written. */
export function undoText({ span, ranges, hasUnanswered }: Undo, program: readonly string[] = ["etcdctl"]): string {
  const commandWith = (...flags: string[]): string =>
    shellCommand([...program, "revert", ...flags, ...selection(span)]);
  const rest = hasUnanswered ? UNCONFIRMED : "";
  if (!ranges[0]) return rest;

  if (ranges.length === 1) {
    const [first, last] = ranges[0];
    const command = commandWith(`--rev=${first - 1}`, `--unchanged-since=${last}`);
    return `To undo, go back to revision ${first - 1}: ${command}\n${rest}`;
  }
  const list = ranges.map(([first, last]) => (first === last ? first : `${first}-${last}`)).join(",");
  return `To undo, take back the run's revisions: ${commandWith(`--undo=${list}`)}\n${rest}`;
}
