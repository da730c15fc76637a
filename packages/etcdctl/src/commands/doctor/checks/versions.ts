import type { Examination } from "../measurements.ts";
import type { Finding } from "../finding.ts";

/** Finds members with different versions. Only neighbouring minor versions work together. */
export function checkVersions({ members }: Examination): readonly Finding[] {
  const byVersion = new Map<string, string[]>();
  for (const { name, status } of members) {
    if (status) byVersion.set(status.last.version, [...(byVersion.get(status.last.version) ?? []), name]);
  }
  if (byVersion.size < 2) return [];
  const minors = [...byVersion.keys()].map((version) => Number(version.split(".")[1]));
  const areIncompatible = Math.max(...minors) - Math.min(...minors) > 1;
  const list = [...byVersion].map(([version, names]) => `${version} on ${names.join(", ")}`).join("; ");
  const text = `the members have different versions: ${list}${areIncompatible ? "; they are incompatible" : ""}`;
  const next = "etcdctl endpoint status --cluster -w table";
  return [
    {
      step: "version",
      severity: areIncompatible ? "problem" : "notice",
      member: undefined,
      text,
      source: "Status: version",
      next,
    },
  ];
}
