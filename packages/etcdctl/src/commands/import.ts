import fs from "node:fs";
import { onlyArgument } from "@etcd-ts/cli";
import { changeFlags, makeChanges, READ_KEYS, type DesiredKey } from "../changes.ts";
import { command, connectForBulk } from "../context.ts";
import { parseLines } from "../json-lines.ts";

export const importKeys = () =>
  command("import", "[options] <file>")
    .summary("Import keys from the output of export")
    .descriptionLines(
      "Reads the output of export from a file, or from standard input if FILE is -.",
      "Deletes nothing, and does not overwrite keys that others change meanwhile.",
      "After an interruption, run the same command again.",
    )
    .examples(
      "etcdctl import all.jsonl --dry-run",
      "etcdctl import all.jsonl --keep-existing --ended-leases=grant",
      "gunzip < config.jsonl.gz | etcdctl import -",
    )
    .flags(...changeFlags("detach", "grant"))
    .completes("file")
    .extra()
    .run(async (context, args) => {
      const file = onlyArgument(args, "import takes one file, or - for standard input");
      const isStandardInput = file === "-";
      const isRepeatable = !isStandardInput && fs.statSync(file).isFile();
      const open = () => fs.createReadStream(file, isStandardInput ? { fd: 0 } : {});
      await using connected = await connectForBulk(context);
      await makeChanges(context, connected, () => groupsOf(parseLines(open())), { isRepeatable });
    });

async function* groupsOf(keys: AsyncIterable<DesiredKey>): AsyncGenerator<readonly DesiredKey[]> {
  let group: DesiredKey[] = [];
  for await (const key of keys) {
    group.push(key);
    if (group.length < READ_KEYS) continue;
    yield group;
    group = [];
  }
  if (group.length > 0) yield group;
}
