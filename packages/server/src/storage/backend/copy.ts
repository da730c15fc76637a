/** Copies all rows into a new file: the only way to release free pages of an LMDB file (LMDB's copy keeps them). */
import { DamageError } from "../../lib/damage.ts";
import { failpoint } from "../../lib/failpoint.ts";
import { describeRow } from "../schema/describe-row.ts";
import type { Environment, Store } from "./environment.ts";
import { hasRightSum, isBucket, withSum } from "./sums.ts";
import { TABLES } from "./types.ts";

/** Limits per transaction, so that transactions do not grow with the database. */
const BATCH_ROWS_MAX = 50_000;
const BATCH_BYTES_MAX = 32 * 1024 * 1024;

/** Copies a consistent state of `source` to the empty `target`. Synchronous. Throws DamageError. */
export function copyRows(source: Environment, target: Environment): void {
  const transaction = source.root.useReadTransaction();
  try {
    failpoint("defragdbFail");
    for (const [table, name] of TABLES.entries()) {
      const from = source.stores[table] as Store;
      const to = target.stores[table] as Store;
      const addsSums = to.sumBytes > 0 && from.sumBytes === 0;
      const rows = from.getRange({ transaction })[Symbol.iterator]();
      for (let more = true; more;) {
        target.transact((tally) => {
          let bytes = 0;
          for (let count = 0; count < BATCH_ROWS_MAX && bytes < BATCH_BYTES_MAX; count++) {
            const next = rows.next();
            more = !next.done;
            if (next.done) break;
            const { key, value } = next.value;
            if (from.sumBytes > 0 && !hasRightSum(key, value)) {
              throw new DamageError(`${describeRow(name, key, value)} is damaged: its checksum is wrong`);
            }
            to.putSync(key, addsSums ? withSum(key, value) : value, APPEND);
            bytes += key.length + value.length;
            if (isBucket(name)) tally.add(key.length, value.length - from.sumBytes);
          }
        });
      }
    }
    // The leaves are as full as they can be, so their size replaces the estimate.
    const { bucketLeafBytes, leafBytes } = target.sizes();
    target.transact((tally) => {
      tally.leafBytes = bucketLeafBytes - leafBytes;
    });
  } finally {
    transaction.done();
  }
}

/** The table is empty and rows arrive in order, so LMDB fills pages completely and never splits them. */
const APPEND = { append: true };
