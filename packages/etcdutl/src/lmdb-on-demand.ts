// Takes the place of the package lmdb in etcdutl's bundle; see scripts/build.mjs. Loading lmdb takes longer than most
// commands on a bbolt file, which do not need it.
import fs from "node:fs";
import type * as lmdb from "lmdb";

/** Ends the process if the native module is missing: a caller would take an exception for a damaged database. */
export function loadLmdb(): typeof lmdb {
  try {
    return require("lmdb") as typeof lmdb;
  } catch (error) {
    // Replace lmdb's long error with one line.
    if (!(error as Error).message.startsWith("No native build was found")) throw error;
    fs.writeSync(
      2,
      `Error: lmdb has no native module for ${process.platform}-${process.arch} in node_modules: install again on this ` +
        "machine, without --omit=optional\n",
    );
    return process.exit(1);
  }
}

export const open = (options: lmdb.RootDatabaseOptionsWithPath): lmdb.RootDatabase => loadLmdb().open(options);
