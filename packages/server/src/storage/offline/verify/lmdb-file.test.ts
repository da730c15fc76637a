import fs from "node:fs";
import path from "node:path";
import { afterAll, expect, test } from "vitest";
import {
  encodeTree,
  NODE_TREE,
  PAGE_BRANCH,
  PAGE_HEADER_BYTES,
  PAGE_LEAF,
  type TreeRecord,
} from "../../lmdb/format.ts";
import { LmdbFile, TreeCursor } from "../../lmdb/walk.ts";
import { durabilityProblems } from "../../testing/durability.ts";
import { listUsedPageAsFree, patchFreeRecord, patchNumbers } from "../../testing/free-list.ts";
import {
  lmdbContent,
  openInline,
  plain,
  removeFolders,
  temporaryFolder,
  writeLmdb,
} from "../../testing/small-members.ts";
import { defragBeforeStart } from "../defrag.ts";
import { findLmdbDamage } from "./lmdb-file.ts";
import { countLmdbPages } from "../../testing/count-pages.ts";

afterAll(removeFolders);

/** Commits a row of `meta`, and returns that table's root record. */
async function commit(file: string, value: string): Promise<TreeRecord> {
  const backend = await openInline(file);
  backend.write((tx) => tx.put("meta", Buffer.from("row"), Buffer.from(value)));
  await backend.close();
  using lmdb = new LmdbFile(file);
  return lmdb.tables.get("meta") as TreeRecord;
}

async function withFreePages(): Promise<string> {
  const file = path.join(temporaryFolder(), "db.lmdb");
  await writeLmdb(file);
  await commit(file, "first value");
  return file;
}

test("bytes after the count of a free record are no damage, and its pages count as lost", async () => {
  const file = await withFreePages();
  const before = countLmdbPages(file);
  expect(before.lost).toBe(0);
  patchFreeRecord(file, ({ used }) => [0, used, 2 ** 50]);
  expect(findLmdbDamage(file)).toBeUndefined();
  const after = countLmdbPages(file);
  expect(after.lost).toBeGreaterThan(0);
  expect([after.used, after.free + after.lost]).toEqual([before.used, before.free]);
});

/** Adds to a byte of a node in the first page of this kind: the first node of a branch, or the lowest of a leaf. */
function raiseInNode(
  file: string,
  { table, kind, byte, by }: { table: string; kind: number; byte: number; by: number },
) {
  using lmdb = new LmdbFile(file);
  const content = fs.readFileSync(file);
  const starts: number[] = [];
  const tree = lmdb.tables.get(table) ?? lmdb.meta.free;
  for (const rows = new TreeCursor(lmdb, tree, 0, "", (page) => starts.push(page * lmdb.pageBytes)); rows.next(););
  const page = starts.find((at) => content.readUInt16LE(at + 18) === kind)!;
  const offsetAt = kind === PAGE_BRANCH ? page + PAGE_HEADER_BYTES : page + 22;
  content[page + PAGE_HEADER_BYTES + content.readUInt16LE(offsetAt) + byte]! += by;
  fs.writeFileSync(file, content);
}

test.each([
  ["a longer record of free pages", { table: "free pages", kind: PAGE_LEAF, byte: 0, by: 8 }],
  ["a longer row in the table of marks", { table: "sums", kind: PAGE_LEAF, byte: 0, by: 2 }],
  ["a longer first key of a branch", { table: "key", kind: PAGE_BRANCH, byte: 6, by: 2 }],
  ["a row that is marked as a table", { table: "meta", kind: PAGE_LEAF, byte: 4, by: NODE_TREE }],
])("a rewrite repairs %s, which no read notices but a commit would", async (_, change) => {
  const file = await withFreePages();
  const rows = await lmdbContent(file);
  raiseInNode(file, change);
  expect(findLmdbDamage(file)).toMatchObject({ extent: "structure", isRewritable: true });
  await defragBeforeStart(file, async () => {});
  expect([findLmdbDamage(file), await lmdbContent(file)]).toEqual([undefined, rows]);
});

test("a marked row in an index that must be rebuilt anyway leaves the damage at the index", async () => {
  const file = await withFreePages();
  raiseInNode(file, { table: "live", kind: PAGE_LEAF, byte: 4, by: NODE_TREE });
  raiseInNode(file, { table: "live", kind: PAGE_LEAF, byte: 0, by: -2 });
  expect(findLmdbDamage(file)).toMatchObject({ extent: "index" });
});

test.each<[string, (file: string) => void]>([
  ["a page in use", listUsedPageAsFree],
  ["a page twice", (file) => patchFreeRecord(file, ({ free }) => [2, free, free])],
  ["a run that starts after its count", (file) => patchFreeRecord(file, ({ used }) => [1, -1, used])],
  ["a page beyond the file", (file) => patchFreeRecord(file, () => [1, 2 ** 40])],
  ["a wrong count", (file) => patchFreeRecord(file, () => [2 ** 40])],
  ["a damaged root", (file) => patchNumbers(file, ({ meta, pageBytes }) => [(meta.free.root ?? 0) * pageBytes, [0]])],
])("a durable rewrite repairs a free list with %s", async (_, harm) => {
  const file = await withFreePages();
  const rows = await lmdbContent(file);
  harm(file);
  expect(findLmdbDamage(file)).toMatchObject({ extent: "structure", isRewritable: true });
  expect(() => countLmdbPages(file)).toThrow(/page/);
  const files = plain();
  await defragBeforeStart(file, async () => {}, { files });
  expect(durabilityProblems(files.operations)).toEqual([]);
  expect(countLmdbPages(file)).toMatchObject({ free: 0, lost: 0 });
  expect(await lmdbContent(file)).toEqual(rows);
});

test("a damaged row beside a wrong free list rules out the rewrite", async () => {
  const file = await withFreePages();
  listUsedPageAsFree(file);
  patchNumbers(file, () => [fs.readFileSync(file).indexOf("first value"), [0]]);
  expect(findLmdbDamage(file)).toEqual({ extent: "structure", problem: expect.stringContaining("checksum is wrong") });
});

test("a pointer to an earlier copy of a page is not taken for a wrong free list", async () => {
  const file = await withFreePages();
  const earlier = await commit(file, "second value");
  const current = await commit(file, "third value");
  const content = fs.readFileSync(file);
  using lmdb = new LmdbFile(file);
  content.set(encodeTree(earlier), content.indexOf(encodeTree(current), (lmdb.meta.names.root ?? 0) * lmdb.pageBytes));
  fs.writeFileSync(file, content);
  const problem = `page ${earlier.root} is in use, but page ${current.root} has replaced it`;
  expect(findLmdbDamage(file)).toEqual({ extent: "structure", problem });
});
