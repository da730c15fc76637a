import { badArgs, ERROR, ExitError, flag, fromBytes, quote, toBytes } from "@etcd-ts/cli";
import { type CommandContext, command } from "../context.ts";
import { readChanges } from "../database.ts";
import { requireFormat } from "../print.ts";

const FORMATS = new Set(["json", "simple", "yaml"]);

interface Found {
  readonly key: Buffer;
  readonly value: Buffer;
  /** Revision of the last change. */
  readonly revision: number;
}

export const get = () =>
  command("get", "<filename or data dir> <key>")
    .summary("Prints keys of a snapshot or of a stopped member")
    .description(
      "Prints the current keys and their values, as `etcdctl get` does. With -w yaml, the objects of a Kubernetes cluster are\n" +
        "printed as by kubectl.",
    )
    .examples(
      "etcdutl get backup.db /config/app",
      "etcdutl get /var/lib/etcd --prefix /config/ --keys-only",
      "etcdutl get backup.db /registry/deployments/default/web -w yaml --print-value-only",
    )
    .completes("file")
    .extra()
    .flags(
      flag.bool("prefix", "select all keys that start with KEY"),
      flag.bool("keys-only", "omit the values"),
      flag.bool("print-value-only", "print only values, in the simple or yaml format"),
    )
    .run(async (context, args) => {
      const { flags } = context;
      const [source, name, ...surplus] = args;
      if (source === undefined || name === undefined || surplus.length > 0) {
        throw badArgs("get requires a file or data directory and a key");
      }
      requireFormat(context, FORMATS);
      const wanted = Buffer.from(toBytes(name));
      const isPrefix = flags.bool("prefix");
      const isKeysOnly = flags.bool("keys-only");
      const byKey = new Map<string, Found>();
      const { revision } = await readChanges(context, source, (change) => {
        const { key, value, revision } = change;
        if (!wanted.equals(isPrefix ? key.subarray(0, wanted.length) : key)) return;
        const id = fromBytes(key);
        if (change.isDeletion) byKey.delete(id);
        else byKey.set(id, { key: Buffer.from(key), value: Buffer.from(isKeysOnly ? "" : value), revision });
      });
      if (byKey.size === 0 && !isPrefix)
        throw new ExitError(ERROR, `${quote(name)} does not exist at revision ${revision}`);
      const sorted = [...byKey.values()].sort((a, b) => a.key.compare(b.key));
      await print(context, revision, sorted);
    });

async function print({ flags, io }: CommandContext, revision: number, list: readonly Found[]): Promise<void> {
  const isValueOnly = flags.bool("print-value-only");
  const format = flags.string("write-out");
  const encoded = <T>(encode: (bytes: Buffer) => T) =>
    list.map(({ key, value, revision }) => ({
      key: encode(key),
      mod_revision: revision,
      ...(flags.bool("keys-only") ? {} : { value: encode(value) }),
    }));
  if (format === "yaml") {
    const { readableBytes, valuesText, yamlText } = await import("@etcd-ts/cli/yaml");
    const kvs = encoded(readableBytes);
    io.out.write(
      isValueOnly ? valuesText(list.map(({ value }) => value)) : yamlText({ revision, kvs }, { indentsLists: true }),
    );
  } else if (format === "json") {
    const kvs = encoded((bytes) => bytes.toString("base64"));
    io.out.write(`${JSON.stringify({ revision, kvs })}\n`);
  } else {
    const newline = Buffer.from("\n");
    for (const { key, value } of list) {
      io.out.write(Buffer.concat([...(isValueOnly ? [] : [key, newline]), value, newline]));
    }
  }
}
