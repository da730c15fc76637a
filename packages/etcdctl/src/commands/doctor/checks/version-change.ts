// What stops an upgrade or a rollback, as far as the running cluster shows it.
import { shellCommand } from "@etcd-ts/cli";
import { DATA_DIR, type Finding } from "../finding.ts";
import { type Examination, type MemberMeasurements, REPAIRS_METRIC } from "../measurements.ts";
import { flagChanges, flagsOf } from "../target-version/flags.ts";

const minorOf = (version: string): number => Number(version.split(".")[1]);

/** Only members of 3.6 and later report a downgrade, which ends when the last of them is gone. */
function downgradeMinorOf(members: readonly MemberMeasurements[]): number | undefined {
  const info = members.map(({ status }) => status?.last.downgradeInfo).find((each) => each?.enabled);
  return info && minorOf(info.targetVersion);
}

export function checkDowngrade({ members, targetVersion }: Examination): readonly Finding[] {
  const minor = downgradeMinorOf(members);
  if (minor === undefined || targetVersion === `3.${minor}`) return [];
  const left = members.filter(({ status }) => status && minorOf(status.last.version) > minor).map(({ name }) => name);
  if (left.length === 0) return [];
  const text = `an unfinished downgrade holds the cluster at version 3.${minor}: restart ${left.join(", ")} with that version, or cancel the downgrade`;
  const severity = targetVersion === undefined ? "notice" : "problem";
  return [{ step: "version", severity, text, source: "Status: downgradeInfo", next: "etcdctl downgrade cancel" }];
}

export function checkTargetVersion({ members, targetVersion: target }: Examination): readonly Finding[] {
  if (target === undefined) return [];
  const minors = members.flatMap(({ status }) => (status ? minorOf(status.last.version) : []));
  if (minors.length === 0) return [];
  const oldest = Math.min(...minors);
  if (minorOf(target) > oldest + 1) {
    const text = `a member runs etcd 3.${oldest}, and an upgrade cannot skip a minor version: upgrade all members to 3.${oldest + 1} first`;
    const next =
      oldest < 4 ? "etcdctl endpoint status --cluster -w table" : `etcdctl doctor --target-version 3.${oldest + 1}`;
    return [{ step: "version", severity: "problem", text, source: "Status: version", next }];
  }
  const isRollback = minorOf(target) < (downgradeMinorOf(members) ?? oldest);
  // The files of 3.4 need no migration.
  const migrated = members.filter(({ status }) => !status || minorOf(status.last.version) >= 5);
  return [
    ...members.flatMap((member) => flagFindings(member, target)),
    ...migrated.map((member) => dryRun(member, target, isRollback && members.length > 1)),
  ];
}

function flagFindings({ name, commandLine = [], metrics }: MemberMeasurements, target: string): Finding[] {
  const changes = flagChanges(commandLine, target);
  if (changes.length === 0) return [];
  const isOurs = metrics?.last.value(REPAIRS_METRIC) !== undefined;
  const servesV2 = target !== "3.5" && /^[1t]/i.test(new Map(flagsOf(commandLine)).get("enable-v2") ?? "");
  const remark = isOurs
    ? ". etcd-ts accepts them in every version"
    : servesV2
      ? `. Restart this member without --enable-v2 before you upgrade any other: one health probe here stops all members of ${target}`
      : "";
  return [
    {
      step: "flags",
      severity: isOurs ? "notice" : "problem",
      member: name,
      text: `etcd ${target} does not start with its flags: ${changes.join("; ")}${remark}`,
      source: "/debug/vars: cmdline",
      next: `etcdctl doctor --target-version ${target}`,
    },
  ];
}

function dryRun({ name, commandLine = [] }: MemberMeasurements, target: string, needsStop: boolean): Finding {
  const given = new Map(flagsOf(commandLine));
  // With a configuration file, etcd ignores its other flags.
  const [dataDir, walDir] = given.get("config-file") ? [] : [given.get("data-dir"), given.get("wal-dir")];
  const remarks = [
    "check its files, also while it runs",
    ...(dataDir ? [] : ["its data directory is unknown, so correct the path"]),
    ...([dataDir, walDir].some((dir) => dir && !dir.startsWith("/"))
      ? ["run the command in its working directory"]
      : []),
    ...(needsStop ? ["the rollback itself needs all members stopped"] : []),
  ];
  const next = shellCommand([
    ...["etcdutl", "migrate", "--data-dir", dataDir || DATA_DIR, ...(walDir ? ["--wal-dir", walDir] : [])],
    ...["--target-version", target, ...(needsStop ? ["--cluster-stopped"] : []), "--dry-run"],
  ]);
  return {
    step: "data directory",
    severity: "notice",
    member: name,
    text: remarks.join("; "),
    source: "/debug/vars: cmdline",
    next,
    nextOn: name,
  };
}
