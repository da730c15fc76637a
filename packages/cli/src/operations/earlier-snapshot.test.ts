import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterEach, beforeEach, expect, it, vi } from "vitest";
import { keepEarlier, SnapshotFolder } from "./earlier-snapshot.ts";
import { gzipHeaderOf, parseLineage } from "./lineage.ts";

let folder: string;
let file: string;
beforeEach(() => {
  folder = fs.mkdtempSync(path.join(os.tmpdir(), "earlier-"));
  file = path.join(folder, "s.db");
});
afterEach(() => {
  vi.useRealTimers();
  fs.rmSync(folder, { recursive: true });
});

/** The removed members follow a space. */
async function read(name: string) {
  const [text, ...removedIds] = fs.readFileSync(name, "utf8").split(" ");
  const lineage = parseLineage(text);
  if (!lineage) throw new Error("damaged");
  return { ...lineage, removedIds };
}
const contents = () =>
  fs
    .readdirSync(folder)
    .sort()
    .map((name) => fs.readFileSync(path.join(folder, name), "utf8"));

/** A snapshot is the text `REVISION,INDEX,MEMBER...` here. Returns the warning. */
async function save(text: string, latest?: string, removedIds: string[] = []) {
  vi.setSystemTime(Date.now() + 24 * 3_600_000);
  const lines: unknown[] = [];
  const err = { isTerminal: false, write: (line: unknown) => void lines.push(line) };
  const successor = { err, exitCode: 5, lineage: () => parseLineage(text), latest: async () => parseLineage(latest) };
  await keepEarlier(new SnapshotFolder(read), file, { ...successor, removedIds: async () => removedIds });
  fs.writeFileSync(`${file}.part`, text);
  fs.renameSync(`${file}.part`, file);
  return lines.join("");
}

it.each([
  ["a later state", "500,600,a,b", "501,601,a,b"],
  ["the same state", "500,600,a", "500,599,a"],
  ["a cluster that has replaced a member", "500,600,a,b", "700,900,b,c"],
  ["anything after an empty snapshot", "1,4,a", "1,3,b"],
  ["anything after an empty file", "", "1,3,b"],
])("the earlier snapshot is replaced in silence by %s", async (_, earlier, later) => {
  fs.writeFileSync(file, earlier);
  expect([await save(later), contents()]).toEqual(["", [later]]);
});

it.each([
  ["a wiped member", "500,600,a", "6,9,a", "it has revision 500, and the new one has only 6"],
  ["a member that is one revision behind", "500,600,a", "499,599,a", "it has revision 500"],
  ["another cluster with a higher revision", "500,600,a", "900,999,b", "it shares no member"],
  ["a restore with a revision bump", "500,600,a", "1000500,9,a", "as after a restore"],
  ["a member that does not tell", "500,600,a", "silent", "has not told its revision"],
  ["a snapshot over a damaged one", "damaged", "500,600,a", "it cannot be read"],
])("the earlier snapshot is kept beside that of %s", async (_, earlier, later, reason) => {
  fs.writeFileSync(file, earlier);
  expect(await save(later)).toContain(reason);
  expect(contents()).toEqual([later, earlier]);
});

it("an earlier file is kept if the file system fails to say whether it exists", async () => {
  fs.writeFileSync(file, "500,600,a");
  using _lstat = vi.spyOn(fs.promises, "lstat").mockRejectedValue(Object.assign(new Error(), { code: "ESTALE" }));
  expect(await save("1,3,a")).toContain("it cannot be read");
  expect(contents()).toEqual(["1,3,a", "500,600,a"]);
});

it("a save that a later one has overtaken leaves one file, because its cluster has not gone back", async () => {
  await save("505,605,a");
  expect([await save("500,600,a", "510,610,a"), contents()]).toEqual(["", ["500,600,a"]]);
});

it.each([
  ["700,900,c", ["a"], 1],
  ["700,900,c", ["b"], 2],
  ["6,9,c", ["a"], 2],
  ["700,9,c", ["a"], 2],
])("a snapshot %s whose cluster has removed %j leaves %d files", async (later, removed, count) => {
  fs.writeFileSync(file, "500,600,a");
  await save(later, undefined, removed);
  expect(contents()).toEqual([later, "500,600,a"].slice(0, count));
});

it.each([
  ["has a member that the new cluster never had", "500,600,a,b,d"],
  ["has removed a member of the new cluster", "500,600,a,b c"],
])("a cluster that was split off by force keeps an earlier snapshot that %s", async (_, earlier) => {
  fs.writeFileSync(file, earlier);
  expect(await save("700,900,c", undefined, ["a", "b"])).toContain("it shares no member");
  expect(contents()).toEqual(["700,900,c", earlier]);
});

it.each([
  ["b", 1],
  ["c", 2],
])("a gzip header does not hide that the earlier cluster has removed %s", async (removed, count) => {
  const earlier = { revision: 500, index: 600, memberIds: ["a"] };
  fs.writeFileSync(file, gzipHeaderOf(earlier));
  const place = new SnapshotFolder(async () => ({ ...earlier, removedIds: [removed] }));
  const lineage = () => ({ revision: 700, index: 900, memberIds: ["c"], removedIds: ["a", "b"] });
  await keepEarlier(place, file, { err: { isTerminal: false, write() {} }, exitCode: 5, lineage });
  expect(fs.readdirSync(folder)).toHaveLength(count);
});

it("no later save removes a kept snapshot, even if two clusters take turns at the name", async () => {
  const texts = ["10,20,a", "10,20,b", "11,21,a", "11,21,b", "12,22,a", "12,22,b"];
  for (const text of texts) await save(text);
  expect(contents().toSorted()).toEqual(texts.toSorted());
});

it("the earlier snapshot is renamed where links do not work, and stays in place if that fails too", async () => {
  using _link = vi.spyOn(fs.promises, "link").mockRejectedValue(new Error("no links"));
  for (const text of ["500,600,a", "6,9,a"]) await save(text);
  expect(contents()).toEqual(["6,9,a", "500,600,a"]);

  using _rename = vi.spyOn(fs.promises, "rename").mockRejectedValue(new Error("no renames"));
  await expect(save("2,5,a")).rejects.toThrow("must be kept");
  expect(contents()).toEqual(["6,9,a", "500,600,a"]);
});
