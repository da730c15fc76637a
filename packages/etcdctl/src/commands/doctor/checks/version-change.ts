// What stops an upgrade or a rollback, as far as the running cluster shows it.
import { shellCommand } from "@etcd-ts/cli";
import { DATA_DIR, type Finding } from "../finding.ts";
import { type Examination, type MemberMeasurements, REPAIRS_METRIC } from "../measurements.ts";
import { flagsOf } from "../../../members/etcd-flags.ts";
import { minorOf } from "../../../members/members.ts";
import { flagChanges } from "../target-version/flags.ts";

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
  const text = `an unfinished downgrade holds the cluster at version 3.${minor}: restart ${left.join(", ")} with that version, one member at a time, or cancel the downgrade`;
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
    ...(target === "3.7" ? patchFindings(members) : []),
    ...members.flatMap((member) => [...v2Findings(member, target), ...flagFindings(member, target)]),
    ...migrated.map((member) => dryRun(member, target, isRollback && members.length > 1)),
  ];
}

/** etcd's upgrade guide requires this patch release of 3.6 before 3.7. */
const PATCH_BEFORE_37 = 11;

const patchFindings = (members: readonly MemberMeasurements[]): readonly Finding[] =>
  members.flatMap(({ name, status }): Finding[] => {
    const [version, patch] = /^3\.6\.(\d+)/.exec(status?.last.version ?? "") ?? [];
    if (version === undefined || Number(patch) >= PATCH_BEFORE_37) return [];
    const text = `it runs etcd ${version}, and etcd's upgrade guide requires 3.6.${PATCH_BEFORE_37} or later before 3.7`;
    const next = "etcdctl endpoint status --cluster -w table";
    return [{ step: "version", severity: "notice", member: name, text, source: "Status: version", next }];
  });

const oldestMinorOf = (members: readonly MemberMeasurements[]): number =>
  Math.min(...members.flatMap(({ status }) => (status ? minorOf(status.last.version) : [])));

/** Returns whether a member was left out of an offline rollback. Its raft snapshot would stop the older members. */
function isAheadOfPeers({ status, metrics }: MemberMeasurements, members: readonly MemberMeasurements[]): boolean {
  const oldest = oldestMinorOf(members);
  // In a healthy change of version, the storage version follows the cluster version within seconds.
  const versions = [...(metrics?.last.valuesBy("cluster_version", "etcd_cluster_version") ?? [])];
  const isFollowing = versions.some(([version, value]) => value === 1 && minorOf(version) <= oldest);
  return minorOf(status?.last.storageVersion ?? "") > oldest && oldest >= 5 && !isFollowing;
}

export function checkStorageVersions({ members }: Examination): readonly Finding[] {
  const oldest = oldestMinorOf(members);
  const olderNames = members
    .filter(({ status }) => status && minorOf(status.last.version) === oldest)
    .map(({ name }) => name);
  return members
    .filter((member) => isAheadOfPeers(member, members))
    .map(({ name, status, commandLine }): Finding => {
      const stored = minorOf(status?.last.storageVersion ?? "");
      const { dirFlags, remarks } = directoriesOf(commandLine);
      const text = [
        `it has storage version 3.${stored}, but etcd 3.${oldest} runs on ${olderNames.join(", ")}, and exits on a raft snapshot from this member`,
        "stop only this member, migrate it, and start it again",
        ...remarks,
      ].join("; ");
      const next = shellCommand([
        "etcdutl",
        "migrate",
        ...dirFlags,
        "--target-version",
        `3.${oldest}`,
        "--cluster-stopped",
      ]);
      return {
        step: "version",
        severity: "problem",
        member: name,
        text,
        source: "Status: storageVersion",
        next,
        nextOn: name,
      };
    });
}

/** All members usually get the same finding. */
const IN_TURN = "Restart only one member at a time";

const hasV2Flag = (commandLine: readonly string[]): boolean =>
  /^[1t]/i.test(new Map(flagsOf(commandLine)).get("enable-v2") ?? "");

function v2Findings({ name, commandLine = [], servesV2 }: MemberMeasurements, target: string): Finding[] {
  // The finding on the flags has the same advice.
  if (!servesV2 || hasV2Flag(commandLine)) return [];
  const text =
    "it serves the v2 API: remove ETCD_ENABLE_V2 from its environment, or enable-v2 from its flags or its configuration file. " +
    `Restart this member before you upgrade any other: one health probe here stops all members of ${target}. ${IN_TURN}`;
  const next = `etcdctl doctor --target-version ${target}`;
  return [{ step: "flags", severity: "problem", member: name, text, source: "GET /v2/members", next }];
}

function flagFindings({ name, commandLine = [], metrics }: MemberMeasurements, target: string): Finding[] {
  const changes = flagChanges(commandLine, target);
  if (changes.length === 0) return [];
  const isOurs = metrics?.last.value(REPAIRS_METRIC) !== undefined;
  const servesV2 = target !== "3.5" && hasV2Flag(commandLine);
  const remark = isOurs
    ? ". etcd-ts accepts them in every version"
    : servesV2
      ? `. Restart this member without --enable-v2 before you upgrade any other: one health probe here stops all members of ${target}. ${IN_TURN}`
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

/** Returns the flags that name the member's directories to `etcdutl`, and what the operator must know about them. */
function directoriesOf(commandLine: readonly string[] = []): Record<"dirFlags" | "remarks", string[]> {
  const given = new Map(flagsOf(commandLine));
  // With a configuration file, etcd ignores its other flags.
  const [dataDir, walDir] = given.get("config-file") ? [] : [given.get("data-dir"), given.get("wal-dir")];
  const remarks = [
    ...(dataDir ? [] : [`put its data directory in place of ${DATA_DIR}`]),
    ...([dataDir, walDir].some((dir) => dir && !dir.startsWith("/"))
      ? ["run the command in its working directory"]
      : []),
  ];
  return { dirFlags: ["--data-dir", dataDir || DATA_DIR, ...(walDir ? ["--wal-dir", walDir] : [])], remarks };
}

function dryRun({ name, commandLine }: MemberMeasurements, target: string, needsStop: boolean): Finding {
  const { dirFlags, remarks: onDirectories } = directoriesOf(commandLine);
  const remarks = [
    "check its files, also while it runs",
    ...onDirectories,
    ...(needsStop
      ? [
          "the rollback itself needs all members stopped, unless you first enable a downgrade while the cluster is healthy",
        ]
      : []),
  ];
  const next = shellCommand([
    ...["etcdutl", "migrate", ...dirFlags],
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
