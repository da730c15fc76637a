// Takes the place of the package lmdb in etcdutl's bundle; see scripts/build.mjs. Loading lmdb takes longer than most
// commands on a bbolt file, which do not need it.
import fs from "node:fs";
import { lmdbErrorText } from "@etcd-ts/formats/go/lmdb-error";
import type * as lmdb from "lmdb";

/** Ends the process if the native module does not load: a caller would take an exception for a damaged database. */
export function loadLmdb(): typeof lmdb {
  try {
    return require("lmdb") as typeof lmdb;
  } catch (error) {
    const text = lmdbErrorText(error as Error);
    if (text === undefined) throw error;
    fs.writeSync(2, `Error: ${text}\n`);
    return process.exit(1);
  }
}

export const open = (options: lmdb.RootDatabaseOptionsWithPath): lmdb.RootDatabase => loadLmdb().open(options);
