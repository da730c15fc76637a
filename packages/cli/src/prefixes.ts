// Finds the prefixes that take up most of a key space, and formats them as a tree.
import { badArgs } from "./exit.ts";
import { type Flag, flag } from "./flag.ts";
import type { Flags } from "./flags.ts";
import { toBytes } from "./go/bytes.ts";
import { quote } from "./go/quote.ts";

export interface PrefixSum {
  readonly prefix: Uint8Array;
  /** Depth in the tree: the number of listed prefixes that this one starts with. */
  readonly level: number;
  /** Sums over all keys with the prefix, in the order of the amounts given to `add`. */
  readonly sums: readonly number[];
}

interface PrefixNode {
  readonly prefix: Uint8Array;
  readonly sums: number[];
  /** Largest weight of a longer prefix that starts with this one. */
  childWeightMax: number;
}

export interface PrefixOptions {
  /** Common prefix of all keys; the first result has the sums over all of them. */
  readonly root?: Uint8Array;
  /** The bytes that end a prefix, such as the last `/` in `/config/`. */
  readonly separator: Uint8Array;
  /** Maximum number of results, including the first. */
  readonly top: number;
  /** Maximum number of separators after `root`. */
  readonly depth: number;
}

/**
 * Sums amounts by prefix. Keys must be added in byte order, so a prefix's sums are final once a key no longer starts
 * with it. Only the heaviest completed prefixes are kept, so memory does not depend on the number of prefixes.
 */
export class PrefixSums {
  readonly #options: PrefixOptions;
  /** The prefixes of the last key, shortest first. */
  readonly #path: PrefixNode[];
  #kept: PrefixNode[] = [];

  /** @param columns number of amounts of each key; the first is the weight by which prefixes are chosen */
  constructor(columns: number, options: PrefixOptions) {
    this.#options = options;
    this.#path = [newNode(options.root ?? new Uint8Array(0), columns)];
  }

  add(key: Uint8Array, ...amounts: readonly number[]): void {
    const { separator, depth } = this.#options;
    let last = this.#path.at(-1) as PrefixNode;
    while (this.#path.length > 1 && !startsWith(key, last.prefix)) last = this.#close();
    while (this.#path.length <= depth) {
      // Ignore a separator at the start of the key.
      const at = Buffer.from(key.buffer, key.byteOffset, key.length).indexOf(separator, last.prefix.length || 1);
      if (at < 0) break;
      last = newNode(Uint8Array.from(key.subarray(0, at + separator.length)), amounts.length);
      this.#path.push(last);
    }
    addTo(last.sums, amounts);
  }

  /** Returns the sums of all keys, then the heaviest prefixes as a tree in preorder, heavier ones first. */
  finish(): readonly PrefixSum[] {
    while (this.#path.length > 1) this.#close();
    this.#prune();
    const rest = this.#kept.toSorted((a, b) => weight(b) - weight(a));
    const list: PrefixSum[] = [];
    const visit = (node: PrefixNode, level: number): void => {
      list.push({ prefix: node.prefix, level, sums: node.sums });
      for (let next = take(node); next; next = take(node)) visit(next, level + 1);
    };
    // Removes and returns the heaviest remaining prefix below `node`. It is a direct child of `node`, because any
    // prefix between the two would be heavier.
    const take = (node: PrefixNode): PrefixNode | undefined => {
      const at = rest.findIndex(({ prefix }) => startsWith(prefix, node.prefix));
      return at < 0 ? undefined : rest.splice(at, 1)[0];
    };
    visit(this.#path[0] as PrefixNode, 0);
    return list;
  }

  /** Completes the longest prefix of the last key, and returns the next shorter one. */
  #close(): PrefixNode {
    const closed = this.#path.pop() as PrefixNode;
    const parent = this.#path.at(-1) as PrefixNode;
    addTo(parent.sums, closed.sums);
    parent.childWeightMax = Math.max(parent.childWeightMax, weight(closed));
    // Omit this prefix if a longer one has the same keys.
    if (closed.childWeightMax < weight(closed)) this.#kept.push(closed);
    if (this.#kept.length > 2 * this.#options.top + 100) this.#prune();
    return parent;
  }

  #prune(): void {
    this.#kept = this.#kept.sort((a, b) => weight(b) - weight(a)).slice(0, Math.max(0, this.#options.top - 1));
  }
}

const newNode = (prefix: Uint8Array, columns: number): PrefixNode => ({
  prefix,
  sums: Array.from({ length: columns }, () => 0),
  childWeightMax: 0,
});

const weight = ({ sums }: PrefixNode): number => sums[0] as number;

function addTo(sums: number[], amounts: readonly number[]): void {
  for (let i = 0; i < amounts.length; i++) sums[i] = (sums[i] as number) + (amounts[i] as number);
}

function startsWith(key: Uint8Array, prefix: Uint8Array): boolean {
  for (let i = 0; i < prefix.length; i++) if (key[i] !== prefix[i]) return false;
  return true;
}

/** The flags that {@link prefixSums} reads. */
export const prefixFlags = (): readonly Flag[] => [
  flag.uint("depth", "maximum number of separators in a prefix; 0 means no limit"),
  flag.uint("top", "maximum number of prefixes; the largest are listed", { default: "20" }),
  flag.string("separator", "separator that ends a key prefix", { default: "/" }),
];

/** @throws ExitError 128 */
export function prefixSums(flags: Flags, columns: number, root?: Uint8Array): PrefixSums {
  const separator = toBytes(flags.string("separator"));
  if (separator.length === 0) throw badArgs("--separator must not be empty");
  const depth = flags.number("depth") || Number.POSITIVE_INFINITY;
  return new PrefixSums(columns, { separator, depth, top: flags.number("top"), ...(root ? { root } : {}) });
}

/** Returns a prefix or key as text, with Go's escapes for bytes that cannot be printed. */
export const keyText = (key: Uint8Array): string => quote(key).slice(1, -1);

/**
 * Formats rows such as `[["KEYS", "PREFIX"], ["12", "/a/"]]` as lines. Aligns all columns to the right, except the
 * last.
 */
export function alignColumns(rows: readonly (readonly string[])[]): string {
  const widths = (rows[0] ?? []).map((_, column) => Math.max(...rows.map((row) => (row[column] ?? "").length)));
  return rows
    .map((row) => `${row.map((cell, i) => (i === row.length - 1 ? cell : cell.padStart(widths[i] ?? 0))).join("  ")}\n`)
    .join("");
}

/** The last column of a table of prefixes: indented by level. */
export const prefixCell = ({ prefix, level }: PrefixSum): string =>
  prefix.length === 0 ? "(all keys)" : `${"  ".repeat(level)}${keyText(prefix)}`;

export const percent = (part: number, whole: number): string =>
  whole === 0 ? "-" : `${Math.round((part / whole) * 100)}%`;
