import { badArgs, momentFlags, openColors } from "@etcd-ts/cli";
import { lsFlags, lsOptions, printListing, type StoredKey, sortedSource } from "@etcd-ts/sources";
import { readKeyValue } from "@etcd-ts/server/storage";
import { command } from "../context.ts";
import { type Found, readCurrentKeys } from "../current-keys.ts";
import type { Change } from "../database.ts";

export const ls = () =>
  command("ls", "<filename or data dir> [prefix]")
    .summary("Lists the keys and folders of a snapshot, a backup or a stopped member")
    .description("Prints what `etcdctl ls` prints for a cluster.")
    .examples(
      "etcdutl ls backup.db /",
      "etcdutl ls /var/lib/etcd /registry/ -l",
      "etcdutl ls /backups/prod /config/ --tree --to-time '10m ago'",
    )
    .completes("file")
    .extra()
    .flags(...lsFlags(), ...momentFlags())
    .run(async (context, [file, prefix = "", ...surplus]) => {
      const { flags, io } = context;
      if (file === undefined || surplus.length > 0) {
        throw badArgs("ls requires a file or data directory, and at most one prefix");
      }
      const options = lsOptions(flags, prefix);
      using keys = await readCurrentKeys(context, file, { key: options.prefix, isPrefix: true }, factsOf);
      const { length, keyAt, at } = keys.sorted();
      const source = sortedSource({ length, keyAt, storedAt: (position) => storedKey(at(position)) }, keys.revision);
      await printListing(source, options, io, await openColors("auto", io.out.isTerminal, io.env));
    });

const facts = Buffer.alloc(32);
const NO_VALUE = new Uint8Array(0);

/** Returns what a listing shows of a key, in place of its value. The result is valid until the next call. */
function factsOf({ stored }: Change): Uint8Array {
  const { createRevision, version, value, lease } = readKeyValue(stored);
  facts.writeDoubleLE(createRevision, 0);
  facts.writeDoubleLE(version, 8);
  facts.writeDoubleLE(value.length, 16);
  facts.writeBigInt64LE(lease, 24);
  return facts;
}

const storedKey = ({ key, value, revision }: Found): StoredKey => ({
  key,
  value: NO_VALUE,
  modRevision: revision,
  createRevision: value.readDoubleLE(0),
  version: value.readDoubleLE(8),
  valueBytes: value.readDoubleLE(16),
  lease: value.readBigInt64LE(24),
});
