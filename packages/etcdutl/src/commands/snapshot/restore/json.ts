// The JSON of a restore. Scripts rely on each field, so none is taken over from the storage's result unnamed.
import type { Replaced, Restored } from "@etcd-ts/server/storage";
import { chownCommand } from "../../../chown-advice.ts";
import { hex } from "../../../print.ts";
import { type LocalMember, memberJson } from "./members.ts";
import type { Plan } from "./plan.ts";

type Json = Readonly<Record<string, unknown>>;

function filesJson(restored: Restored): Json {
  const { dataDir, walDir, database, backend, revision, sizeBytes, dbSize, alarms, droppedAlarms } = restored;
  return { dataDir, walDir, database, backend, revision, sizeBytes, dbSize, alarms, droppedAlarms };
}

const clusterJson = ({ clusterId, memberId, members }: Restored): Json => ({
  clusterId: hex(clusterId),
  memberId: hex(memberId),
  members: members.map(memberJson),
});

/** Like `droppedAlarms`, the field is absent if nothing is left out. */
export const droppedJson = (droppedKeys: number): Json => (droppedKeys > 0 ? { droppedKeys } : {});

export const restoredJson = (restored: Restored): Json => ({ ...filesJson(restored), ...clusterJson(restored) });

export const replacedJson = (plan: Plan, { name, peerUrls }: LocalMember, replaced: Replaced): Json => ({
  ...filesJson(replaced),
  earlierKeptDir: replaced.earlierKeptDir,
  otherFiles: replaced.otherFiles,
  shortage: replaced.shortage,
  keptDir: replaced.keptDir,
  name: name.value,
  origins: { name: name.origin, peerURLs: peerUrls.origin, members: plan.members.origin },
  initialClusterToken: plan.token.value,
  bumpRevision: Number(plan.bump.value),
  ...clusterJson(replaced),
  chown: replaced.pendingChown && chownCommand(replaced.pendingChown),
});
