/** Writes a snapshot that has the keys and leases of the caller, and everything else from another snapshot. */
import { AlarmMember, AlarmType } from "@etcd-ts/client/wire";
import { asBuffer } from "../../lib/bytes.ts";
import { Lease } from "../../pb/leasepb.ts";
import { copyRows, type Row, RowCursor } from "../pages/rows.ts";
import { convert } from "../convert/convert.ts";
import { type JobOptions, jobOf } from "../convert/job.ts";
import { appendHash } from "./save.ts";
import { compactionRows } from "./compact.ts";
import { type Store, withCursors } from "../convert/store.ts";

export type StoredLease = Readonly<Lease>;

export const storedLeases = (store: Store): StoredLease[] =>
  copyRows(store.cursor("lease")).map(([, value]) => Lease.decode(value));

export interface RewriteOptions extends JobOptions {
  readonly base: Store;
  /** Rows of the `key` bucket, in order. They may come from a cursor of `base`. */
  readonly keyRows: Iterable<Row>;
  readonly leases: readonly StoredLease[];
  /** Default: those of `base`. */
  readonly alarms?: readonly { readonly memberId: bigint; readonly alarm: "NOSPACE" | "CORRUPT" }[] | undefined;
  /** The revision up to which `keyRows` are compacted; -1 if they are not. */
  readonly compactRevision: number;
  readonly path: string;
}

export class IteratorCursor extends RowCursor {
  readonly #rows: Iterator<Row>;

  constructor(rows: Iterable<Row>) {
    super();
    this.#rows = rows[Symbol.iterator]();
  }

  next(): boolean {
    const { done, value } = this.#rows.next();
    if (done) return false;
    this.keyIn = asBuffer(value[0]);
    this.keyEnd = this.keyIn.length;
    this.valueIn = asBuffer(value[1]);
    this.valueEnd = this.valueIn.length;
    return true;
  }
}

function leaseRow(lease: StoredLease): Row {
  const key = Buffer.alloc(8);
  key.writeBigInt64BE(lease.id);
  return [key, Lease.encode(lease)];
}

export async function rewriteSnapshot(options: RewriteOptions): Promise<void> {
  const { base, keyRows, leases, alarms, compactRevision, path } = options;
  const job = jobOf(options);
  const store = withCursors(base, (bucket) => (bucket === "key" ? new IteratorCursor(keyRows) : base.cursor(bucket)));
  const changes = {
    replaced: new Map([["lease", leases.map(leaseRow)]]),
    set: new Map([["meta", compactRevision < 0 ? [] : compactionRows(compactRevision)]]),
  };
  const alarmKeys = alarms?.map(({ memberId, alarm }) =>
    AlarmMember.encode({ memberId, alarm: alarm === "NOSPACE" ? AlarmType.NoSpace : AlarmType.Corrupt }),
  );
  if (alarmKeys)
    changes.replaced.set(
      "alarm",
      alarmKeys.sort(Buffer.compare).map((key): Row => [key, new Uint8Array(0)]),
    );
  const { sizeBytes } = await convert(store, { to: "bbolt", path, job, what: "replaying", changes });
  await appendHash(path, sizeBytes, job);
}
