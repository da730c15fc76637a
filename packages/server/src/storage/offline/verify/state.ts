/** The findings about a directory as a whole. */
import { hexId } from "../../../lib/bytes.ts";
import type { DataDirPaths } from "../../data-dir/data-dir.ts";
import type { Judgement } from "../directory-state.ts";
import type { Report } from "./report.ts";

export const CURE_OF_EMPTY =
  "if etcd runs with --wal-dir, pass that flag. If the other members work, run `etcdctl member replace` for this one. Otherwise, run `etcdutl inspect` on their directories";

export function reportState(
  { state, isRemoved, lockOut }: Judgement,
  { memberDir, walDir }: DataDirPaths,
  memberId: bigint | undefined,
  report: Report,
): void {
  if (state === "empty") {
    // A member that has only just been added has such a log too, and starts.
    const severity = memberId === undefined ? "lost" : "note";
    report.findings.length = 0;
    report.on(memberDir)[severity]("it has never had data, as after a failed start on a new disk", CURE_OF_EMPTY);
  }
  if (isRemoved) {
    const cure = `it was removed from the cluster, and cannot start again: move ${memberDir} away, and run \`etcdctl member add\``;
    report.on(walDir).note(`member ${hexId(memberId ?? 0n)} is not in the member list`, cure);
  }
  if (lockOut) {
    const problem = `it belongs to root, so user ${lockOut.owner.uid}, who owns the directory, cannot open it`;
    report.on(lockOut.file).repairable(problem, "unless etcd runs as root, give the files to that user", "owner");
  }
}
