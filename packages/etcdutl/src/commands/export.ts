import fs from "node:fs";
import { badArgs, exportLine, flag, momentFlags, RESCUE_VARIABLE, rowFile, toBytes } from "@etcd-ts/cli";
import { readKeyValue, withPathInError } from "@etcd-ts/server/storage";
import { command } from "../context.ts";
import { readCurrentKeys } from "../current-keys.ts";
import { readChanges } from "../database.ts";

/** Output is written in pieces of about this many characters. */
const OUTPUT_CHARS = 64 * 1024;

export const exportKeys = () =>
  command("export", "<filename, data dir or repository> [key]")
    .summary("Writes keys as JSON lines, for etcdctl import")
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
      ...momentFlags(),
    )
    .run(async (context, args) => {
      const { flags, io } = context;
      const [source, name = "", ...surplus] = args;
      if (source === undefined || surplus.length > 0)
        throw badArgs("export requires a source, and takes at most one key");
      if (io.env[rowFile.VARIABLE] !== undefined) {
        return await rowFile.write(flags.string("output"), (visit) => readChanges(context, source, visit));
      }
      const rescue = io.env[RESCUE_VARIABLE];
      const selection = { key: toBytes(name), isPrefix: flags.bool("prefix") || name === "" };
      using found =
        rescue === undefined
          ? await readCurrentKeys(context, source, selection, ({ stored }) => stored)
          : await (await import("../rescue.ts")).readRescuedKeys(context, source, JSON.parse(rescue));
      const ttls = new Map(found.leases.map(({ id, ttl }) => [id, ttl]));
      const path = flags.string("output");
      const descriptor = path === "" ? undefined : withPathInError({ path }, () => fs.openSync(path, "wx", 0o600));
      const write = (text: string): void =>
        descriptor === undefined
          ? io.out.write(text)
          : withPathInError({ path }, () => fs.writeFileSync(descriptor, text));
      let text = "";
      try {
        found.forEach(({ value: stored }) => {
          const pair = readKeyValue(stored);
          text += exportLine(pair, ttls.get(pair.lease));
          if (text.length < OUTPUT_CHARS) return;
          write(text);
          text = "";
        });
        write(text);
      } catch (error) {
        if (descriptor !== undefined) fs.rmSync(path);
        throw error;
      } finally {
        if (descriptor !== undefined) fs.closeSync(descriptor);
      }
    });
