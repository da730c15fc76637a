// The hosts for a `cluster doctor` that was given none.
import { commandLine, sentence } from "@etcd-ts/cli";
import { ClusterAccess } from "../../../hosts/cluster-access.ts";
import type { Session } from "../../../hosts/session.ts";
import { HostError, orHostError } from "../../../hosts/steps.ts";
import { hostOf, isLoopback } from "../../../members/member-urls.ts";
import { Invocation } from "../common/invocation.ts";

/**
 * Returns the hosts of the members' peer URLs.
 * @throws HostError if no member answers. An endpoint may be a load balancer, so that is no host to log in to unasked.
 */
export async function findHosts(session: Session, dataDir: string): Promise<string[]> {
  const { context } = session;
  const endpoints = await context.endpoints();
  const view = await orHostError((await ClusterAccess.open(session, [])).view());
  const urls = view instanceof HostError ? [] : view.members.flatMap(({ peerUrls }) => peerUrls.slice(0, 1));
  // The only member may have kept the default peer URL.
  const isNamed = urls.length > 0 && (!urls.some(isLoopback) || endpoints.every(isLoopback));
  if (isNamed) return [...new Set(urls.map(hostOf))];

  const hosts = [...new Set(endpoints.map(hostOf))].map((address) => ({ text: address, address }));
  throw new HostError(
    `the members' hosts are unknown, because ${urls.length > 0 ? "their peer URLs do not name them" : "no member answers"}`,
    sentence("Name the hosts. If they are those of your endpoints, and not of a load balancer, run:"),
    commandLine(new Invocation(context, { dataDir, hosts: [] }).with({ hosts })),
  );
}
