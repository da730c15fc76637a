import { expect, it } from "vitest";
import { encodeCounter, revisionKey } from "../index.ts";
import { metaKeys } from "../schema/meta.ts";
import { appliedOf } from "./tree-facts.ts";
import type { DatabaseRemains, Tree } from "./types.ts";
import { flawOf } from "./whole-tree.ts";

const rowAt = (main: number) => ({ main, sub: 0 });

function root(index: number, revisions: number[], compacted = 10): Tree {
  const meta = [
    [metaKeys.consistentIndex, encodeCounter(index)],
    [metaKeys.finishedCompactRevision, revisionKey(compacted, 0)],
  ] as const;
  return {
    origin: "newest",
    tables: new Map([["meta", meta]]),
    damagedTables: new Map(),
    walk: () => expect.unreachable("a comparison reads no whole tree"),
    rowNear: ({ main }) => rowAt(revisions.find((each) => each >= main) ?? revisions.at(-1)!),
  };
}

interface Files {
  readonly orphans?: number[];
  readonly older?: Tree;
  readonly free?: Tree[];
  readonly lastIndex?: number;
  readonly hasRightEnd?: boolean;
  readonly hasLaterRows?: boolean;
}

const older = root(19, [7, 11]);
const next = root(21, [7, 11, 12, 13]);
const damaged: Tree = { ...older, rowNear: () => undefined };

it.each<[string, string, Files]>([
  ["whole", "its only orphan lies between its rows", { orphans: [8] }],
  ["whole", "the WAL leads to its last row", { lastIndex: 20, hasRightEnd: true }],
  ["whole", "it has its WAL and its previous commit", { lastIndex: 20, older }],
  ["whole", "it has its WAL and an unfinished commit", { lastIndex: 21, free: [next] }],
  ["whole", "the orphan is in a root from before the compaction", { lastIndex: 20, older, free: [root(9, [3, 7], 2)] }],
  ["whole", "the orphan is in a root of the old cluster", { lastIndex: 20, older, free: [root(900, [3])] }],
  ["whole", "it only has its previous commit", { older }],
  [
    "whole",
    "a compaction has removed the first row of its previous commit",
    { older: root(19, [3, 7, 11], 2), orphans: [2] },
  ],
  ["whole", "it has its WAL, and its next commit has changed no key", { lastIndex: 21, free: [root(21, [7, 11, 12])] }],
  ["whole", "it has its WAL, and an earlier root fits", { lastIndex: 20, free: [root(18, [7, 11])] }],
  ["undecided", "its previous commit fits, but it was written to later", { older, hasLaterRows: true }],
  ["undecided", "only an unfinished commit fits", { free: [next] }],
  ["undecided", "it only has its WAL", { lastIndex: 20 }],
  ["undecided", "a distant root merely has the same page", { lastIndex: 20, free: [root(15, [7, 11, 12])] }],
  ["partial", "an orphan lies after its rows", { orphans: [14] }],
  ["partial", "only some orphans lie between its rows", { orphans: [3, 8] }],
  ["partial", "its previous commit is damaged", { older: damaged }],
  ["partial", "the WAL leads to another end", { lastIndex: 20, older, hasRightEnd: false }],
  ["partial", "another root has the orphan", { lastIndex: 20, hasRightEnd: true, free: [root(19, [3, 7, 11])] }],
  ["partial", "its previous commit ends later", { older: root(19, [7, 11, 12, 13]) }],
  ["partial", "its previous commit ends too early", { older: root(19, [7]) }],
  ["partial", "its previous commit begins elsewhere", { older: root(19, [5, 7, 11]) }],
])("flawOf() calls a tree %s if %s", (expected, _, { orphans = [3], older, free = [], lastIndex, ...facts }) => {
  const tree = root(20, [7, 11, 12]);
  const trees: readonly Tree[] = older ? [tree, older] : [tree];
  const roots = [...trees, ...free].sort((a, b) => appliedOf(b).index - appliedOf(a).index);
  const searchTrees = (indexMax: number) => roots.filter((each) => appliedOf(each).index <= indexMax);
  const database = { trees, searchTrees } as DatabaseRemains;

  const flaw = flawOf({
    database,
    tree,
    ends: [rowAt(7), rowAt(12)],
    orphans: orphans.map(rowAt),
    lastIndex,
    hasLaterRows: false,
    ...facts,
  });
  expect(flaw ? (flaw.isShown ? "partial" : "undecided") : "whole").toBe(expected);
});

it.each([
  ["undecided", "fits, as after etcd's restore, which leaves the higher index to the older one", [7, 12]],
  ["partial", "does not fit", [5, 12]],
])("flawOf() calls the older tree %s if the newest one %s", (expected, _, revisions) => {
  const tree: Tree = { ...root(900, [7, 12]), origin: "older" };
  const trees: readonly Tree[] = [root(1, revisions), tree];
  const database = { trees, searchTrees: (_: number) => trees.toReversed() } as DatabaseRemains;
  const flaw = flawOf({
    database,
    tree,
    ends: [rowAt(7), rowAt(12)],
    orphans: [rowAt(3)],
    hasLaterRows: false,
    lastIndex: undefined,
  });
  expect(flaw).toMatchObject({ isShown: expected === "partial" });
});
