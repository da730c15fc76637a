import fs from "node:fs";
import { afterEach, expect, it, vi } from "vitest";
import { BoltFile } from "../bolt/reader.ts";
import { encodeMetaPage } from "../bolt/format.ts";
import { openStore } from "../convert/store.ts";
import { ListCursor, type Row } from "../pages/rows.ts";
import { encodeKeyValue } from "../schema/key-value.ts";
import { revisionKey } from "../schema/revision.ts";
import { plain, removeFolders, temporaryFolder, writeSnapshotFile } from "../testing/small-members.ts";
import { keysOfFile } from "./count-keys.ts";
import { rewriteSnapshot } from "./rewrite.ts";

afterEach(() => {
  removeFolders();
  vi.restoreAllMocks();
});

const KEYS = 30;

function rowOf(main: number): Row {
  const fields = { createRevision: main, modRevision: main, version: 1, lease: 0n };
  return [
    revisionKey(main, 0),
    encodeKeyValue({ ...fields, key: Buffer.from(`k${main}`), value: Buffer.alloc(100_000) }),
  ];
}

/** Returns a database in which a commit overtakes each of the chosen reads of the keys, so that this misses rows. */
async function overtaken(isOvertaken: (read: number) => boolean): Promise<string> {
  const file = `${temporaryFolder()}/db`;
  await writeSnapshotFile(`${file}.base`);
  using base = openStore(`${file}.base`, "bbolt");
  const keyRows = Array.from({ length: KEYS }, (_, i) => rowOf(i + 2));
  await rewriteSnapshot({ base, keyRows, leases: [], compactRevision: 2, path: file, files: plain() });

  const { cursor } = BoltFile.prototype;
  let reads = 0;
  vi.spyOn(BoltFile.prototype, "cursor").mockImplementation(function (this: BoltFile, bucket, options) {
    if (bucket !== "key" || !isOvertaken(reads++)) return cursor.call(this, bucket, options);
    const transactionId = this.meta.transactionId + 1n;
    const page = Number(transactionId % 2n);
    const descriptor = fs.openSync(file, "r+");
    const meta = encodeMetaPage(page, { ...this.meta, transactionId });
    fs.writeSync(descriptor, meta, 0, meta.length, page * meta.length);
    fs.closeSync(descriptor);
    return new ListCursor(keyRows.slice(0, 1));
  });
  return file;
}

it("keysOfFile() repeats the reads that a commit has overtaken", async () => {
  expect(keysOfFile(await overtaken((read) => read % 2 === 0))).toEqual({ revision: KEYS + 1, currentKeys: KEYS });
});

it("keysOfFile() has no result if commits overtake every read", async () => {
  expect(keysOfFile(await overtaken(() => true))).toBeUndefined();
});
