// `revert --from`: the wanted state of a range comes from a snapshot or a backup repository, through `etcdutl export`.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { keyText, momentFlags } from "@etcd-ts/cli";
import { GROUP_KEYS, type WantedKey, type WantedState } from "../changes/index.ts";
import type { CommandContext, Connected } from "../context.ts";
import { givenFlags, runEtcdutl } from "../etcdutl.ts";
import type { KeyRange } from "../args/keys.ts";
import { listKeys } from "../bulk/listing.ts";
import { KeyFile } from "./import/key-file.ts";

/** Reads the keys of the source; they arrive in order. @param env variables for etcdutl */
export async function exportedKeys(
  context: CommandContext,
  key: string,
  env: Readonly<Record<string, string>> = {},
): Promise<KeyFile> {
  const { flags } = context;
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "etcdctl-"));
  const file = path.join(folder, "keys.jsonl");
  const keys = new KeyFile();
  try {
    const revision = flags.changed("rev") ? [`--to-revision=${flags.text("rev")}`] : [];
    const options = [`--output=${file}`, `--prefix=${flags.bool("prefix")}`, ...revision];
    await runEtcdutl(
      context,
      ["export", ...options, ...givenFlags(context, momentFlags())],
      [flags.string("from"), key],
      env,
    );
    await keys.read(fs.createReadStream(file), () => {});
    return keys;
  } catch (error) {
    keys[Symbol.dispose]();
    throw error;
  } finally {
    fs.rmSync(folder, { recursive: true, force: true });
  }
}

/** Returns the state in which the range has these keys and no others. */
export const exactState = (connected: Connected, range: KeyRange, keys: KeyFile): WantedState => ({
  id: `revert "${keyText(range.key)}" "${keyText(range.rangeEnd)}" ${keys.id}`,
  readableKey: range.key,
  async *groups(revision) {
    yield* keys.groups();
    const wanted = (function* () {
      for (const group of keys.groups()) yield* group;
    })();
    let next = wanted.next();
    for await (const { kvs } of listKeys(connected, range, revision)) {
      const surplus: WantedKey[] = [];
      for (const { key } of kvs) {
        while (!next.done && Buffer.compare(next.value.key, key) < 0) next = wanted.next();
        if (next.done || Buffer.compare(next.value.key, key) > 0) surplus.push({ key, state: undefined });
      }
      for (let at = 0; at < surplus.length; at += GROUP_KEYS) yield surplus.slice(at, at + GROUP_KEYS);
    }
  },
});
