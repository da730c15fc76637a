// Takes back what "Bring back" has written. Like the undo of an edit, it needs no history of the cluster.
import { randomUUID } from "node:crypto";
import { keyCountText, Spool } from "@etcd-ts/cli";
import { Event } from "@etcd-ts/client/wire";
import {
  type Change,
  type Connection,
  inGroups,
  isDelete,
  type Outcome,
  type Plan,
  Transactions,
  type WantedState,
} from "@etcd-ts/undo";
import type { Undoable, Undone } from "./undo-log.ts";
import type { Writing } from "./writing.ts";

const hasValue = (stored: { readonly value: Uint8Array } | undefined, value: Uint8Array | undefined): boolean =>
  stored && value ? Buffer.compare(stored.value, value) === 0 : !stored && !value;

/** Returns the earlier state of each key that is still as the plan has left it, and calls `onLeft` for the others. */
function earlierState(
  connection: Connection,
  changes: Spool,
  readableKey: Uint8Array,
  onLeft: () => void,
): WantedState {
  return {
    id: randomUUID(),
    readableKey,
    async *groups() {
      for await (const group of inGroups(decoded(changes))) {
        const keys = group.map(({ kv }) => kv.key);
        const stored = await new Transactions(connection).read(keys, 0);
        yield group.flatMap((change, at) => {
          const { kv, prevKv } = change;
          if (hasValue(stored[at], isDelete(change) ? undefined : kv.value)) return [{ key: kv.key, state: prevKv }];
          if (!hasValue(stored[at], prevKv?.value)) onLeft();
          return [];
        });
      }
    },
    undoText: async () => "",
  };
}

function* decoded(changes: Spool): Generator<Change> {
  for (const record of changes) yield Event.decode(Buffer.from(record)) as Change;
}

/** @param plan one that keeps the values that it has replaced */
export function undoableRevert(writing: Writing, plan: Plan, { put, deleted, undo }: Outcome): Undoable {
  const title = `Brought back ${keyCountText(put)}${deleted > 0 ? `, and deleted ${keyCountText(deleted)}` : ""}`;
  // Deleting an object can destroy what it owns, and its disks. The command has the checks for that.
  if (plan.counts.alone > 0) {
    const text = `the page does not undo changes of Kubernetes objects. ${undo?.text ?? ""}`;
    return { title, undo: () => Promise.reject(new Error(text)) };
  }

  const changes = new Spool();
  for (const { change } of plan) changes.add(Event.encode(change));
  const readableKey = Uint8Array.from(plan.span?.first ?? []);

  async function takeBack(detaches: boolean): Promise<Undone> {
    const connection = await writing.connectForRun();
    let left = 0;
    const wanted = earlierState(connection, changes, readableKey, () => left++);
    const report = (line: string): void => writing.log(`${line}\n`);
    using run = await writing.plan(connection, wanted, { endedLeases: detaches ? "detach" : "skip", report });
    const { problem } = await writing.carryOut(connection, run);
    if (problem) throw new Error(problem);

    if (run.hasEndedLeases && !detaches)
      return { question: "The undo has skipped keys whose lease has ended. Without a lease, a key will never expire." };
    return { note: left > 0 ? `Left ${keyCountText(left)} that others have written since.` : undefined };
  }
  return { title, undo: takeBack, [Symbol.dispose]: () => changes[Symbol.dispose]() };
}
