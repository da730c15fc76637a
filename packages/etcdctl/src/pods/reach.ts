// Chooses the way to the members of a StatefulSet: the user's endpoints, or forwarded ports. It never mixes the two, because
// one chart gives its clusters the same IDs, so that etcd's answers do not tell them apart.
import { sentence } from "@etcd-ts/cli";
import { endpointKey } from "@etcd-ts/client/net";
import type { MemberView } from "../agent/view.ts";
import type { ClusterAccess } from "../hosts/cluster-access.ts";
import { HostError, orHostError } from "../hosts/steps.ts";
import { statusOf } from "./objects.ts";
import type { EtcdPod } from "./settings.ts";
import type { PodGroup } from "./stateful-set.ts";
import { endpointOf, type Tunnel } from "./tunnel.ts";

/** A call may have to wait for kubectl to start again, and for its login to Kubernetes. */
const TUNNEL_TIMEOUT = "15s";

const answersAtOwnUrl = ({ clientUrls, status }: MemberView): boolean =>
  clientUrls.map(endpointKey).includes(endpointKey(status?.endpoint ?? ""));

const podOf = ({ peerUrls }: MemberView, all: readonly EtcdPod[]): EtcdPod | undefined =>
  all.find(({ settings }) => settings.list("initial-advertise-peer-urls").some((url) => peerUrls.includes(url)));

/** @throws HostError if the user's endpoints belong to another cluster, as those of a forgotten variable may */
export async function reachPods(access: ClusterAccess, tunnel: Tunnel, { all, set }: PodGroup): Promise<void> {
  const direct = access.hasGivenEndpoints ? await orHostError(access.view()) : undefined;
  const answering = direct instanceof HostError ? [] : (direct?.members.filter(({ status }) => status) ?? []);
  const given = answering.length > 0 ? access.endpoints.split(",") : [];
  const pods = answering.flatMap((member) => podOf(member, all) ?? []);
  const areRunning = pods.every(({ pod, container }) => statusOf(pod, container.name)?.state.running);
  if (given.length > 0 && (pods.length === 0 || !areRunning)) {
    throw new HostError(
      `the members at ${access.endpoints} are not those of the StatefulSet ${set.metadata.name}`,
      sentence("Leave out the endpoints, and any context of etcdctl that has them."),
    );
  }

  // Where the members' own names work, that of the new member will too. Other addresses may not lead to it.
  const endpoints = all.map((each) => endpointOf(each, all)).filter(Boolean);
  if (given.length > 0 && answering.every(answersAtOwnUrl)) return access.useEndpoints([...given, ...endpoints]);
  access.useEndpoints(endpoints, { url: await tunnel.listen(endpoints), timeout: TUNNEL_TIMEOUT });
  if (given.length > 0 && (await access.view()).members.length === 0) access.useEndpoints(given);
}
