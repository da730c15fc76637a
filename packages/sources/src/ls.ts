// The command `ls` of both tools, apart from where its keys come from.
import { keyAfter, keyAndEnd } from "@etcd-ts/client/internal";
import {
  BAD_FEATURE,
  badArgs,
  type Colors,
  commonLength,
  ExitError,
  flag,
  type Flags,
  fromBytes,
  HeldOutput,
  hex16,
  humanBytes,
  type Io,
  jsonBytes,
  type Output,
  terminalJson,
  terminalText,
  toBytes,
} from "@etcd-ts/cli";
import { type Entry, levelBatches, measure } from "./level.ts";
import { type KeySource, UnreadableError } from "./source.ts";

export const lsFlags = () => [
  flag.bool("long", "also print the number of keys of a folder, and size, revision and lease of a key", { short: "l" }),
  flag.bool("tree", "draw all levels, or those of --depth, as a tree"),
  flag.bool("recursive", "list all levels, or those of --depth", { short: "r" }),
  flag.uint("depth", "number of levels to list; 0 means all", { default: "1" }),
  flag.string("separator", "text that ends the name of a folder", { default: "/" }),
];

export interface LsOptions {
  readonly prefix: Uint8Array;
  readonly separator: Uint8Array;
  readonly depth: number;
  readonly isLong: boolean;
  readonly format: "lines" | "tree" | keyof typeof DATA_LAYOUTS;
  /** 0 is the latest. */
  readonly revision: number;
}

/** A listing is printed as it is read, so it has its own layouts. */
const DATA_LAYOUTS = { json: jsonLayout, jsonl: jsonLayout, yaml: yamlLayout };
const isData = (format: string): format is keyof typeof DATA_LAYOUTS => Object.hasOwn(DATA_LAYOUTS, format);

/** Reads {@link lsFlags} and `-w`. @throws ExitError */
export function lsOptions(flags: Flags, prefix: string, revision = 0): LsOptions {
  const separator = toBytes(flags.string("separator"));
  if (separator.length === 0) throw badArgs("--separator must not be empty");
  const format = flags.string("write-out");
  if (!isData(format) && !["simple", "table"].includes(format)) {
    throw new ExitError(BAD_FEATURE, `${format} not supported as output format`, { advice: "-w simple or -w json" });
  }
  const isTree = flags.bool("tree");
  const isDeep = isTree || flags.bool("recursive");
  return {
    prefix: toBytes(prefix),
    separator,
    depth: (isDeep && !flags.changed("depth") ? 0 : flags.number("depth")) || Number.POSITIVE_INFINITY,
    isLong: flags.bool("long"),
    format: isData(format) ? format : isTree ? "tree" : "lines",
    revision,
  };
}

/** An entry with what {@link measure} has found, if that was asked for. */
interface Row extends Entry {
  readonly size?: number;
}

interface Layout {
  add(rows: readonly Row[], revision: number): void;
  end(): void;
}

/** Prints a listing, or nothing if it fails. */
export async function printListing(
  source: KeySource,
  options: LsOptions,
  io: Pick<Io, "out" | "err">,
  colors: Colors,
): Promise<void> {
  const { format, isLong } = options;
  const { prefix, revision, namesake } = await resolve(source, options);
  using out = new HeldOutput(io.out);
  const layout = isData(format) ? await DATA_LAYOUTS[format](out) : textLayout(out, { ...options, prefix }, colors);
  let count = 0;
  const add = async (entries: readonly Entry[], at: number): Promise<void> => {
    layout.add(isLong ? await measure(source, entries, at) : entries, at);
    count += entries.length;
  };
  if (namesake) await add([namesake], revision);
  for await (const batch of levelBatches(source, { ...options, prefix, revision })) {
    await add(batch.entries, batch.revision);
  }
  layout.end();
  out.release();
  if (count > 0 || isData(format)) return;
  if (/[*?[]/.test(fromBytes(prefix))) {
    io.err.write("No keys found. ls takes a prefix; to search by a glob, use `etcdctl get --match`.\n");
  } else io.err.write("No keys found.\n");
}

/** Takes `/app` for the folder `/app/` if that has keys. The key `/app` is then the folder's `namesake`. */
async function resolve(
  source: KeySource,
  { prefix, separator, revision }: LsOptions,
): Promise<{ prefix: Uint8Array; revision: number; namesake?: Entry | undefined }> {
  if (prefix.length === 0 || Buffer.compare(prefix.subarray(-separator.length), separator) === 0) {
    return { prefix, revision };
  }
  const first = { limit: 1, keysOnly: true };
  const folder = Buffer.concat([prefix, separator]);
  // A user may be permitted to read only one of folder and key.
  const ifPermitted = (error: unknown): undefined => {
    if (!(error instanceof UnreadableError)) throw error;
  };
  const below = await source.read({ ...first, ...keyAndEnd(folder, { prefix: true }), revision }).catch(ifPermitted);
  if (!below?.count) return { prefix, revision };
  const at = { revision: below.revision };
  const own = await source.read({ ...first, key: prefix, rangeEnd: keyAfter(prefix), ...at }).catch(ifPermitted);
  const stored = own?.kvs[0];
  return { prefix: folder, ...at, namesake: stored && { key: prefix, stored } };
}

const objectOf = ({ key, stored, size }: Row) =>
  stored
    ? {
        key: jsonBytes(key),
        size,
        create_revision: stored.createRevision,
        mod_revision: stored.modRevision,
        version: stored.version,
        lease: stored.lease === 0n ? undefined : hex16(stored.lease),
      }
    : { key: jsonBytes(key), folder: true, keys: size };

async function yamlLayout(out: Pick<Output, "write">): Promise<Layout> {
  const { yamlText } = await import("@etcd-ts/kubernetes/yaml");
  let hasStarted = false;
  let hasEntries = false;
  return {
    add(rows, revision) {
      if (!hasStarted) out.write(`revision: ${revision}\nentries:`);
      hasStarted = true;
      if (rows.length === 0) return;
      out.write((hasEntries ? "" : "\n") + terminalJson(yamlText(rows.map(objectOf))));
      hasEntries = true;
    },
    end: () => out.write(hasEntries ? "" : " []\n"),
  };
}

function jsonLayout(out: Pick<Output, "write">): Layout {
  let hasStarted = false;
  let hasEntries = false;
  return {
    add(rows, revision) {
      if (!hasStarted) out.write(`{"revision":${revision},"entries":[`);
      hasStarted = true;
      if (rows.length === 0) return;
      out.write((hasEntries ? "," : "") + terminalJson(JSON.stringify(rows.map(objectOf)).slice(1, -1)));
      hasEntries = true;
    },
    end: () => out.write("]}\n"),
  };
}

/** Widths of KEYS, SIZE, REVISION and LEASE. */
const WIDTHS = [8, 7, 10, 16];
const columns = (cells: readonly unknown[]): string =>
  WIDTHS.map((width, i) => `${String(cells[i] ?? "-").padStart(width)}  `).join("");

function textLayout(out: Pick<Output, "write">, options: LsOptions, colors: Colors): Layout {
  const { prefix, isLong, format } = options;
  const facts = ({ stored, size = 0 }: Row): string => {
    if (!isLong) return "";
    if (!stored) return columns([size]);
    return columns(["-", humanBytes(size), stored.modRevision, stored.lease === 0n ? "-" : hex16(stored.lease)]);
  };
  const nameOf = ({ key, stored }: Row, start: number): string => {
    const name = terminalText(key.subarray(start));
    return stored ? name : colors.name(name);
  };
  let heading = isLong ? `${columns(["KEYS", "SIZE", "REVISION", "LEASE"])}NAME\n` : "";
  const print = (lines: readonly string[]): void => {
    if (lines.length === 0) return;
    out.write(`${heading}${lines.join("\n")}\n`);
    heading = "";
  };
  if (format === "lines") return { add: (rows) => print(rows.map((row) => facts(row) + nameOf(row, 0))), end() {} };

  // A line's branches depend on the lines after it, so the tree is drawn at the end.
  const nodes: TreeNode[] = [];
  const open: Uint8Array[] = [];
  const rootLength = prefix.length === 0 ? 0 : folderLength(prefix, options.separator);
  return {
    add(rows) {
      for (const row of rows) {
        const { key } = row;
        if (key.length < rootLength) {
          print([facts(row) + nameOf(row, 0)]);
          continue;
        }
        for (let last = open.at(-1); last && commonLength(key, last) < last.length; last = open.at(-1)) open.pop();
        // A key that ends with the separator has no name inside its folder.
        const name = nameOf(row, open.at(-1)?.length ?? rootLength) || ".";
        nodes.push({ facts: facts(row), level: open.length, name });
        if (!row.stored) open.push(key);
      }
    },
    end() {
      if (nodes.length === 0) return;
      const root = colors.name(terminalText(prefix.subarray(0, rootLength)) || "(all keys)");
      print([(isLong ? columns(["", "", "", ""]) : "") + root, ...treeLines(nodes)]);
    },
  };
}

/** Returns the length of a prefix up to and including its last separator. */
function folderLength(prefix: Uint8Array, separator: Uint8Array): number {
  const at = Buffer.from(prefix).lastIndexOf(separator);
  return at < 0 ? 0 : at + separator.length;
}

interface TreeNode {
  readonly facts: string;
  readonly level: number;
  readonly name: string;
}

/** @param nodes in preorder */
function treeLines(nodes: readonly TreeNode[]): string[] {
  /** By level: whether a later node has the same parent. */
  const goesOn: boolean[] = [];
  const lines = nodes.toReversed().map(({ facts, level, name }) => {
    const trunk = Array.from({ length: level }, (_, i) => (goesOn[i] ? "│   " : "    ")).join("");
    const line = `${facts}${trunk}${goesOn[level] ? "├── " : "└── "}${name}`;
    goesOn.length = level;
    goesOn[level] = true;
    return line;
  });
  return lines.reverse();
}
