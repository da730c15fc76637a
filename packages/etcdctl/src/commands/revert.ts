import { badArgs, ERROR, ExitError, flag, isRepository, keyText, momentFlags, onlyArgument } from "@etcd-ts/cli";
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
import { type CommandContext, type Connected, command, connectForBulk } from "../context.ts";
import { givenFlags } from "../etcdutl.ts";
import { isOpen, type KeyRange, keyRange, requireNotBoth } from "../args/keys.ts";
import { listableRange, listKeys } from "../bulk/listing.ts";

export const revert = () =>
  command("revert", "[options] <key>")
    .summary("Restore keys to an earlier revision")
    .descriptionLines(
      "Restores changed and deleted keys to their values at --rev, and deletes",
      "keys that were created since. Does not overwrite keys that others change",
      "meanwhile. After an interruption, run the same command again. Revisions",
      "are available until they are compacted; all values are read before the",
      "first write. With --from, the keys come from a snapshot or from a moment",
      "of a backup repository, however long ago that was compacted.",
    )
    .examples(
      "etcdctl history /config/app",
      "etcdctl revert /config/app --rev=1234 --dry-run",
      "etcdctl revert --prefix /config/ --rev=1234 --keep-existing",
      "etcdctl revert --prefix /config/ --from=/backup/etcd --to-time='1h ago'",
    )
    .flags(
      flag.int64("rev", "the revision to restore; required without --from"),
      flag.string("from", "read the keys from this snapshot or backup repository", { isPath: true }),
      ...momentFlags(),
      flag.bool("prefix", "select all keys that start with KEY"),
      ...changeFlags("detach", "grant"),
    )
    .completes("key")
    .extra()
    .run(async (context, args) => {
      const { flags } = context;
      const key = onlyArgument(args, "revert takes one key or, with --prefix, one prefix");
      checkSourceFlags(context);
      const range = listableRange(keyRange(key, undefined, flags.bool("prefix"), false));
      await using connected = await connectForBulk(context);
      checkChangeFlags(context, connected);
      if (!flags.changed("from")) {
        return await makeChanges(context, connected, earlierState(connected, range, flags.number("rev")));
      }
      const { exactState, exportedKeys } = await import("./revert-source.ts");
      using keys = await exportedKeys(context, key);
      if (keys.count === 0) context.io.err.write("Warning: the source has no such keys.\n");
      await makeChanges(context, connected, exactState(connected, range, keys), {
        mayAsk: flags.string("from") !== "-",
      });
    });

function checkSourceFlags(context: CommandContext): void {
  const { flags } = context;
  if (flags.changed("rev") && flags.number("rev") <= 0) throw badArgs("--rev must be a positive revision number");
  requireNotBoth(flags.changed("rev"), flags.changed("to-revision"), "--rev and --to-revision");
  if (flags.changed("from")) {
    if (!flags.changed("rev") || isRepository(flags.string("from"))) return;
    throw badArgs(
      "--rev with --from requires a backup repository; omit --rev to restore the latest keys of a snapshot",
    );
  }
  const [given] = givenFlags(context, momentFlags());
  if (given !== undefined) throw badArgs(`${given.split("=")[0]} requires --from`);
  if (!flags.changed("rev")) throw new ExitError(ERROR, 'required flag(s) "rev" not set');
  if (flags.string("ended-leases") === "grant") throw badArgs("--ended-leases=grant requires --from");
}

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
