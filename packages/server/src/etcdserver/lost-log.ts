import { hexId } from "../lib/bytes.ts";

/** Returns the error that ends the start of a member whose log ends before what the leader has seen acknowledged. */
export function lostLogError(memberId: bigint, cause: Error): Error {
  const id = hexId(memberId);
  const reason =
    `member ${id} has lost log entries that it had acknowledged: its data directory was deleted, or replaced by an ` +
    `older copy. Run "etcdctl member replace ${id}", then start it with an empty data directory (${cause.message})`;
  return new Error(reason, { cause });
}
