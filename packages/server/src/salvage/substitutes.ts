/**
 * Chooses an earlier value for a key whose last write has reached neither the database nor the log whole. It changes
 * only rows that are in doubt anyway, so it cannot make a result look complete.
 */
import { overlaps } from "./doubts.ts";
import type { Evidence } from "./evidence.ts";
import type { History } from "./history.ts";
import { UNSURE } from "./rows.ts";
import type { Span } from "./timeline.ts";

export interface Substitutes {
  /** The rows up to the revision of the base. */
  readonly order: readonly number[];
  /** Rows that seem to have been removed, and are used nevertheless. */
  readonly restored: readonly number[];
  /** Keys whose last row is torn, and was left out. */
  readonly tornKeys: ReadonlySet<number>;
}

interface Limits {
  readonly revision: number;
  readonly index: number;
  readonly holes: readonly Span[];
}

export function substitute(evidence: Evidence, history: History, limits: Limits): Substitutes {
  const { rows } = history;
  const { revision, holes } = limits;
  // If both files may lack the next write of a key, that was more likely a put than a deletion. Loose leaves do not
  // rule it out: one with sectors of two times seems to show that all rows between them were removed.
  const restored = history.removedByLostEntries.filter((row) =>
    overlaps(holes, { from: rows.mainOf(row), to: revision }),
  );
  let order = history.order.filter((row) => rows.mainOf(row) <= revision);
  if (restored.length > 0) {
    const missing = new Set(restored);
    for (const row of order) missing.delete(row);
    order = order.concat([...missing]).sort((a, b) => rows.compare(a, b));
  }
  const torn = tornRows(evidence, { ...history, order }, limits.index);
  if (torn.size > 0) order = order.filter((row) => !torn.has(row));
  return { order, restored, tornKeys: new Set([...torn].map((row) => rows.keyIdOf(row))) };
}

/** Returns the last rows of keys that look damaged, if the log is damaged at their time and the key has another value. */
function tornRows(
  { keys, requests, remains }: Evidence,
  { rows, order, timeline }: History,
  index: number,
): Set<number> {
  const torn = new Map<number, number[]>();
  const hasIntactRow = new Uint8Array(keys.count);
  for (const row of order) {
    const keyId = rows.keyIdOf(row);
    const [before, after] = rows.has(row, UNSURE) ? timeline.around(rows.mainOf(row)) : [];
    if (!rows.has(row, UNSURE)) hasIntactRow[keyId] = Number(rows.isPut(row));
    if (!before || remains.log.isUnbroken(before.index, after?.index ?? index)) torn.delete(keyId);
    else if (torn.has(keyId)) torn.get(keyId)?.push(row);
    else torn.set(keyId, [row]);
  }
  return new Set([...torn].flatMap(([id, list]) => (hasIntactRow[id] || requests.putKeys.has(id) ? list : [])));
}
