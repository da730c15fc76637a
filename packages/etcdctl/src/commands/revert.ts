import { badArgs, flag, keyText, onlyArgument } from "@etcd-ts/cli";
import type { KeyValue } from "@etcd-ts/client/wire";
import {
  changeFlags,
  checkChangeFlags,
  GROUP_KEYS,
  makeChanges,
  Transactions,
  type WantedKey,
  type WantedState,
} from "../changes/index.ts";
import { type Connected, command, connectForBulk } from "../context.ts";
import { isOpen, type KeyRange, keyRange } from "../keys.ts";
import { listableRange, listKeys } from "../listing.ts";

export const revert = () =>
  command("revert", "[options] <key>")
    .summary("Restore keys to an earlier revision")
    .descriptionLines(
      "Restores changed and deleted keys to their values at --rev, and deletes",
      "keys that were created since. Does not overwrite keys that others change",
      "meanwhile. After an interruption, run the same command again. Revisions",
      "are available until they are compacted; all values are read before the",
      "first write.",
    )
    .examples(
      "etcdctl history /config/app",
      "etcdctl revert /config/app --rev=1234 --dry-run",
      "etcdctl revert --prefix /config/ --rev=1234 --keep-existing",
    )
    .flags(
      flag.int64("rev", "the revision to restore", { isRequired: true }),
      flag.bool("prefix", "select all keys that start with KEY"),
      ...changeFlags("detach"),
    )
    .completes("key")
    .extra()
    .run(async (context, args) => {
      const { flags } = context;
      const key = onlyArgument(args, "revert takes one key or, with --prefix, one prefix");
      const wantedRevision = flags.number("rev");
      if (wantedRevision <= 0) throw badArgs("--rev must be a positive revision number");
      const range = listableRange(keyRange(key, undefined, flags.bool("prefix"), false));
      await using connected = await connectForBulk(context);
      checkChangeFlags(context, connected);
      await makeChanges(context, connected, earlierState(connected, range, wantedRevision));
    });

/** Returns a range as the cluster's history has it at a revision. */
const earlierState = (connected: Connected, range: KeyRange, revision: number): WantedState => ({
  id: `revert ${revision} "${keyText(range.key)}" "${keyText(range.rangeEnd)}"`,
  readableKey: range.key,
  groups: (current) => changedKeys(connected, range, revision, current),
});

/** Yields the earlier states of the keys that have changed between two revisions, in groups. */
async function* changedKeys(
  connected: Connected,
  range: KeyRange,
  earlier: number,
  later: number,
): AsyncGenerator<readonly WantedKey[]> {
  const transactions = new Transactions(connected);
  for await (const { kvs, part } of listKeys(connected, range, later)) {
    let current = kvs;
    for await (const page of listKeys(connected, part, earlier)) {
      const { rangeEnd } = page.part;
      const isBeyond = ({ key }: KeyValue): boolean => !isOpen(rangeEnd) && Buffer.compare(key, rangeEnd) >= 0;
      const end = current.findIndex(isBeyond);
      const covered = end < 0 ? current : current.slice(0, end);
      current = current.slice(covered.length);
      const changed = differingKeys(page.kvs, covered);
      for (let i = 0; i < changed.length; i += GROUP_KEYS) {
        const keys = changed.slice(i, i + GROUP_KEYS);
        const states = await transactions.read(keys, earlier);
        yield keys.map((key, at) => ({ key, state: states[at] }));
      }
    }
  }
}

/** Returns the keys that are only in one of the lists or have different revisions, in order. */
function differingKeys(before: readonly KeyValue[], after: readonly KeyValue[]): readonly Uint8Array[] {
  const [old, next] = [before, after].map(
    (kvs) => new Map(kvs.map(({ key, modRevision }) => [Buffer.from(key).toString("latin1"), modRevision])),
  ) as [Map<string, number>, Map<string, number>];
  const ids = [...new Set([...old.keys(), ...next.keys()])].filter((id) => old.get(id) !== next.get(id));
  return ids.sort().map((id) => Buffer.from(id, "latin1"));
}
