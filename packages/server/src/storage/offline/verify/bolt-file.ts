/** Verifies etcd's own `db`: structure and row encoding. Without checksums, a wrong value may go unnoticed. */
import { asBuffer } from "../../../lib/bytes.ts";
import type { RowCursor } from "../../pages/rows.ts";
import { openBoltRemains } from "../../remains/bolt.ts";
import { openBolt, summarize } from "../../bolt/index.ts";
import { describeRow } from "../../schema/describe-row.ts";
import { isDamage } from "../../convert/store.ts";
import { inspectFile } from "../../bolt/check.ts";
import { type FileReport, LOST } from "./report.ts";
import { RowFacts, checkRow } from "../../schema/check-row.ts";
import { verifyFacts } from "./facts.ts";

export interface DatabaseContent {
  readonly facts: RowFacts;
  readonly sizeBytes: number;
  /** Hash as printed by `snapshot status`; undefined if the file cannot be read completely. */
  readonly hash: number | undefined;
  /** Whether `facts` are only those of the pages that could be read. */
  readonly isPartial?: boolean;
}

const CONSEQUENCE = `all rows below the damaged page are ${LOST}`;

export function verifyBoltFile(
  file: string,
  report: FileReport,
  onProgress: (bytesRead: number) => void,
): DatabaseContent | undefined {
  const facts = new RowFacts();
  try {
    using bolt = openBolt(file);
    const inspection = inspectFile(file);
    if (!inspection) {
      const problems = bolt.problems();
      for (const { kind, text } of problems) {
        if (kind === "noFreelist")
          report.repairable(text, "`etcdutl defrag` and `snapshot restore` rebuild the freelist");
        else report.lost(text, CONSEQUENCE);
      }
      if (problems.some(({ kind }) => kind === "damage")) return intactContent(file);
    }
    for (const bucket of bolt.buckets) {
      for (const rows = bolt.cursor(bucket); rows.next(); onProgress(bolt.bytesRead)) {
        const problem = checkRow(bucket, rows.key, rows.value, facts);
        if (problem === undefined) continue;
        const text = `${describeRow(bucket, rows.key, rows.value)}: ${problem}`;
        if (!report.doubts(text)) report.lost(text, `this row is ${LOST}`);
      }
    }
    verifyFacts(facts, report);
    return { facts, sizeBytes: bolt.sizeBytes, hash: (inspection ?? summarize(bolt)).hash };
  } catch (error) {
    if (!isDamage(error)) throw error;
    report.lost(error.message, CONSEQUENCE);
    return intactContent(file);
  }
}

/** Returns the facts of the rows that the tree still reaches; undefined if its root is damaged. */
function intactContent(file: string): DatabaseContent | undefined {
  using remains = openBoltRemains(file);
  const tree = remains?.trees[0];
  if (!remains || !tree) return undefined;
  const facts = new RowFacts();
  for (const [bucket, rows] of tree.tables) {
    for (const [key, value] of rows) checkRow(bucket, asBuffer(key), asBuffer(value), facts);
  }
  const ignore = (): void => {};
  const row = ({ key, value }: RowCursor): void => void checkRow("key", key, value, facts);
  for (const _ of tree.walk({ row, endLeaf: ignore, damage: ignore }));
  return { facts, sizeBytes: remains.sizeBytes, hash: undefined, isPartial: true };
}
