import {
  badArgs,
  ERROR,
  ExitError,
  flag,
  momentFlags,
  objectFlags,
  objectOptions,
  quote,
  terminalText,
  toBytes,
} from "@etcd-ts/cli";
import { type CommandContext, command } from "../context.ts";
import { type Found, readCurrentKeys } from "../current-keys.ts";
import { requireFormat } from "../print.ts";

const FORMATS = new Set(["json", "simple", "yaml"]);

/** Output is written in pieces of about this size. */
const OUTPUT_BYTES = 64 * 1024;
const NOTHING = new Uint8Array(0);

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
      "etcdutl get backup.db /registry/jobs/default/migrate -w yaml --for-apply | kubectl apply -f -",
    )
    .completes("file")
    .extra()
    .flags(
      flag.bool("prefix", "select all keys that start with KEY"),
      flag.bool("keys-only", "omit the values"),
      flag.bool("print-value-only", "print only values, in the simple or yaml format"),
      ...objectFlags(),
      ...momentFlags(),
    )
    .run(async (context, args) => {
      const { flags } = context;
      const [source, name, ...surplus] = args;
      if (source === undefined || name === undefined || surplus.length > 0) {
        throw badArgs("get requires a file or data directory and a key");
      }
      requireFormat(context, FORMATS);
      const isPrefix = flags.bool("prefix");
      const isKeysOnly = flags.bool("keys-only");
      const options = objectOptions(flags);
      const read = options && (await (await import("@etcd-ts/kubernetes")).openValueReader(options));
      const selection = { key: toBytes(name), isPrefix };
      using keys = await readCurrentKeys(context, source, selection, ({ value }) => (isKeysOnly ? NOTHING : value));
      const layout = await layoutOf(context, keys.revision);
      // kubectl would apply the part before a value that cannot be read.
      if (read) keys.forEach(({ key, value }) => void read(key, value, (line) => context.io.err.write(`${line}\n`)));
      let pieces: Uint8Array[] = [];
      let bytes = 0;
      let count = 0;
      keys.forEach((found) => {
        const entry = layout.entry(
          read ? { ...found, value: Buffer.from(read(found.key, found.value)) } : found,
          count++ === 0,
        );
        const piece = typeof entry === "string" ? toBytes(entry) : entry;
        pieces.push(piece);
        bytes += piece.length;
        if (bytes < OUTPUT_BYTES) return;
        context.io.out.write(Buffer.concat(pieces));
        pieces = [];
        bytes = 0;
      });
      if (!isPrefix && count === 0) {
        throw new ExitError(ERROR, `${quote(name)} does not exist at revision ${keys.revision}`);
      }
      context.io.out.write(Buffer.concat([...pieces, toBytes(layout.end(count === 0))]));
    });

/** An output format, printed one key at a time. */
interface Layout {
  entry(found: Found, isFirst: boolean): string | Uint8Array;
  end(isEmpty: boolean): string;
}

async function layoutOf({ flags, io }: CommandContext, revision: number): Promise<Layout> {
  const isValueOnly = flags.bool("print-value-only") || flags.bool("for-apply");
  const isKeysOnly = flags.bool("keys-only");
  const format = flags.string("write-out");
  const encoded = <T>({ key, value, revision }: Found, encode: (bytes: Buffer) => T) => ({
    key: encode(key),
    mod_revision: revision,
    ...(isKeysOnly ? {} : { value: encode(value) }),
  });
  const { isTerminal } = io.out;
  if (format === "yaml") {
    const { readableBytes, valuesText, yamlText } = await import("@etcd-ts/kubernetes/yaml");
    const shown = (text: string) => (isTerminal ? terminalText(text, { keepsLines: true }) : text);
    if (isValueOnly) {
      return { entry: ({ value }, isFirst) => `${isFirst ? "" : "---\n"}${shown(valuesText([value]))}`, end: () => "" };
    }
    const document = (kvs: readonly unknown[]) => shown(yamlText({ revision, kvs }, { indentsLists: true }));
    const startLength = `revision: ${revision}\nkvs:\n`.length;
    return {
      entry: (found, isFirst) => document([encoded(found, readableBytes)]).substring(isFirst ? 0 : startLength),
      end: (isEmpty) => (isEmpty ? document([]) : ""),
    };
  }
  if (format === "json") {
    const start = `{"revision":${revision},"kvs":[`;
    return {
      entry: (found, isFirst) =>
        (isFirst ? start : ",") + JSON.stringify(encoded(found, (bytes) => bytes.toString("base64"))),
      end: (isEmpty) => `${isEmpty ? start : ""}]}\n`,
    };
  }
  const newline = Buffer.from("\n");
  return {
    entry: ({ key, value }) =>
      isTerminal
        ? `${isValueOnly ? "" : `${terminalText(key)}\n`}${terminalText(value, { keepsLines: true })}\n`
        : Buffer.concat([...(isValueOnly ? [] : [key, newline]), value, newline]),
    end: () => "",
  };
}
