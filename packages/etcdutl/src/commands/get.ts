import {
  badArgs,
  ERROR,
  ExitError,
  flag,
  HeldOutput,
  momentFlags,
  objectFlags,
  objectOptions,
  quote,
  revisionFlag,
  isTty,
  terminalText,
  toBytes,
  walDirFlag,
} from "@etcd-ts/cli";
import {
  memberSelectionOf,
  onlyKey,
  openFilter,
  prefixSpan,
  searchFlags,
  searchKeys,
  searchPatterns,
  type StoredKey,
  warnOfFolder,
} from "@etcd-ts/sources";
import { type CommandContext, command } from "../context.ts";
import { requireFormat } from "../print.ts";
import { withSource } from "../sources/open.ts";

const FORMATS = new Set(["json", "simple", "yaml"]);

export const get = () =>
  command("get", "<source> <key>")
    .group("Snapshots and backups", 3)
    .summary("Print keys of a snapshot, a backup or a stopped member")
    .description(
      "Prints the current keys and their values, as `etcdctl get` does. With -w yaml, the objects of a Kubernetes cluster are\n" +
        "printed as by kubectl.",
    )
    .examples(
      "etcdutl get backup.db /config/app",
      "etcdutl get /var/lib/etcd --prefix /config/ --keys-only",
      "etcdutl get backup.db /config/ --grep 'port: 80' --rev=1234",
      "etcdutl get backup.db /registry/deployments/default/web -w yaml --print-value-only",
      "etcdutl get backup.db /registry/jobs/default/migrate -w yaml --for-apply | kubectl apply -f -",
    )
    .completes("file")
    .extra()
    .flags(
      flag.bool("prefix", "select all keys that start with KEY"),
      flag.bool("keys-only", "omit the values"),
      flag.bool("print-value-only", "print only values, in the simple or yaml format"),
      ...searchFlags(),
      ...objectFlags(),
      revisionFlag(),
      walDirFlag(),
      ...momentFlags(),
    )
    .run(async (context, args) => {
      const { flags, io } = context;
      const patterns = searchPatterns(flags);
      const isSearch = (patterns.match ?? patterns.grep) !== undefined;
      const [location, name = isSearch ? "" : undefined, ...surplus] = args;
      if (location === undefined || name === undefined || surplus.length > 0) {
        throw badArgs("get requires a file or data directory and a key");
      }
      requireFormat(context, FORMATS);
      const isPrefix = flags.bool("prefix") || isSearch;
      const keysOnly = flags.bool("keys-only");
      const options = objectOptions(flags);
      const read = options && (await (await import("@etcd-ts/kubernetes")).openValueReader(options));
      const filter = await openFilter(patterns);
      const scope = (isPrefix ? prefixSpan : onlyKey)(toBytes(name));
      const needs = {
        scope: prefixSpan(toBytes(name)),
        use: "state",
        acceptsDamage: true,
        omitsValues: keysOnly && !filter.needsValues,
      } as const;
      await withSource(context, memberSelectionOf(flags, location), needs, async (source) => {
        const { last: revision } = await source.revisions();
        const layout = await layoutOf(context, revision);
        const readValue =
          read && filter.needsValues ? ({ key, value }: StoredKey) => read.plain(key, value) : undefined;
        // kubectl would apply the part before a value that cannot be read.
        using held = read && new HeldOutput(io.out);
        const out = held ?? io.out;
        let count = 0;
        for await (const { kvs } of searchKeys(source, { ...scope, filter, keysOnly, readValue })) {
          const parts: Uint8Array[] = [];
          for (const { key, value, modRevision } of kvs) {
            const shown = keysOnly ? NOTHING : (read?.(key, value, (line) => io.err.write(`${line}\n`)) ?? value);
            const entry = layout.entry(
              { key: asBuffer(key), value: asBuffer(shown), revision: modRevision },
              count++ === 0,
            );
            if (typeof entry === "string") parts.push(toBytes(entry));
            else parts.push(...entry);
          }
          if (parts.length > 0) out.write(joined(parts));
        }
        if (!isPrefix && count === 0) {
          await warnOfFolder(io.err, source, { key: scope.key, verb: "get" });
          throw new ExitError(ERROR, `${quote(name)} does not exist at revision ${revision}`);
        }
        out.write(toBytes(layout.end(count === 0)));
        held?.release();
        const note = filter.note();
        if (note) io.err.write(`${note}\n`);
      });
    });

const NOTHING = Buffer.alloc(0);
const asBuffer = (bytes: Uint8Array): Buffer =>
  bytes instanceof Buffer ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);

/** Like `Buffer.concat`, which takes twice as long for many short parts. */
function joined(parts: readonly Uint8Array[]): Buffer {
  const all = Buffer.allocUnsafe(parts.reduce((bytes, part) => bytes + part.length, 0));
  let at = 0;
  for (const part of parts) {
    if (part.length === 1) all[at] = part[0]!;
    else all.set(part, at);
    at += part.length;
  }
  return all;
}

interface Found {
  readonly key: Buffer;
  readonly value: Buffer;
  readonly revision: number;
}

/** An output format, printed one key at a time. */
interface Layout {
  entry(found: Found, isFirst: boolean): string | readonly Uint8Array[];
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
  const isTerminal = isTty(io.out);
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
        : isValueOnly
          ? [value, newline]
          : [key, newline, value, newline],
    end: () => "",
  };
}
