import fs from "node:fs";
import path from "node:path";
import { open } from "lmdb";
import { afterAll, describe, expect, it } from "vitest";
import { defragDataDir, migrateEngine, saveSnapshot, verifyDataDir } from "../index.ts";
import { logger, openInline, removeFolders, temporaryFolder, writeMember } from "../testing/small-members.ts";

afterAll(removeFolders);

async function memberWithRow(name: string, key: Uint8Array, value: Uint8Array) {
  const dataDir = await writeMember(temporaryFolder(), "lmdb");
  const file = path.join(dataDir, "member", "snap", "db.lmdb");
  const root = open({ path: file, noSubdir: true, maxDbs: 32 });
  root.openDB({ name, encoding: "binary", keyEncoding: "binary" }).putSync(key, value);
  await root.close();
  return { dataDir, file };
}

describe.each([
  ["a higher format version", "past", "it has format 4, and this release reads up to 3"],
  ["an unknown table", "later", 'it has the table "later", which this release does not know'],
])("a database with %s", (_what, table, evidence) => {
  it("is refused and left as it is by the server and by every tool", async () => {
    const { dataDir, file } = await memberWithRow(table, Buffer.of(0), Buffer.of(4));
    fs.writeFileSync(`${file}.tmp.1`, "a file of the later release");
    const before = fs.readFileSync(file);
    const message = `${file} was written by a later release of etcd-ts: ${evidence}`;
    await expect(openInline(file)).rejects.toThrow(message);
    expect(fs.existsSync(`${file}.tmp.1`)).toBe(true);
    const options = { dataDir, walDir: "", logger };
    await expect(verifyDataDir(options)).rejects.toThrow(message);
    await expect(defragDataDir(options)).rejects.toThrow(message);
    await expect(migrateEngine({ ...options, to: "bbolt" })).rejects.toThrow(message);
    await expect(saveSnapshot({ ...options, snapshotPath: `${dataDir}.db` })).rejects.toThrow(message);
    expect(fs.readFileSync(file).equals(before)).toBe(true);
  });
});
