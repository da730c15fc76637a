import { expect, it } from "vitest";
import { chooseRows } from "./choose-rows.ts";
import { findHoles } from "./holes.ts";
import { Keys } from "./keys.ts";
import { judgeRemovedKeys, type RemovalSigns } from "./removed-keys.ts";
import { FOLLOWS, LOOSE, Rows, TOMBSTONE } from "./rows.ts";
import type { Span } from "./timeline.ts";

/** `a2 b3|-a4` are two leaves: puts of `a` and `b` at revisions 2 and 3, and a deletion of `a` at revision 4. */
function rowsOf(tree: string, loose: string) {
  const rows = new Rows(new Keys(), undefined);
  const names: string[] = [];
  const add = (leaves: string, origin: number): number => {
    for (const [, before, minus, key = "", revision] of leaves.matchAll(/( ?)(-?)([a-z])(\d+)/g)) {
      const [main, bytes] = [Number(revision), Buffer.from(key)];
      const stored = { key: bytes, value: bytes, createRevision: main, modRevision: main, version: 1, lease: 0n };
      const flags = origin | (before ? FOLLOWS : 0) | (minus ? TOMBSTONE : 0);
      names[rows.add({ main, sub: 0, flags, stored, bytes: 1, source: 0 })] = `${minus}${key}${main}`;
    }
    return rows.count;
  };
  const treeCount = add(tree, 0);
  const sorted = Array.from({ length: add(loose, LOOSE) }, (_, row) => row).sort((a, b) => rows.compare(a, b));
  return { rows, treeCount, sorted, text: (list: readonly number[]) => list.map((row) => names[row]).join(" ") };
}

const spansText = (spans: readonly Span[]): string => spans.map(({ from, to }) => `${from}-${to}`).join(" ");
const choose = (found: ReturnType<typeof rowsOf>, holes: readonly number[]) =>
  chooseRows(found, { holesBefore: new Set(holes), isLonger: false, compactRevision: 9, isLogged: () => false });

it.each([
  ["no hole where a compaction explains a gap", "a2|b5", "", {}, ""],
  ["a hole in a gap after the compaction", "a2|b12", "", {}, "2-12"],
  ["an endless hole after a damaged last page", "a2 b3", "", { afterDamage: [2] }, "3-Infinity"],
  ["holes only between the leaves of a distrusted tree", "a2 b4|c7", "", { isDistrusted: true }, "4-7"],
  ["holes at both ends of a stale root", "b4 c6", "a2|d8", { isDistrusted: true }, "2-4 6-Infinity"],
])("findHoles() finds %s", (_, tree, loose, signs, expected) => {
  const { holes } = findHoles(rowsOf(tree, loose), {
    afterDamage: [],
    compactRevision: 9,
    isDistrusted: false,
    ...signs,
  });
  expect(spansText(holes)).toBe(expected);
});

it.each([
  ["leaves out loose rows where the tree is whole", "b3 c4", [], ["a2 e6", "b3 c4", ""]],
  ["fills a hole, and tells what no leaf covers", "b3 c4", [1], ["a2 b3 c4 e6", "", "5-5"]],
  ["leaves out a row that another leaf skips", "b3 c4 d5|b3 d5", [1], ["a2 b3 d5 e6", "c4", ""]],
])("chooseRows() %s", (_, loose, holes, expected) => {
  const found = rowsOf("a2|e6", loose);
  const { order, removed, uncovered } = choose(found, holes);
  expect([found.text(order), found.text(removed), spansText(uncovered)]).toEqual(expected);
});

it.each<[string, string, number[], Partial<RemovalSigns>, object]>([
  ["calls a put between two leaves an orphan", "b3", [], {}, { orphans: "b3" }],
  ["finds no orphan if its deletion is in a page", "b3 -b4", [], {}, {}],
  ["finds no orphan if its deletion is in the log", "b3", [], { isDeleted: () => true }, {}],
  ["doubts a key of the tree whose deletion is loose", "-a3", [], {}, { doubts: "revived" }],
  ["drops a loose key whose deletion was removed", "b3 -b4|b3 e6", [1], {}, {}],
  ["doubts a removed key whose next row may be lost", "b3|a2 c4", [1], {}, { order: "a2 c4 e6", doubts: "missing" }],
  ["offers a removed put if the log is damaged", "b3|a2 e6", [], { logSince: () => "damaged" }, { offered: "b3" }],
])("judgeRemovedKeys() %s", (_, loose, holes, signs, expected) => {
  const found = rowsOf("a2|e6", loose);
  const usual = { compactRevision: 9, hasHoles: holes.length > 0, isLogged: () => false, isDeleted: () => false };
  const judged = judgeRemovedKeys(found.rows, choose(found, holes), { ...usual, logSince: () => "later", ...signs });
  expect({
    order: found.text(judged.order),
    orphans: found.text(judged.orphans),
    offered: found.text(judged.removedByLostEntries),
    doubts: judged.keyDoubts.map(({ doubt }) => doubt).join(),
  }).toEqual({ order: "a2 e6", orphans: "", offered: "", doubts: "", ...expected });
});
