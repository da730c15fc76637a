import {
  alignColumns,
  humanBytes,
  keyText,
  momentFlags,
  onlyArgument,
  percent,
  prefixCell,
  prefixFlags,
  prefixSums,
  revisionFlag,
  terminalText,
  walDirFlag,
} from "@etcd-ts/cli";
import { memberSelectionOf } from "@etcd-ts/sources";
import { command } from "../context.ts";
import { withRows } from "../database.ts";
import { KeySizes } from "../key-sizes.ts";
import { isJson, printJson, requireFormat } from "../print.ts";

/** How many of the keys with the most revisions are listed. */
const BUSIEST = 5;

interface BusyKey {
  readonly key: string;
  readonly revisions: number;
  readonly bytes: number;
}

export const space = () =>
  command("space", "<source>")
    .group("Files of a stopped member", 4)
    .summary("Show the space used by each key prefix in a snapshot, a backup or a stopped member")
    .description(
      "STORED is the size of all revisions. HISTORY is the part that a compaction would remove: old values and deletions.\n" +
        "Free pages are released by a defragmentation.",
    )
    .examples(
      "etcdutl space backup.db",
      "etcdutl space /var/lib/etcd --depth 2 --top 50",
      "etcdctl snapshot save - | etcdutl space -",
    )
    .completes("file")
    .extra()
    .flags(...prefixFlags(), revisionFlag(), walDirFlag(), ...momentFlags())
    .run(async (context, args) => {
      const { flags, io } = context;
      const source = onlyArgument(args, "space requires exactly one argument");
      requireFormat(context);
      const sums = prefixSums(flags, 4);
      let table = new KeySizes();
      const { facts, damage } = await withRows(context, memberSelectionOf(flags, source), {
        visit: (row) => table.add(row),
        restart() {
          table = new KeySizes();
        },
      });
      const { tombstones } = table;
      const busiest: BusyKey[] = [];
      let keys = 0;
      table.forEach((key, stored, live, revisions) => {
        if (live > 0) keys++;
        sums.add(key, stored, stored - live, live > 0 ? 1 : 0, revisions);
        if (revisions === 1 || revisions <= (busiest[BUSIEST - 1]?.revisions ?? 0)) return;
        busiest.push({ key: keyText(key), revisions, bytes: stored });
        busiest.sort((a, b) => b.revisions - a.revisions).splice(BUSIEST);
      });
      const prefixes = sums.finish().map((each) => {
        const [bytes = 0, historyBytes = 0, live = 0, revisions = 0] = each.sums;
        return { cell: prefixCell(each), prefix: keyText(each.prefix), keys: live, revisions, bytes, historyBytes };
      });
      if (isJson(context)) {
        const list = prefixes.map(({ cell: _, ...sizes }) => sizes);
        const { leases: _, ...sizes } = facts;
        printJson(context, { ...sizes, keys, tombstones, prefixes: list, busiestKeys: busiest });
        if (damage) throw damage;
        return;
      }
      const all = prefixes[0] as (typeof prefixes)[0];
      const free = humanBytes(facts.sizeBytes - facts.inUseBytes);
      io.out.write(
        `${terminalText(source)}: ${humanBytes(facts.sizeBytes)}, of which ${free} are free pages; revision ${facts.revision}\n` +
          `${keys} keys with ${all.revisions} revisions, ${tombstones} of them deletions\n\n`,
      );
      const rows = prefixes.map(({ cell, keys, revisions, bytes, historyBytes }) => [
        ...[humanBytes(bytes), percent(bytes, all.bytes), humanBytes(historyBytes), String(keys), String(revisions)],
        cell,
      ]);
      io.out.write(alignColumns([["STORED", "SHARE", "HISTORY", "KEYS", "REVISIONS", "PREFIX"], ...rows]));
      const busy = busiest.map(({ key, revisions, bytes }) => [humanBytes(bytes), String(revisions), key]);
      if (busy.length > 0) io.out.write(`\n${alignColumns([["STORED", "REVISIONS", "KEY"], ...busy])}`);
      if (damage) throw damage;
    });
