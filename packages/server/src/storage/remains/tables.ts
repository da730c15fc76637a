/** Collects the small buckets of a damaged tree. */
import { BUCKETS } from "../backend/types.ts";
import { quotedName } from "../bolt/pages.ts";
import { checkRow, RowFacts } from "../schema/check-row.ts";
import type { Row } from "../pages/rows.ts";
import { nameOfRow } from "../schema/names.ts";
import type { RowSink, Tree } from "./types.ts";

export interface Tables extends Pick<Tree, "tables" | "damagedTables"> {
  readonly consistentIndex: number;
}

/** @param walk reads one bucket into a sink */
export function readTables(names: Iterable<string>, walk: (name: string, sink: RowSink) => Iterable<void>): Tables {
  const tables = new Map<string, Row[]>();
  const damagedTables = new Map<string, string>();
  const facts = new RowFacts();
  for (const name of names) {
    if (name === "key") continue;
    if (!(BUCKETS as readonly string[]).includes(name)) {
      damagedTables.set(quotedName(name), `etcd has no bucket ${quotedName(name)}`);
      continue;
    }
    const rows: Row[] = [];
    const damage = (problem: string): void => void damagedTables.set(name, damagedTables.get(name) ?? problem);
    const row: RowSink["row"] = ({ key, value }) => {
      const isNamed = name === "authUsers" || name === "authRoles";
      let fullKey: Buffer;
      try {
        fullKey = Buffer.from(isNamed ? nameOfRow(name, key, value) : key);
      } catch {
        return damage("a row is invalid");
      }
      if (checkRow(name, fullKey, value, facts) === undefined) rows.push([fullKey, Buffer.from(value)]);
      else damage("a row is invalid");
    };
    for (const _ of walk(name, { row, damage, endLeaf: () => {} }));
    tables.set(name, rows);
  }
  return { tables, damagedTables, consistentIndex: facts.consistentIndex || 0 };
}
