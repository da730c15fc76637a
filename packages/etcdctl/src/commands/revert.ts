import {
  badArgs,
  encryptionFlag,
  ERROR,
  ExitError,
  flag,
  isRepository,
  keyText,
  momentFlags,
  onlyArgument,
} from "@etcd-ts/cli";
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
  command("revert", "[options] [key]")
    .summary("Restore keys to an earlier revision")
    .descriptionLines(
      "Restores changed and deleted keys to their values at --rev, and deletes",
      "keys that were created since. Does not overwrite keys that others change",
      "meanwhile. After an interruption, run the same command again. Revisions",
      "are available until they are compacted; all values are read before the",
      "first write. With --from, the keys come from a snapshot or from a moment",
      "of a backup repository, however long ago that was compacted.",
      "",
      "--namespace and --object bring back what is missing of a deleted namespace",
      "or object of Kubernetes, from just before its deletion unless a moment is",
      "given. Objects of Kubernetes are checked first, and written in an order in",
      "which its controllers keep them.",
    )
    .examples(
      "etcdctl history /config/app",
      "etcdctl revert /config/app --rev=1234 --dry-run",
      "etcdctl revert --prefix /config/ --rev=1234 --keep-existing",
      "etcdctl revert --prefix /config/ --from=/backup/etcd --to-time='1h ago'",
      "etcdctl revert --namespace shop --from=/backup/etcd --dry-run",
      "etcdctl revert --namespace shop --object deployment/web",
    )
    .flags(
      flag.int64("rev", "the revision to restore; required for a key without --from"),
      flag.string("from", "read the keys from this snapshot or backup repository", { isPath: true }),
      ...momentFlags(),
      flag.bool("prefix", "select all keys that start with KEY"),
      flag.string("namespace", "bring back this namespace of Kubernetes, or find --object in it", { isSingle: true }),
      flag.string("object", "bring back the object KIND/NAME of Kubernetes, with what it owned", { isSingle: true }),
      flag.strings("exclude", "leave out these objects of Kubernetes, KIND or KIND/NAME, with what they own"),
      flag.string("etcd-prefix", "the API server's --etcd-prefix (default: found in the cluster)"),
      encryptionFlag(),
      flag.bool("skip-checks", "write the keys as they were, without the checks and the order of Kubernetes objects"),
      flag.string("undo", "delete the objects that a run created at these revisions, as that run prints them", {
        isSingle: true,
      }),
      ...changeFlags("detach", "grant"),
    )
    .completes("key")
    .extra()
    .run(async (context, args) => {
      const { flags } = context;
      const [needsChecks] = (["namespace", "object", "undo", "exclude", "encryption-config"] as const).filter((name) =>
        flags.changed(name),
      );
      requireNotBoth(flags.bool("skip-checks"), needsChecks !== undefined, `--skip-checks and --${needsChecks}`);
      const kubernetes = await import("./revert-kubernetes.ts");
      const options = await kubernetes.kubernetesOptions({
        prefix: flags.changed("etcd-prefix") ? flags.string("etcd-prefix") : undefined,
        excluded: flags.list("exclude"),
        encryptionConfig: flags.string("encryption-config"),
        report: (line) => context.io.err.write(`${line}\n`),
      });
      if ((["namespace", "object", "undo"] as const).some((name) => flags.changed(name))) {
        if (args.length > 0 || flags.bool("prefix")) throw badArgs("--namespace, --object and --undo take no key");
        checkSourceFlags(context, { needsRevision: false });
        const namespace = flags.string("namespace");
        if (flags.changed("namespace") && !/^[a-z\d][a-z\d-]*$/.test(namespace)) {
          throw badArgs("--namespace takes a name of lower-case letters, digits and hyphens");
        }
        if (flags.changed("undo")) {
          const [other] = (["from", "rev", "object", "exclude"] as const).filter((name) => flags.changed(name));
          requireNotBoth(true, other !== undefined, `--undo and --${other}`);
          const { undoRescue } = await import("./revert-undo.ts");
          return await undoRescue(context, { ...options, namespace, revisions: flags.string("undo") });
        }
        const { rescue } = await import("./revert-rescue.ts");
        return await rescue(context, {
          ...options,
          namespace,
          object: flags.changed("object") ? flags.string("object") : undefined,
          source: flags.changed("from") ? flags.string("from") : undefined,
          revision: flags.changed("rev") ? flags.number("rev") : undefined,
        });
      }
      const key = onlyArgument(args, "revert takes one key or, with --prefix, one prefix");
      checkSourceFlags(context, { needsRevision: true });
      const range = listableRange(keyRange(key, undefined, flags.bool("prefix"), false));
      await using connected = await connectForBulk(context);
      checkChangeFlags(context, connected);
      const checked = (wanted: WantedState): WantedState =>
        flags.bool("skip-checks") ? wanted : kubernetes.withChecks(connected, wanted, options);
      if (!flags.changed("from")) {
        return await makeChanges(context, connected, checked(earlierState(connected, range, flags.number("rev"))));
      }
      const { exactState, exportedKeys } = await import("./revert-source.ts");
      using keys = await exportedKeys(context, key);
      if (keys.count === 0) context.io.err.write("Warning: the source has no such keys.\n");
      await makeChanges(context, connected, checked(exactState(connected, range, keys)), {
        mayAsk: flags.string("from") !== "-",
      });
    });

function checkSourceFlags(context: CommandContext, { needsRevision }: { readonly needsRevision: boolean }): void {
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
  if (needsRevision && !flags.changed("rev")) throw new ExitError(ERROR, 'required flag(s) "rev" not set');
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
