/** Finds what keeps a version of etcd from starting on a data directory, or gives it the wrong members. */
import { hexId } from "../../../lib/bytes.ts";
import { releaseNamed } from "../../../lib/releases.ts";
import type { Entry } from "../../../pb/raftpb.ts";
import { hasV2Store } from "../../members/without-v2-store.ts";
import { hasV2UserData, isStarted, type Member } from "../../schema/index.ts";
import { clusterChangeOf, isClientV2Request, requestOf } from "../../schema/requests.ts";
import { v2KeysText } from "../v2-keys.ts";
import type { MemberState } from "./state.ts";
import { compareVersions, isAbove, V3_5, type Version, versionIn, versionText } from "../../members/version.ts";

export interface Obstacle {
  readonly kind:
    | "files"
    | "members"
    | "v2 keys"
    | "v2 requests"
    | "cluster version"
    | "skipped version"
    | "unapplied entries";
  readonly problem: string;
  /** Whether the migration removes it. */
  readonly isRemovable: boolean;
  /** What the migration does about it, or else what the operator must do. */
  readonly remedy: string;
}

export interface Goal {
  readonly target: Version;
  /** Confirms that all members are stopped, and that each is migrated before any starts. */
  readonly isClusterStopped?: boolean | undefined;
  /** Allows deleting the keys of the v2 API. */
  readonly dropsV2Keys?: boolean | undefined;
}

const restartWith = (version: string): string =>
  `Start the member with ${version}, wait until it is healthy, and stop it with SIGTERM`;
const rollbackAdvice = (from: Version): string =>
  `To roll back without an outage, let all members run ${versionText(from)}, and first run \`etcdctl downgrade enable 3.${from.minor - 1}\`. ` +
  "Otherwise stop all members, migrate each of them with --cluster-stopped, and only then start them";
const NEW_SNAPSHOT = "write a raft snapshot, so that etcd does not read these entries";

export function findObstacles(state: MemberState, goal: Goal): Obstacle[] {
  const mismatch = mismatchOf(state);
  if (mismatch !== undefined) {
    const remedy = `${restartWith("the version that it last ran")}. If it does not start, check --wal-dir, and its files with etcdutl verify`;
    return [{ kind: "files", problem: mismatch, isRemovable: false, remedy }];
  }
  const checks = [outdatedMembers, v2Requests, newerVersion, skippedVersion, unappliedEntries, discardedEntries];
  const found = checks.flatMap((check) => check(state, goal) ?? []);
  // etcd 3.5 can keep its v2 keys, unless a new raft snapshot would hide their writes.
  const losesV2Data = isAbove(goal.target, V3_5) || goal.dropsV2Keys || (found.length > 0 && state.v2.hasWrites);
  return found.concat((losesV2Data && v2Data(state, goal)) || []);
}

/** A migration of all members to their present version, which must come before the first upgrade. */
export interface FirstRound {
  readonly version: string;
  readonly dropsV2Keys: boolean;
}

/** Returns the round that is needed if a leader's raft snapshot can bring an obstacle back. */
export function firstRoundOf(state: MemberState, goal: Goal, obstacles: readonly Obstacle[]): FirstRound | undefined {
  const agreed = agreedVersion(state);
  const present = agreed && isAbove(agreed, V3_5) ? agreed : V3_5;
  if (!state.hasPeers || goal.isClusterStopped || !isAbove(goal.target, present)) return undefined;
  const has = (wanted: Obstacle["kind"]): boolean => obstacles.some(({ kind }) => kind === wanted);
  const dropsV2Keys = has("v2 keys") || (has("v2 requests") && state.v2.hasWrites);
  return dropsV2Keys || has("members") ? { version: versionText(present), dropsV2Keys } : undefined;
}

function mismatchOf({ at, table, membership, store, log: { snapshot, lastIndex } }: MemberState): string | undefined {
  const first = snapshot?.metadata.index ?? 0;
  if (!at) return `the database is at index ${table.index}, but the WAL goes from ${first} to ${lastIndex}`;
  if (table.members.size > 0 && ![...table.members.keys()].some((id) => membership.members.has(id))) {
    return "the database and the WAL have no member in common";
  }
  if (!hasV2Store(snapshot)) return undefined;
  const unknown = snapshot.metadata.confState.voters.find((id) => !store.members.has(id));
  return unknown === undefined ? undefined : `the raft snapshot has no record of the voter ${hexId(unknown)}`;
}

/** etcd 3.6 takes its members from the database. 3.5 does not, but as the leader it sends its database to the others. */
function outdatedMembers({ table, membership, v2 }: MemberState, { target, dropsV2Keys }: Goal): Obstacle | undefined {
  // The correction comes with a raft snapshot, which would hide the writes of these keys.
  if (!isAbove(target, V3_5) && v2.hasWrites && v2.keys.length > 0 && !dropsV2Keys) return undefined;
  const errors = [...new Map([...table.members, ...membership.members]).values()].flatMap(({ id, name }) =>
    errorsOfRow(table.members.get(id), membership.members.get(id)).map(
      (error) => `${name ? `${name} (${hexId(id)})` : hexId(id)} ${error}`,
    ),
  );
  if (errors.length === 0) return undefined;
  const problem = `the database has an outdated list of members: ${errors.join("; ")}`;
  return { kind: "members", problem, isRemovable: true, remedy: "write the members that the WAL has" };
}

function errorsOfRow(row: Member | undefined, member: Member | undefined): string[] {
  if (!row) return ["is missing"];
  if (!member) return ["is not a member"];
  const [stored, urls] = [row, member].map(({ peerUrls }) => peerUrls.toSorted().join());
  return [
    ...(row.isLearner === member.isLearner ? [] : [member.isLearner ? "is a learner" : "has been promoted"]),
    ...(stored === urls ? [] : [`has moved from ${stored} to ${urls}`]),
  ];
}

/** etcd 3.6 applies only the members' own v2 requests, and 3.7 none. */
function isRefusedV2Request(entry: Entry, target: Version): boolean {
  if (!isAbove(target, V3_5) || !requestOf(entry)?.v2) return false;
  return !releaseNamed(versionText(target))?.appliesV2Requests || isClientV2Request(entry);
}

function v2Requests({ log }: MemberState, { target }: Goal): Obstacle | undefined {
  const refused = log.entries.filter((entry) => isRefusedV2Request(entry, target));
  if (refused.length === 0) return undefined;
  const count = `${refused.length} v2 ${refused.length === 1 ? "request" : "requests"}`;
  const origin = refused.some(isClientV2Request) ? "from clients or health probes" : "from members of 3.5";
  const problem = `the WAL has ${count} ${origin}, on which etcd ${versionText(target)} exits`;
  return { kind: "v2 requests", problem, isRemovable: true, remedy: NEW_SNAPSHOT };
}

function v2Data(state: MemberState, { target, isClusterStopped, dropsV2Keys = false }: Goal): Obstacle | undefined {
  const { keys, hasTtl } = state.v2;
  const mayFollowOldLeader = state.hasPeers && !isClusterStopped && !isAbove(agreedVersion(state), V3_5);
  if (hasTtl && mayFollowOldLeader && isAbove(target, V3_5)) {
    const remedy =
      `While a leader of 3.5 has v2 keys with a TTL, it sends requests on which etcd ${versionText(target)} exits. ` +
      "Copy the keys that you need to the v3 API. Then delete them from one member after the other, beginning with this one: " +
      "stop it, migrate it with --target-version 3.5 --drop-v2-keys, and start it with 3.5";
    return { kind: "v2 keys", problem: `the member has ${v2KeysText(keys)}`, isRemovable: false, remedy };
  }
  if (keys.length > 0) {
    const remedy = dropsV2Keys
      ? "delete them"
      : "Copy those that you need to the v3 API with etcd 3.5. Then add --drop-v2-keys, which deletes them";
    return { kind: "v2 keys", problem: `the member has ${v2KeysText(keys)}`, isRemovable: dropsV2Keys, remedy };
  }
  // For a later version, such writes are `v2 requests`.
  const isInLog = state.v2.hasWrites && dropsV2Keys && !isAbove(target, V3_5);
  if (!hasV2UserData(state.store) && !isInLog) return undefined;
  const problem = `the ${isInLog ? "log" : "raft snapshot"} has empty directories or deleted keys of the v2 API`;
  return { kind: "v2 keys", problem, isRemovable: true, remedy: "write a raft snapshot without them" };
}

function versionSetBy(entry: Entry): Version | undefined {
  const change = clusterChangeOf(entry);
  return change?.kind === "version" ? versionIn(change.version) : undefined;
}

/** Returns the version at which the cluster runs, or to which it is being downgraded. */
const agreedVersion = ({ downgradeTarget, log, clusterVersion }: MemberState): Version | undefined =>
  downgradeTarget ?? log.entries.map(versionSetBy).findLast(Boolean) ?? clusterVersion;

function newerVersion(state: MemberState, { target, isClusterStopped }: Goal): Obstacle | undefined {
  const newest = [state.clusterVersion, versionIn(state.store.version), ...state.log.entries.map(versionSetBy)]
    .filter((version) => version !== undefined)
    .sort(compareVersions)
    .at(-1);
  if (!newest || !isAbove(newest, target)) return undefined;
  const name = versionText(target);
  const problem = `the member has run at cluster version ${versionText(newest)}, which etcd ${name} refuses`;
  const isRemovable = isClusterStopped || !state.hasPeers || !isAbove(agreedVersion(state), target);
  const remedy = isRemovable
    ? `lower the cluster version to ${name}`
    : `The other members have that version too, and etcd ${name} exits when one of them sends it a raft snapshot. ${rollbackAdvice(newest)}. If the others already run ${name}, migrate only this member with that flag`;
  return { kind: "cluster version", problem, isRemovable, remedy };
}

/** Returns why the target cannot run beside the member's peers, if they may be two versions behind. */
function skipProblem(state: MemberState, { target, isClusterStopped }: Goal): string | undefined {
  const version = agreedVersion(state);
  if (isClusterStopped || !state.hasPeers || !version || target.minor <= version.minor + 1) return undefined;
  // A new cluster has version 3.0 until all of its members have started.
  if (version.minor === 0) return undefined;
  return `the cluster has version ${versionText(version)}, and etcd ${versionText(target)} cannot run beside its members`;
}

/** The target exits on the entries with which its peers announce themselves at their next start. */
function skippedVersion(state: MemberState, goal: Goal): Obstacle | undefined {
  const problem = skipProblem(state, goal);
  const { membership, log, storageVersion } = state;
  const hasStartedPeer = [...membership.members.values()].some((each) => each.id !== log.memberId && isStarted(each));
  // A member that has the target's storage version was migrated with --cluster-stopped.
  const isSkipping = hasStartedPeer && isAbove(goal.target, storageVersion);
  if (problem === undefined || !(isSkipping || v2Requests(state, goal))) return undefined;
  const remedy =
    "Upgrade all members by one minor version at a time. To skip one, stop all members, and migrate each with --cluster-stopped";
  return { kind: "skipped version", problem, isRemovable: false, remedy };
}

function discardedEntries({ log }: MemberState): Obstacle | undefined {
  if (!log.showsDiscarded) return undefined;
  const problem = "the WAL has discarded entries after its raft snapshot, which etcd would apply";
  return { kind: "unapplied entries", problem, isRemovable: true, remedy: "begin a new WAL segment without them" };
}

function unappliedEntries({ pending }: MemberState, { target }: Goal): Obstacle | undefined {
  const entry = pending.find((each) => {
    const downgrade = requestOf(each)?.downgradeInfoSet;
    const version = downgrade?.enabled ? versionIn(downgrade.ver) : versionSetBy(each);
    return isAbove(version, target) || isRefusedV2Request(each, target);
  });
  if (!entry) return undefined;
  const problem = `the member stopped before it had applied entry ${entry.index}, on which etcd ${versionText(target)} exits`;
  // The version that ran last may be the target, which has exited on this entry.
  const reader = requestOf(entry)?.v2 ? "etcd 3.6" : "the newer version";
  const remedy = isClientV2Request(entry)
    ? "Start the member with etcd 3.5, and wait until it is healthy. Remove --enable-v2 from all members, and restart one at a time. Then stop this member with SIGTERM"
    : restartWith(reader);
  return { kind: "unapplied entries", problem, isRemovable: false, remedy };
}
