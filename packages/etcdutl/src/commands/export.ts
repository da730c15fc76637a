import fs from "node:fs";
import { setImmediate as nextTurn } from "node:timers/promises";
import {
  badArgs,
  ERROR,
  ExitError,
  PartFile,
  flag,
  momentFlags,
  revisionFlag,
  toBytes,
  walDirFlag,
} from "@etcd-ts/cli";
import { withPathInError } from "@etcd-ts/server/storage";
import { leasedKeys, memberSelectionOf, onlyKey, prefixSpan, warnOfFolder, writeExportLines } from "@etcd-ts/sources";
import { command } from "../context.ts";
import { runJob } from "../run-job.ts";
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
      walDirFlag(),
      ...momentFlags(),
    )
    .run(async (context, args) => {
      const { flags, io } = context;
      const [location, name = "", ...surplus] = args;
      if (location === undefined || surplus.length > 0)
        throw badArgs("export requires a source, and takes at most one key");
      const key = toBytes(name);
      const isPrefix = flags.bool("prefix") || name === "";
      const scope = prefixSpan(key);
      const path = flags.string("output");
      const selection = memberSelectionOf(flags, location);
      if (path !== "") refuseExisting(path);

      await withSource(context, selection, { scope, use: "state", acceptsDamage: true }, async (source) => {
        if (!isPrefix) await warnOfFolder(io.err, source, { key, verb: "export" });
        const pages = leasedKeys(source, isPrefix ? scope : onlyKey(key), 0);
        if (path !== "") return runJob(context, ({ signal }) => exportToFile(pages, path, signal));
        for await (const { keys } of pages) writeExportLines(keys, (text) => io.out.write(text));
      });
    });

function refuseExisting(path: string): void {
  const existing = withPathInError({ call: "open", path }, () => fs.lstatSync(path, { throwIfNoEntry: false }));
  if (existing) throw new ExitError(ERROR, `open ${path}: file exists`);
}

/** `import` cannot tell that an export is cut off, so the file gets its name only when it is complete. */
async function exportToFile(pages: ReturnType<typeof leasedKeys>, path: string, signal?: AbortSignal): Promise<void> {
  await using part = PartFile.createUnique(path, { name: "export", exitCode: ERROR });
  for await (const { keys } of pages) {
    writeExportLines(keys, (text) => part.write(Buffer.from(text)));
    // A signal arrives only between turns of the event loop.
    await nextTurn();
    signal?.throwIfAborted();
  }

  await part.sync();
  signal?.throwIfAborted();
  refuseExisting(path);
  await part.publish();
}
