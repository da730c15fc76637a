// A start refuses a file that the checker calls damaged, so the checker must accept all that LMDB writes.
import path from "node:path";
import { open } from "lmdb";
import { afterAll, expect, test } from "vitest";
import { utf8Bytes } from "../../lib/bytes.ts";
import { SeededRandom } from "../../lib/testing/seeded-random.ts";
import { verifyBackendFile } from "../backend/verify.ts";
import { findLmdbDamage } from "../index.ts";
import { openInline, removeFolders, temporaryFolder } from "../testing/small-members.ts";
import { LmdbFile } from "./walk.ts";

afterAll(removeFolders);

/** More than 256, so that the numbers of transactions need a second byte. */
const COMMITS = 280;

test("no commit leaves damage", { tags: ["slow"] }, async () => {
  const random = new SeededRandom(1);
  const file = path.join(temporaryFolder(), "db.lmdb");
  const backend = await openInline(file);
  let reader: { close(): void } | undefined;
  for (let commit = 0; commit < COMMITS; commit++) {
    const rows = random.below(10) === 0 ? 100 : 5;
    const deletes = random.below(3) === 0;
    backend.write((tx) => {
      for (let i = 0; i < rows; i++) {
        const key = utf8Bytes(`k${random.below(100)}`);
        if (deletes) tx.delete("key", key);
        else tx.put("key", key, new Uint8Array(random.below(2) === 0 ? random.below(20_000) : 40));
      }
    });
    await backend.flush();
    // An open reader keeps pages from being reused, so that the lists of free pages grow.
    if (commit % 40 === 10) reader = await backend.openSnapshot();
    if (commit % 40 === 30) reader?.close();
    expect(findLmdbDamage(file), `commit ${commit}`).toBeUndefined();
    verifyBackendFile(file);
  }
  reader?.close();
  await backend.close();
});

test.each([10, 5_000])("a long value that shrinks to %i bytes within its transaction is read", async (bytes) => {
  const file = path.join(temporaryFolder(), "db.lmdb");
  const root = open({ path: file, noSubdir: true, overlappingSync: false });
  const table = root.openDB({ name: "any", encoding: "binary", keyEncoding: "binary" });
  root.transactionSync(() => {
    for (const length of [20_000, bytes]) table.putSync(utf8Bytes("k"), Buffer.alloc(length, 7));
  });
  await root.close();
  using lmdb = new LmdbFile(file);
  const rows = lmdb.rawCursor("any");
  expect(rows.next() && rows.value).toEqual(Buffer.alloc(bytes, 7));
});
