// A plan and a verdict as the rows of the page's tables.
import { humanBytes, keyText, terminalText } from "@etcd-ts/cli";
import { type Change, isDelete, type Plan, type Verdict, type WantedState } from "@etcd-ts/undo";
import { verdictNotes, verdictRows } from "../../changes/verdict.ts";
import { difference } from "./difference.ts";

const LISTED = { changes: 200, keys: 20, fulfilledKeys: 6 };

export function planView(plan: Plan, { contentOf }: WantedState) {
  const rowOf = (change: Change) => {
    const { kv, prevKv } = change;
    const opened = (value: Uint8Array): Uint8Array => contentOf?.(kv.key, value) ?? value;
    const isReplacement = !isDelete(change) && prevKv !== undefined;
    return {
      key: keyText(kv.key),
      action: isDelete(change) ? "delete" : isReplacement ? "replace" : "create",
      size: isDelete(change) ? "" : humanBytes(kv.value.length),
      lines: isReplacement ? difference(opened(prevKv.value), opened(kv.value), kv.key) : [],
    };
  };
  const rows: ReturnType<typeof rowOf>[] = [];
  for (const { change } of plan) if (rows.push(rowOf(change)) === LISTED.changes) break;
  return { put: plan.counts.put, deleted: plan.counts.deleted, rows, more: plan.size - rows.length };
}

export const verdictView = (verdict: Verdict | undefined, isDryRun: boolean) =>
  verdict && {
    rows: verdictRows(verdict).map(({ label, isFulfilled, keys }) => ({
      label,
      isFulfilled,
      count: keys.length,
      names: keys.slice(0, isFulfilled ? LISTED.fulfilledKeys : LISTED.keys).map(({ title }) => terminalText(title)),
    })),
    notes: verdictNotes(verdict, isDryRun),
  };
