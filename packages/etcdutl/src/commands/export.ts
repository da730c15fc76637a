import fs from "node:fs";
import { badArgs, flag, momentFlags, revisionFlag, toBytes } from "@etcd-ts/cli";
import { withPathInError } from "@etcd-ts/server/storage";
import { leasedKeys, onlyKey, prefixSpan, selectionOf, writeExportLines } from "@etcd-ts/sources";
import { command } from "../context.ts";
import { withSource } from "../sources/open.ts";

export const exportKeys = () =>
  command("export", "<source> [key]")
    .group("Snapshots and backups", 5)
    .summary("Write keys as JSON lines, for etcdctl import")
    .description("Writes the same lines as `etcdctl export`, in the order of the keys. Without a key, writes all keys.")
    .examples(
      "etcdutl export backup.db --prefix /config/ | etcdctl import -",
      "etcdutl export /backup/etcd --to-time '1h ago' >all.jsonl",
    )
    .completes("file")
    .extra()
    .flags(
      flag.bool("prefix", "select all keys that start with KEY"),
      flag.string("output", "write to this new file instead of standard output", { isPath: true }),
      revisionFlag(),
      ...momentFlags(),
    )
    .run(async (context, args) => {
      const { flags, io } = context;
      const [location, name = "", ...surplus] = args;
      if (location === undefined || surplus.length > 0)
        throw badArgs("export requires a source, and takes at most one key");
      const scope = (flags.bool("prefix") || name === "" ? prefixSpan : onlyKey)(toBytes(name));
      const path = flags.string("output");
      await withSource(
        context,
        selectionOf(flags, location),
        { scope, use: "state", acceptsDamage: true },
        async (source) => {
          const descriptor = path === "" ? undefined : withPathInError({ path }, () => fs.openSync(path, "wx", 0o600));
          try {
            const write = (text: string): void =>
              descriptor === undefined
                ? io.out.write(text)
                : withPathInError({ path }, () => fs.writeFileSync(descriptor, text));
            for await (const { keys } of leasedKeys(source, scope, 0)) writeExportLines(keys, write);
          } catch (error) {
            if (descriptor !== undefined) fs.rmSync(path);
            throw error;
          } finally {
            if (descriptor !== undefined) fs.closeSync(descriptor);
          }
        },
      );
    });
