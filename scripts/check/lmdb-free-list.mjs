// Reproduces a defect of the npm package lmdb, and needs nothing else: `node scripts/check/lmdb-free-list.mjs`.
// lmdb 3.5.9 ends with an assertion in mdb_freelist_save(). A release without the defect prints "passed".
//
// When a search for pages runs past the oldest record, mdb_page_alloc() sets me_freelist_start to 1. That gives all
// records new keys, but the commit writes only those whose content has changed.
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { open } from "lmdb";

const ROWS = 800;

/** @param {string} file */
async function reproduce(file) {
  const options = {
    path: file,
    encoding: "binary",
    overlappingSync: false,
    noSync: true,
    pageSize: 4096,
    mapSize: 2 ** 30,
  };
  let db = open(options);
  /** @type {(step: number, bytes: number) => void} */
  const putEvery = (step, bytes) =>
    db.transactionSync(() => {
      for (let row = 0; row < ROWS; row += step) db.putSync(row, Buffer.alloc(bytes));
    });
  putEvery(1, 5000);
  // These pages lie apart, so their list needs two pages itself.
  putEvery(2, 5000);
  const earlier = db.useReadTransaction();
  putEvery(30, 5000);
  putEvery(100, 5000);
  earlier.done();
  await db.close();
  db = open(options);
  const reader = db.useReadTransaction();
  // The first commit loads the oldest record. The second finds no run of pages in it, and no newer record to load.
  putEvery(14, 5000);
  putEvery(ROWS, 500_000);
  reader.done();
  await db.close();
}

if (process.env.LMDB_FREE_LIST_FILE) await reproduce(process.env.LMDB_FREE_LIST_FILE);
else {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "lmdb-free-list-"));
  const env = { ...process.env, LMDB_FREE_LIST_FILE: path.join(folder, "db.lmdb") };
  const { status, signal } = spawnSync(process.execPath, [import.meta.filename], {
    cwd: folder,
    env,
    stdio: "inherit",
  });
  fs.rmSync(folder, { recursive: true });
  console.log(status === 0 ? "passed" : `failed with ${signal ?? `exit code ${status}`}`);
  process.exitCode = status === 0 ? 0 : 1;
}
