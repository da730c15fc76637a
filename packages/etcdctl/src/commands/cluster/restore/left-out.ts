// Old voters that a restore leaves out could keep serving as a second cluster, which is a split brain.
import { sentence } from "@etcd-ts/cli";
import type { AnyMachinePlan } from "@etcd-ts/cli/operations";
import { peersIn } from "../../../members/etcd-flags.ts";
import type { ClusterAccess } from "../../../hosts/cluster-access.ts";
import type { Machine } from "../../../hosts/machine.ts";
import { HostError } from "../../../hosts/steps.ts";
import { openUrls } from "../common/connect.ts";
import { plannedFlag } from "../job/member.ts";

/** @throws HostError if such a voter answers any of the hosts, or this machine */
export async function requireLeftOutStopped(
  machines: readonly Machine[],
  plan: AnyMachinePlan,
  access: ClusterAccess,
): Promise<void> {
  const plannedUrls = peersIn(plannedFlag(plan, "initial-cluster")).map(({ url }) => url);
  const leftOut = machines
    .flatMap(({ data }) => data.members)
    .filter(({ name, isLearner }) => !isLearner && !machines.some(({ data }) => data.member?.name === name))
    .flatMap(({ name, peerURLs }) => peerURLs.map((url) => [url, name || "without a name"] as const))
    .filter(([url]) => !plannedUrls.includes(url));
  const names = new Map(leftOut);
  const urls = [...names.keys()];
  if (urls.length === 0) return;
  const running = await openUrls({ machines, access }, urls);
  if (running.length === 0) return;

  throw new HostError(
    `the restore leaves out old voters that are still running: ${running.map((url) => `${names.get(url)} at ${url}`).join(", ")}`,
    sentence(
      "The old cluster could keep serving beside the restored one, which is a split brain. List their hosts too, or stop etcd there for good.",
    ),
  );
}
