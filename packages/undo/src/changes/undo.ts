// Tells the user how to take changes back.
import { isUtf8 } from "node:buffer";
import { fromBytes, shellCommand } from "@etcd-ts/cli";

export interface Undo {
  /** The lowest and the highest key of the changes. */
  readonly first: Uint8Array;
  readonly last: Uint8Array;
  readonly before: number;
  /** The revision of the last change; undefined if it is not known. */
  readonly after: number | undefined;
  /** Whether some of the revisions between the two may be those of other clients. */
  readonly isShared: boolean;
}

/** Returns lines with a command that restores the changed keys, and spares those that others change afterwards. */
export function undoText(
  { first, last, before, after, isShared }: Undo,
  program: readonly string[] = ["etcdctl"],
): string {
  let length = 0;
  // An argument cannot hold a zero byte.
  while (length < first.length && first[length] === last[length] && first[length] !== 0) length++;
  const isOneKey = length === first.length && length === last.length;
  // Do not end within a character.
  if (!isOneKey && isUtf8(first)) while (((first[length] ?? 0) & 0xc0) === 0x80) length--;
  const key = fromBytes(first.subarray(0, length));
  const command = shellCommand([
    ...[...program, "revert", `--rev=${before}`],
    ...(after === undefined ? [] : [`--unchanged-since=${after}`]),
    ...(isOneKey ? [] : ["--prefix"]),
    ...(key.startsWith("-") ? ["--", key] : [key]),
  ]);
  const caution =
    isShared && !isOneKey ? "That also undoes what others wrote to this prefix meanwhile; try --dry-run first.\n" : "";
  return `To undo, go back to revision ${before}: ${command}\n${caution}`;
}
