import fs from "node:fs";
import path from "node:path";
import { afterAll, expect, test } from "vitest";
import { SeededRandom } from "../../lib/testing/seeded-random.ts";
import { verifyBackendFile } from "../backend/verify.ts";
import { BUCKETS, findLmdbDamage } from "../index.ts";
import { copyRows } from "../pages/rows.ts";
import { openInline, removeFolders, temporaryFolder, writeMember } from "../testing/small-members.ts";
import { LmdbFile } from "./walk.ts";

afterAll(removeFolders);

function rowsOf(file: string): string {
  using lmdb = new LmdbFile(file);
  return BUCKETS.map((table) => Buffer.concat(copyRows(lmdb.cursor(table)).flat()).toString("hex")).join();
}

test("a changed byte in the list of tables is damage or has no effect, and never looks like a later format", async () => {
  const file = path.join(await writeMember(temporaryFolder(), "lmdb"), "member", "snap", "db.lmdb");
  await (await openInline(file)).close();
  const [content, rows] = [fs.readFileSync(file), rowsOf(file)];
  const name = content.lastIndexOf("sums\0");
  const random = new SeededRandom(1);
  for (let at = name - 8; at < name + 120; at++) {
    const changed = Buffer.from(content);
    changed[at] = changed[at]! ^ (1 << random.below(3));
    fs.writeFileSync(file, changed);
    if (findLmdbDamage(file)) continue;
    verifyBackendFile(file);
    expect(rowsOf(file)).toBe(rows);
  }
}, 60_000);

test("a file that another program has written with LMDB's default settings is not damaged", async () => {
  const file = path.join(await writeMember(temporaryFolder(), "lmdb"), "member", "snap", "db.lmdb");
  const content = fs.readFileSync(file);
  const flagsAt = 52;
  content.writeUInt16LE(content.readUInt16LE(flagsAt) | 0x1000, flagsAt);
  fs.writeFileSync(file, content);
  expect(findLmdbDamage(file)).toBeUndefined();
});
