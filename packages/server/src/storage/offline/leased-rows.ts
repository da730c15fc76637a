/** Notes the rows that have a short lease, during a pass that reads all rows for another purpose. */
import type { KeyValue } from "@etcd-ts/client/wire";
import { Lease } from "../../pb/leasepb.ts";
import { MalformedError } from "../../pb/malformed.ts";
import { type Store, withCursors } from "../convert/store.ts";
import { FilterCursor, type RowCursor } from "../pages/rows.ts";
import { readKeyValue } from "../schema/key-value.ts";
import { mainOfRow, revisionKey, subOfRow } from "../schema/revision.ts";
import type { CurrentRows } from "./current-rows.ts";
import { storedLeases } from "./rewrite.ts";
import { SHORT_LEASE_SECONDS_MAX } from "@etcd-ts/formats/host";

/** Returns none if the leases are damaged, which is for the restore to report. */
export function shortLeasesOf(store: Store): Set<bigint> {
  try {
    return new Set(storedLeases(store).flatMap(({ id, ttl }) => (ttl <= SHORT_LEASE_SECONDS_MAX ? id : [])));
  } catch {
    return new Set();
  }
}

/** Keeps no file open. */
export class LeasedRows {
  readonly #leases: ReadonlySet<bigint>;
  readonly #rows: Readonly<Record<"position" | "main" | "sub", number>>[] = [];

  constructor(store: Store) {
    this.#leases = shortLeasesOf(store);
  }

  add(row: RowCursor, position: number): void {
    if (this.#leases.size === 0) return;
    row.readWhole();
    try {
      const { lease } = readKeyValue(row.value);
      if (this.#leases.has(lease)) this.#rows.push({ position, main: mainOfRow(row), sub: subOfRow(row) });
    } catch (error) {
      // A damaged row is for the restore to report.
      if (!(error instanceof MalformedError)) throw error;
    }
  }

  /** The positions of the rows in the `key` bucket, whether they are current or not. */
  get positions(): Set<number> {
    return new Set(this.#rows.map(({ position }) => position));
  }

  /** Returns a view of `store` without the short leases. Their keys are for the caller to leave out. */
  withoutLeases(store: Store): Store {
    if (this.#leases.size === 0) return store;
    const isKept = (row: RowCursor): boolean => !this.#leases.has(Lease.decode(row.value).id);
    return withCursors(store, (bucket) =>
      bucket === "lease" ? new FilterCursor(store.cursor(bucket), isKept) : store.cursor(bucket),
    );
  }

  /** Looks up those of the rows that are current. The bytes of each are valid until the next one is read. */
  *current(store: Store, currentRows: CurrentRows): Generator<KeyValue> {
    const isCurrent = currentRows.positionTest(store);
    for (const { position, main, sub } of this.#rows) {
      const stored = isCurrent(position) ? store.get("key", revisionKey(main, sub)) : undefined;
      if (stored) yield readKeyValue(stored);
    }
  }
}
