// Decides how a join reaches the other members: at the user's endpoints, or through the tunnel. It never mixes the two,
// because clusters that were installed from one chart have the same IDs, so etcd's answers cannot tell them apart.
import { sentence } from "@etcd-ts/cli";
import { endpointKey } from "@etcd-ts/client/net";
import type { MemberView } from "../agent/view.ts";
import { allowTimeForTunnel } from "../connect/pod-endpoints.ts";
import type { ClusterAccess } from "../hosts/cluster-access.ts";
import type { Session } from "../hosts/session.ts";
import { HostError, orHostError } from "../hosts/steps.ts";
import { endpointOf } from "./addresses.ts";
import type { Kubectl } from "./kubectl.ts";
import { statusOf } from "./objects.ts";
import type { EtcdPod } from "./settings.ts";
import type { PodGroup } from "./stateful-set.ts";
import { Tunnel } from "./tunnel.ts";

const answersAtAdvertisedUrl = ({ clientUrls, status }: MemberView): boolean =>
  clientUrls.map(endpointKey).includes(endpointKey(status?.endpoint ?? ""));

const podOf = ({ peerUrls }: MemberView, all: readonly EtcdPod[]): EtcdPod | undefined =>
  all.find(({ settings }) => settings.list("initial-advertise-peer-urls").some((url) => peerUrls.includes(url)));

const otherClusterError = (endpoints: string, { set }: PodGroup): HostError =>
  new HostError(
    `the members at ${endpoints} are not those of the StatefulSet ${set.metadata.name}`,
    sentence("Omit --endpoints, unset ETCDCTL_ENDPOINTS, and add --context= if a context of etcdctl has them."),
  );

/** Returns the members that answer at the user's endpoints. @throws HostError if they are not the StatefulSet's */
async function membersAtGivenEndpoints(access: ClusterAccess, group: PodGroup): Promise<MemberView[]> {
  const view = access.hasGivenEndpoints ? await orHostError(access.view()) : undefined;
  const members = view instanceof HostError ? [] : (view?.members.filter(({ status }) => status) ?? []);
  const pods = members.flatMap((member) => podOf(member, group.all) ?? []);
  // If a member answers although its pod is down, it belongs to another installation with the same names.
  const areRunning = pods.every(({ pod, container }) => statusOf(pod, container.name)?.state.running);
  if (members.length > 0 && (pods.length === 0 || !areRunning)) throw otherClusterError(access.endpoints, group);
  return members;
}

/**
 * Points `access` at the members of the StatefulSet. Returns the tunnel, if that is the route.
 * @throws HostError if the user's endpoints belong to another cluster, as those of a forgotten variable may
 */
export async function routeToPods(
  session: Session,
  { access, kubectl, group }: { readonly access: ClusterAccess; readonly kubectl: Kubectl; readonly group: PodGroup },
): Promise<Tunnel | undefined> {
  const { context } = session;
  const podUrls = group.all.map((each) => endpointOf(each, group.all));
  const useTunnel = (tunnel: Tunnel): Tunnel => {
    allowTimeForTunnel(context.flags);
    access.useEndpoints(podUrls, { isTunnel: true });
    return tunnel;
  };

  // The endpoints name pods, so the command has a tunnel already.
  const opened = await context.tunnel();
  if (opened?.pods.some(({ pod }) => pod.metadata.name === group.own.pod.metadata.name)) return useTunnel(opened);
  if (opened) throw otherClusterError(context.flags.list("endpoints").join(), group);

  // If the advertised URLs work from this machine, as inside Kubernetes, that of the new member will too.
  const members = await membersAtGivenEndpoints(access, group);
  const given = access.endpoints.split(",");
  if (members.length > 0 && members.every(answersAtAdvertisedUrl)) {
    access.useEndpoints([...given, ...podUrls]);
    return undefined;
  }

  // Other endpoints, such as those of a load balancer, may not lead to the new member, so they are only the last resort.
  const tunnel = await orHostError(Tunnel.open(kubectl, group.all));
  if (tunnel instanceof Tunnel) {
    session.atEnd(() => tunnel[Symbol.asyncDispose]());
    useTunnel(tunnel);
    if (members.length === 0 || (await access.view()).members.length > 0) return tunnel;
    await tunnel[Symbol.asyncDispose]();
  } else if (members.length === 0) throw tunnel;
  access.useEndpoints(given);
  return undefined;
}
