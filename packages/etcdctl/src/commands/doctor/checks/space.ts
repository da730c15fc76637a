import { humanBytes, percent } from "@etcd-ts/cli";
import { parseRule } from "../../defrag/rule.ts";
import { type Examination, quotaOf } from "../measurements.ts";
import type { Finding } from "../finding.ts";

const FULL = "size > 95%";
const NEARLY_FULL = "size > 80%";
const MOSTLY_FREE = "free > 200MiB && free > 50%";

/** Finds databases near their quota, and those that a defragmentation would shrink much. */
export const checkSpace = ({ members }: Examination): readonly Finding[] =>
  members.flatMap((member): Finding[] => {
    if (!member.status) return [];
    const { dbSize: size, dbSizeInUse: used } = member.status.last;
    const quota = quotaOf(member) ?? Number.NaN;
    const applies = (rule: string): boolean => parseRule(rule)({ size, used, free: size - used, quota });
    const finding = { step: "quota", member: member.name, source: "Status: size; metrics page: quota" } as const;
    if (applies(NEARLY_FULL)) {
      const severity = applies(FULL) ? "problem" : "notice";
      const text = `the database takes ${humanBytes(size)}, ${percent(size, quota)} of its quota (${humanBytes(size - used)} free): at 100% the cluster refuses writes`;
      return [
        { ...finding, severity, text, next: used < size / 2 ? "etcdctl defrag --cluster --dry-run" : "etcdctl space" },
      ];
    }
    if (!applies(MOSTLY_FREE)) return [];
    const text = `${humanBytes(size - used)} of the database are free, and could be returned to the disk`;
    const next = `etcdctl defrag --cluster --when '${MOSTLY_FREE}' --dry-run`;
    return [{ ...finding, severity: "notice", text, next, source: "Status: size and size in use" }];
  });
