// Describes the several clusters that `inspect` has found, and leaves the choice to the operator.
import { blankLine, type Report } from "@etcd-ts/cli";
import { newestCopy, type Copy, type Inspected } from "@etcd-ts/server/storage";
import { idText, type NextStep, numbersOf, salvageOf, sentences } from "./inspect-advice.ts";

export interface Content {
  readonly revision: number | undefined;
  readonly keys: number | undefined;
}

export interface Side extends Content {
  /** A letter, because two clusters can have one ID. */
  readonly label: string;
  readonly cluster: Inspected;
  readonly source: Copy;
  readonly names: readonly string[];
  readonly hasData: boolean;
}

/** Returns nothing if there is only one cluster. */
export async function sidesOf(
  { clusters = [] }: Inspected,
  contentOf: (copy: Copy) => Promise<Content>,
): Promise<Side[]> {
  const sides: Side[] = [];
  for (const [i, cluster] of clusters.entries()) {
    const source = newestCopy(cluster.copies) ?? (cluster.copies[0] as Copy);
    const hasData = cluster.copies.some(({ isKeyless }) => !isKeyless);
    const { revision, keys } = hasData ? await contentOf(source) : { revision: 1, keys: 0 };
    const names = (source.members ?? []).map(({ id, name }) => name || idText(id)).sort();
    sides.push({ label: (10 + i).toString(36).toUpperCase(), cluster, source, names, hasData, revision, keys });
  }
  return sides;
}

export function sidesReport(sides: readonly Side[], { copies }: Inspected): Report {
  if (sides.length === 0) return [];
  const lines = sides.map(({ label, cluster, names, revision, keys }) => {
    const content = `revision ${revision ?? "unknown"}, ${keys ?? "an unknown number of"} ${keys === 1 ? "key" : "keys"}`;
    const members = names.join(", ") || "unknown";
    return `Cluster ${label} (${idText(cluster.clusterId)}), in ${numbersOf(cluster.copies, copies)}: ${content}; members ${members}`;
  });
  const sharesId = new Set(sides.map(({ cluster }) => cluster.clusterId)).size < sides.length;
  if (sharesId) lines.push("An ID is the same, but the data does not fit together, as after a start on empty disks.");
  return [sentences(lines), blankLine];
}

/** Returns undefined if at most one cluster has data. */
export function choiceStep(sides: readonly Side[]): NextStep | undefined {
  const rivals = sides.filter(({ hasData }) => hasData);
  if (rivals.length < 2) return undefined;
  const text = [
    `${rivals.length} clusters have data, and each may have writes that another lacks. You must choose one.`,
    "Neither the number of machines nor the revision tells which one your clients need.",
    "With SSH, `etcdctl cluster recover HOST...` offers that choice. The manual procedure follows.",
    "Keep etcd stopped. Save each cluster with the commands below, and compare the files with etcdutl's diff --keys.",
    "Then move the directory `member` and any separate WAL away on the machines that you give up, and run inspect on the directories of your choice:",
  ];
  const commands = rivals.map(({ label, source, cluster }) => salvageOf(source, cluster.copies, `cluster-${label}.db`));
  return { explanation: sentences(text), commands };
}
