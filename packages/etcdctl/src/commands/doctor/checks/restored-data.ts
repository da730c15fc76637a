// `doctor --restored`: each member must show that it serves the result of one restore. What is unknown is a problem too.
import { badArgs, hexId } from "@etcd-ts/cli";
import { answeredByText } from "../../../members/own-answer.ts";
import type { Finding } from "../finding.ts";
import { type Examination, isUnlisted, type MemberMeasurements, type RestoredCluster } from "../measurements.ts";
import { isContested, restoredSides } from "./sides.ts";

/** @throws ExitError */
export function parseRestored(text: string): RestoredCluster {
  const [, id, revision] = /^([0-9a-f]{1,16}):(\d{1,19})$/i.exec(text) ?? [];
  if (id === undefined)
    throw badArgs(
      "--restored takes CLUSTER_ID:REVISION as the restore has printed it, such as ba03ba5035bd8269:6287430012300",
    );
  // The client saturates a revision in the same way.
  return { clusterId: BigInt(`0x${id}`), revision: Math.min(Number(revision), Number.MAX_SAFE_INTEGER) };
}

interface Served {
  readonly clusterId?: bigint | undefined;
  readonly revision?: number | undefined;
}

function servedBy({ id, name, status, outage }: MemberMeasurements, { sides = [] }: Examination): Served {
  if (outage?.step === "cluster") return sides.slice(1).find(({ names }) => names.includes(name)) ?? {};
  // A gRPC proxy lists itself with the ID 0, and passes on the answer of any member.
  return (id === 0n ? undefined : status?.last.header) ?? {};
}

function whyUnknown({ id, endpoint, answeredBy, outage, peerUrls }: MemberMeasurements): string {
  if (endpoint === undefined) return `the machine at ${peerUrls.join()} has never joined this cluster`;
  if (id === 0n) return "it is a proxy; name the members themselves in --endpoints";
  if (answeredBy !== undefined) return answeredByText(answeredBy);
  return outage?.problem ?? "it does not answer";
}

/** Which data a member serves. */
export interface Judged {
  readonly member: MemberMeasurements;
  readonly state: "restored" | "other" | "unknown";
  /** Empty for a restored member. */
  readonly reason: string;
}

/** Returns nothing without --restored. */
export function judgeMembers(examination: Examination): readonly Judged[] {
  const { restored, members } = examination;
  if (!restored) return [];
  return members.map((member): Judged => {
    const { clusterId, revision } = servedBy(member, examination);
    if (clusterId !== undefined && clusterId !== restored.clusterId) {
      const reason = `it belongs to cluster ${hexId(clusterId)}, and not to the restored cluster ${hexId(restored.clusterId)}`;
      return { member, state: "other", reason };
    }
    if (revision === undefined) return { member, state: "unknown", reason: whyUnknown(member) };
    if (revision >= restored.revision) return { member, state: "restored", reason: "" };
    const reason = `it is at revision ${revision}, below the restored revision ${restored.revision}`;
    return { member, state: "other", reason };
  });
}

/** Returns whether members differ in their data, although none has another cluster ID or too low a revision. */
export const isRestoredApart = (examination: Examination): boolean =>
  examination.differences.length > 0 &&
  !isContested(examination) &&
  judgeMembers(examination).every(({ state }) => state !== "other");

export const RESTORED_APART =
  "The members may have been restored with different flags, tools or snapshots. Keep the clients stopped, " +
  "and save a snapshot of each member if they have written since. Then restore all members again, with the unchanged commands of one new dry run";

/** Returns undefined without --restored. */
export function restoreVerdict(examination: Examination): "restored" | "not restored" | "not known yet" | undefined {
  if (!examination.restored) return undefined;
  const states = judgeMembers(examination).map(({ state }) => state);
  if (states.includes("other") || isRestoredApart(examination)) return "not restored";
  const isOneCluster = !isUnlisted(examination.members) && restoredSides(examination).length < 2;
  return isOneCluster && !states.includes("unknown") ? "restored" : "not known yet";
}

/** Status does not tell them apart. The last remedy discards what clients have written since the restore. */
const CAUSES = [
  "On each of these machines, act on the first cause that applies:",
  "1. etcd has not been started or restarted since the restore: do that now.",
  "2. The machine was skipped, or etcd uses another --data-dir: stop etcd, run the machine's original restore command " +
    "with etcd's directory, and start etcd.",
  "3. etcd has a --wal-dir that the restore did not get: restore all members again, from a new dry run with that flag.",
  'etcd logs both directories in the line "starting an etcd server". While it runs, this dry run also finds them, ' +
    "with the host's paths for a container",
].join("\n");

export function checkRestoredData(examination: Examination): readonly Finding[] {
  const { restored, members } = examination;
  if (!restored) return [];

  const other: Pick<Finding, "member" | "text">[] = [];
  const unknown: Pick<Finding, "member" | "text">[] = [];
  for (const { member, state, reason } of judgeMembers(examination)) {
    if (state === "other") other.push({ member: member.name, text: `it serves other data: ${reason}` });
    if (state !== "unknown") continue;
    // A restore leaves the learners out, so none of its remedies starts one.
    const list = member.endpoint === undefined && !member.isLearner ? other : unknown;
    list.push({ member: member.name, text: `it is unknown which data it serves: ${reason}` });
  }
  if (other.length + unknown.length === 0 && isUnlisted(members))
    unknown.push({ text: "it is unknown which data the other members serve, because no endpoint lists them" });

  const common = { step: "restore", severity: "problem", cause: "restore", source: "Status" } as const;
  const dryRun = "etcdutl snapshot restore SNAPSHOT --data-dir DATA_DIR --replace --dry-run";
  const advised = other.length > 0 ? [...other, { text: CAUSES }] : [];
  return [
    ...(isRestoredApart(examination) ? [{ ...common, text: RESTORED_APART, next: dryRun }] : []),
    ...advised.map((each) => ({ ...common, ...each, next: dryRun, nextOn: "each of these machines" })),
    ...unknown.map((each) => ({ ...common, ...each, next: "etcdctl doctor" })),
  ];
}
