// Compares a snapshot with the data that it would replace.
import { alignColumns, type Report, table } from "@etcd-ts/cli";
import { type PendingCount, type SnapshotFacts, startKeyCount } from "@etcd-ts/server/storage";
import { currentKeysOf } from "../../../database.ts";
import { sourceName } from "../../../snapshot-input.ts";
import { droppedJson } from "./json.ts";
import { withoutDropped } from "./leases.ts";
import type { Restore } from "./source.ts";
import type { Replacement } from "./replace.ts";

export interface Comparison {
  readonly table: Report;
  readonly json: object;
}

/** Reads the old database whole, so it is only for the question and the dry run. */
export const startCountingOld = ({ old }: Restore): PendingCount | undefined =>
  old?.database === undefined ? undefined : startKeyCount(old.database);

export async function compare(
  context: Replacement,
  facts: SnapshotFacts,
  oldKeys: PendingCount | undefined,
  droppedKeys: number,
): Promise<Comparison> {
  const { options, file, old } = context;
  const count = currentKeysOf(file, undefined, facts);
  const snapshot = { revision: context.snapshotRevision, currentKeys: count && count - droppedKeys };
  const oldData = old && ((await oldKeys?.result()) ?? { revision: old.revision, currentKeys: undefined });
  const cells = (data: object): string[] => Object.values(data).map((value) => String(value ?? "unknown"));
  const text = alignColumns([
    ["REVISION", "CURRENT KEYS", "DATA"],
    [...cells(snapshot), `the snapshot, ${sourceName(options.snapshotName)}${withoutDropped(droppedKeys)}`],
    oldData ? [...cells(oldData), `the old data, ${old.memberDir}`] : ["-", "-", "the data directory has no member"],
  ]);
  return { table: table(text), json: { snapshotData: snapshot, oldData, ...droppedJson(droppedKeys) } };
}
