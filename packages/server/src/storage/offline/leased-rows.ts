/** Notes the rows that have a short lease, during a pass that reads all rows for another purpose. */
import type { KeyValue } from "@etcd-ts/client/wire";
import { MalformedError } from "../../pb/malformed.ts";
import type { Store } from "../convert/store.ts";
import type { RowCursor } from "../pages/rows.ts";
import { readKeyValue } from "../schema/key-value.ts";
import { mainOfRow, revisionKey, subOfRow } from "../schema/revision.ts";
import type { CurrentRows } from "./current-rows.ts";
import { storedLeases } from "./rewrite.ts";

/** Returns none if the leases are damaged, which is for the restore to report. */
function shortLeasesOf(store: Store, ttlSecondsMax: number): Set<bigint> {
  try {
    return new Set(storedLeases(store).flatMap(({ id, ttl }) => (ttl <= ttlSecondsMax ? id : [])));
  } catch {
    return new Set();
  }
}

/** Keeps no file open. */
export class LeasedRows {
  readonly #leases: ReadonlySet<bigint>;
  readonly #rows: Readonly<Record<"position" | "main" | "sub", number>>[] = [];

  constructor(store: Store, ttlSecondsMax: number) {
    this.#leases = shortLeasesOf(store, ttlSecondsMax);
  }

  add(row: RowCursor, position: number): void {
    if (this.#leases.size === 0) return;
    try {
      const { lease } = readKeyValue(row.value);
      if (this.#leases.has(lease)) this.#rows.push({ position, main: mainOfRow(row), sub: subOfRow(row) });
    } catch (error) {
      // --skip-hash-check restores damaged rows too.
      if (!(error instanceof MalformedError)) throw error;
    }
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
