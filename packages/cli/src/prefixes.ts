// Finds the prefixes that take up most of a key space, and formats them as a tree.
import { badArgs } from "./exit.ts";
import { flag } from "./flag.ts";
import type { Flags } from "./flags.ts";
import { toBytes } from "@etcd-ts/formats/go/bytes";
import { quote } from "@etcd-ts/formats/go/quote";
import { terminalText } from "./terminal-text.ts";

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
 * with it. Only the heaviest completed prefixes are kept, so memory does not depend on the number of prefixes. Only a
 * prefix at which keys branch or end gets a node, so a key costs time in proportion to its length, however deep it is.
 */
export class PrefixSums {
  readonly #options: PrefixOptions;
  /** The root, then the prefixes of the last key that have a node, shortest first. */
  readonly #path: PrefixNode[];
  #kept: PrefixNode[] = [];

  /** @param columns number of amounts of each key; the first is the weight by which prefixes are chosen */
  constructor(columns: number, options: PrefixOptions) {
    this.#options = options;
    this.#path = [newNode(options.root ?? new Uint8Array(0), columns)];
  }

  add(key: Uint8Array, ...amounts: readonly number[]): void {
    const { separator, depth, root } = this.#options;
    const bytes = Buffer.from(key.buffer, key.byteOffset, key.length);
    const common = commonLength(key, this.#last.prefix);
    // Lengths of the key's longest prefix, and of the longest one that it shares with the last key.
    let longest = root?.length ?? 0;
    let shared = longest;
    for (let level = 0; level < depth; level++) {
      // Ignore a separator at the start of the key.
      const at = bytes.indexOf(separator, longest || 1);
      if (at < 0) break;
      longest = at + separator.length;
      if (longest <= common) shared = longest;
    }
    this.#closeBeyond(shared);
    if (longest > shared) this.#path.push(newNode(new Uint8Array(key.subarray(0, longest)), amounts.length));
    addTo(this.#last.sums, amounts);
  }

  /** Returns the sums of all keys, then the heaviest prefixes as a tree in preorder, heavier ones first. */
  finish(): readonly PrefixSum[] {
    const root = this.#path[0] as PrefixNode;
    this.#closeBeyond(root.prefix.length);
    this.#prune();
    const children = childrenOf(root, this.#kept);
    const list: PrefixSum[] = [];
    const pending = [{ node: root, level: 0 }];
    for (let next = pending.pop(); next; next = pending.pop()) {
      const { node, level } = next;
      list.push({ prefix: node.prefix, level, sums: node.sums });
      const heaviestFirst = (children.get(node) ?? []).sort((a, b) => weight(b) - weight(a));
      for (const child of heaviestFirst.reverse()) pending.push({ node: child, level: level + 1 });
    }
    return list;
  }

  get #last(): PrefixNode {
    return this.#path.at(-1) as PrefixNode;
  }

  /** Completes the prefixes of the last key that are longer than `length`, which must be the length of one of them. */
  #closeBeyond(length: number): void {
    while (this.#last.prefix.length > length) {
      const closed = this.#path.pop() as PrefixNode;
      if (this.#last.prefix.length < length) {
        this.#path.push(newNode(new Uint8Array(closed.prefix.subarray(0, length)), closed.sums.length));
      }
      const parent = this.#last;
      addTo(parent.sums, closed.sums);
      parent.childWeightMax = Math.max(parent.childWeightMax, weight(closed));
      // Omit this prefix if a longer one has the same keys.
      if (closed.childWeightMax < weight(closed)) this.#kept.push(closed);
      if (this.#kept.length > 2 * this.#options.top + 10) this.#prune();
    }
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

export function commonLength(a: Uint8Array, b: Uint8Array): number {
  let length = 0;
  while (length < b.length && a[length] === b[length]) length++;
  return length;
}

/** Assigns each node to the longest other one that it starts with. Children are in byte order. */
function childrenOf(root: PrefixNode, nodes: readonly PrefixNode[]): Map<PrefixNode, PrefixNode[]> {
  const children = new Map<PrefixNode, PrefixNode[]>([[root, []]]);
  const ancestors: PrefixNode[] = [];
  for (const node of nodes.toSorted((a, b) => Buffer.compare(a.prefix, b.prefix))) {
    const common = commonLength(node.prefix, (ancestors.at(-1) ?? root).prefix);
    while ((ancestors.at(-1)?.prefix.length ?? 0) > common) ancestors.pop();
    children.get(ancestors.at(-1) ?? root)?.push(node);
    children.set(node, []);
    ancestors.push(node);
  }
  return children;
}

/** The flags that {@link prefixSums} reads. */
export const prefixFlags = () => [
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
 * last. Escapes the cells for a terminal.
 */
export function alignColumns(cells: readonly (readonly string[])[], pad: "padStart" | "padEnd" = "padStart"): string {
  const rows = cells.map((row) => row.map((cell) => terminalText(cell)));
  const widths = (rows[0] ?? []).map((_, column) =>
    rows.reduce((width, row) => Math.max(width, (row[column] ?? "").length), 0),
  );
  return rows
    .map((row) => `${row.map((cell, i) => (i === row.length - 1 ? cell : cell[pad](widths[i] ?? 0))).join("  ")}\n`)
    .join("");
}

/** The last column of a table of prefixes: indented by level. */
export const prefixCell = ({ prefix, level }: PrefixSum): string =>
  prefix.length === 0 ? "(all keys)" : `${"  ".repeat(level)}${keyText(prefix)}`;

export const percent = (part: number, whole: number): string =>
  whole === 0 ? "-" : `${Math.round((part / whole) * 100)}%`;
