// Finds the members of Patroni that the data lists, in the snapshot and in the running cluster.
import { sentence } from "@etcd-ts/cli";
import type { ClusterAccess } from "../../../hosts/cluster-access.ts";
import { askEtcdutl, type Machine } from "../../../hosts/machine.ts";
import { MEMBER_KEYS, MEMBER_VALUE, type PatroniMember, parseMember } from "../../../hosts/patroni.ts";
import { HostError, orHostError } from "../../../hosts/steps.ts";
import { COPY } from "./snapshot-copy.ts";

/** A cluster with a leader does answer, however slowly. */
const PAGE_TIMEOUT_MS = 60_000;

export interface FoundMembers {
  /** A member of both the snapshot and the cluster is listed twice, the cluster's last. */
  readonly members: readonly PatroniMember[];
  /** The searches that have failed. */
  readonly failures: readonly HostError[];
  /** The cluster has a leader, so a member with a lease is running. Without one, no lease ends. */
  readonly hasLeader: boolean;
  /** The cluster has a leader, but its search has failed, so a running Patroni may have been missed. */
  readonly isIncomplete: boolean;
}

async function inSnapshot(machine: Machine): Promise<PatroniMember[]> {
  const get = async (flag: string) => {
    const args = ["get", COPY, `--match=${MEMBER_KEYS}`, flag];
    const failure = "cannot search the snapshot for Patroni";
    return (await askEtcdutl<{ kvs: { key: string; value: string }[] }>(machine, args, { failure })).answer.kvs;
  };
  // A recovery has no snapshot yet when it asks its first question.
  if (!(await machine.host.succeeds(["test", "-e", COPY]))) return [];
  if ((await get("--keys-only")).length === 0) return [];

  const decoded = (base64: string): string => Buffer.from(base64, "base64").toString();
  const kvs = await get(`--grep=${MEMBER_VALUE.source}`);
  return kvs.flatMap(({ key, value }) => {
    const member = parseMember({ key: decoded(key), value: decoded(value) });
    return member ? { ...member, hasLease: false } : [];
  });
}

async function inCluster(machines: readonly Machine[], access: ClusterAccess): Promise<FoundMembers> {
  const isRunning = machines.some(({ data }) => data.isRunning);
  const seen = isRunning ? (access.earlierView ?? (await orHostError(access.view()))) : undefined;
  const view = seen instanceof HostError ? undefined : seen;
  const voters = view?.members.flatMap(({ isLearner, status }) => (status && !isLearner ? status : [])) ?? [];
  const [newest] = voters.toSorted((a, b) => b.revision - a.revision);
  const hasLeader = view?.leader !== undefined;
  const none = { members: [], failures: [], hasLeader, isIncomplete: false };
  const failure = "cannot search the running cluster for Patroni";
  const refused = {
    ...none,
    failures: [
      new HostError(
        failure,
        sentence("It has refused the login, or this user may not read all keys. The search needs --user root."),
      ),
    ],
  };
  if (!newest) return view?.isLoginRefused ? refused : none;

  const request = { endpoint: newest.endpoint, timeoutMs: hasLeader ? PAGE_TIMEOUT_MS : 0 };
  const found = await orHostError(access.ask("patroniMembers", failure, request));
  if (found instanceof HostError) return { ...none, failures: [found], isIncomplete: hasLeader };
  return found ? { ...none, members: found } : refused;
}

/** If the cluster does not answer, only the snapshot counts. @param holder searches its copy of that */
export async function findMembers(
  machines: readonly Machine[],
  access: ClusterAccess,
  holder: Machine,
): Promise<FoundMembers> {
  const [saved, live] = await Promise.all([orHostError(inSnapshot(holder)), inCluster(machines, access)]);
  if (saved instanceof HostError) return { ...live, failures: [saved, ...live.failures] };
  return { ...live, members: [...saved, ...live.members] };
}
