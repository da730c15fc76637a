/** Reads and writes the table of reviewed counts. */
import fs from "node:fs";
import path from "node:path";
import type { Cost } from "./meter.ts";

const FILE = path.join(import.meta.dirname, "expected.txt");
const HEADING = `# What everyday jobs cost beside a stock etcd; see cost.test.ts. A login is a request too.
# The last two counts are those of etcd's own etcdctl.
#
# requests  MB sent  snapshots  MB written  etcd's requests  etcd's MB  job
`;
const WIDTHS = [10, 7, 9, 10, 15, 9];

export interface Row {
  readonly ours: Cost;
  readonly theirs?: Pick<Cost, "requests" | "megabytes"> | undefined;
}

export function readExpected(): Map<string, Row> {
  const lines = fs.readFileSync(FILE, "utf8").match(/^[^#\n].*/gm) ?? [];
  return new Map(
    lines.map((line) => {
      const cells = line.trim().split(/ {2,}/);
      const at = (column: number): number => Number(cells[column]);
      const ours = { requests: at(0), megabytes: at(1), snapshots: at(2), diskMegabytes: at(3) };
      return [cells[6]!, { ours, theirs: cells[4] === "-" ? undefined : { requests: at(4), megabytes: at(5) } }];
    }),
  );
}

export function writeExpected(rows: readonly (readonly [job: string, Row])[]): void {
  const lines = rows.map(([job, { ours, theirs }]) => {
    const cells = [ours.requests, ours.megabytes.toFixed(2), ours.snapshots, ours.diskMegabytes.toFixed(0)];
    cells.push(theirs?.requests ?? "-", theirs?.megabytes.toFixed(2) ?? "-");
    return `${cells.map((cell, i) => String(cell).padStart(WIDTHS[i]!)).join("  ")}  ${job}\n`;
  });
  fs.writeFileSync(FILE, HEADING + lines.join(""));
}
