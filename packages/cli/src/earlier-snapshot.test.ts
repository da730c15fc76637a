import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterEach, beforeEach, expect, it, vi } from "vitest";
import { keepEarlier, SnapshotFolder } from "./earlier-snapshot.ts";
import { parseLineage } from "./lineage.ts";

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

const read = async (name: string) =>
  parseLineage(fs.readFileSync(name, "utf8")) ?? Promise.reject(new Error("damaged"));
const contents = () =>
  fs
    .readdirSync(folder)
    .sort()
    .map((name) => fs.readFileSync(path.join(folder, name), "utf8"));

/** A snapshot is the text `REVISION,INDEX,MEMBER...` here. Returns the warning. */
async function save(text: string, latest?: string) {
  vi.setSystemTime(Date.now() + 24 * 3_600_000);
  const lines: unknown[] = [];
  const err = { isTerminal: false, write: (line: unknown) => void lines.push(line) };
  const successor = { err, exitCode: 5, lineage: () => parseLineage(text), latest: async () => parseLineage(latest) };
  const tidy = await keepEarlier(new SnapshotFolder(read), file, successor);
  fs.writeFileSync(`${file}.part`, text);
  fs.renameSync(`${file}.part`, file);
  await tidy();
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

it("a save that a later one has overtaken leaves one file, because its cluster has not gone back", async () => {
  await save("505,605,a");
  expect([await save("500,600,a", "510,610,a"), contents()]).toEqual(["", ["500,600,a"]]);
});

it.each([
  ["a second wipe", ["2,5,a"]],
  ["a second wipe that has passed it too", ["800,900,a"]],
  ["a restore", ["1000500,9,b"]],
  ["turns with another cluster", ["5,9,b", "901,1000,a", "6,10,b", "902,1001,a"]],
])("a kept snapshot stays after a rebuilt cluster has passed its revision, through %s", async (_, later) => {
  for (const text of ["500,600,a", "6,9,a", "900,999,a", ...later]) await save(text);
  expect(contents()).toContain("500,600,a");
});

it("a kept snapshot stays if its cluster is restored, and then rebuilt with its first settings", async () => {
  for (const text of ["500,600,a", "1000500,9,b", "900,999,a"]) await save(text);
  expect(contents()).toEqual(["900,999,a", "500,600,a", "1000500,9,b"]);
});

it.each([
  ["was wiped before", ["11,20,a", "4,9,a"]],
  ["has followed another, and was wiped", ["5,9,c", "11,20,a", "4,9,a"]],
  ["was restored and rebuilt before", ["11,20,a", "1000011,9,c"]],
])("a kept snapshot stays if its cluster %s, and is then restored and rebuilt", async (_, before) => {
  for (const text of [...before, "24,40,a", "1000024,9,b", "41,60,a"]) await save(text);
  expect(contents()).toContain("24,40,a");
});

it("a name that several clusters use in turn keeps the first and the latest snapshot of each", async () => {
  for (let day = 0; day < 5; day++) {
    for (const member of ["a", "b", "c"]) await save(`${10 + day},${20 + day},${member}`);
  }
  expect(contents()).toEqual(["14,24,c", "10,20,a", "10,20,b", "10,20,c", "14,24,a", "14,24,b"]);
});

it("a save names the kept snapshot that it removes", async () => {
  for (const text of ["10,20,a", "10,20,b", "11,21,a"]) expect(await save(text)).not.toContain("Removed");
  await save("11,21,b");
  const last = path.join(folder, fs.readdirSync(folder).sort().at(-1)!);
  expect(await save("12,22,a")).toContain(`Removed ${last},`);
  expect(fs.existsSync(last)).toBe(false);
});

it("a file that the user has named like a kept one is never removed", async () => {
  fs.writeFileSync(`${file}.replaced-by-hand`, "2,3,a");
  for (const text of ["500,600,a", "6,9,a"]) await save(text);
  expect(contents()).toEqual(["6,9,a", "500,600,a", "2,3,a"]);
});

it("the earlier snapshot is renamed where links do not work, and stays in place if that fails too", async () => {
  using _link = vi.spyOn(fs.promises, "link").mockRejectedValue(new Error("no links"));
  for (const text of ["500,600,a", "6,9,a"]) await save(text);
  expect(contents()).toEqual(["6,9,a", "500,600,a"]);

  using _rename = vi.spyOn(fs.promises, "rename").mockRejectedValue(new Error("no renames"));
  await expect(save("2,5,a")).rejects.toThrow("must be kept");
  expect(contents()).toEqual(["6,9,a", "500,600,a"]);
});
