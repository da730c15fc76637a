import { AlarmType } from "@etcd-ts/client/wire";
import type { RowFacts } from "../../schema/check-row.ts";
import type { FileReport } from "./report.ts";

/** Checks references between buckets, and reports alarms. */
export function verifyFacts(facts: RowFacts, report: FileReport): void {
  if (facts.alarms.has(AlarmType.NoSpace)) {
    report.note("the alarm NOSPACE is raised", "the member refuses writes: start it, and run `etcdctl space recover`");
  }
  if (facts.alarms.has(AlarmType.Corrupt)) {
    report.note(
      "the alarm CORRUPT is raised",
      "the cluster refuses requests: start the member, and run `etcdctl doctor`",
    );
  }
  for (const [lease, key] of facts.usedLeases) {
    if (facts.leases.has(lease)) continue;
    report.note(
      `key ${key} refers to lease ${lease.toString(16)}, which does not exist`,
      "this is normal for an old revision whose lease has ended; if the key still exists, it never expires",
    );
    break;
  }
  const unused = [...facts.leases].filter((lease) => !facts.usedLeases.has(lease)).length;
  if (unused > 0)
    report.note(`${unused} leases have no keys`, "no action is needed: they expire unless they are renewed");
}
