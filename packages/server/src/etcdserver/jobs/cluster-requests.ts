// Chooses the format of the log entries that set a member's attributes and the cluster version.
import { hexId } from "../../lib/bytes.ts";
import type { Release } from "../../lib/releases.ts";
import { type Cluster, releaseOf } from "../../membership/index.ts";
import type { Leadership } from "../consensus/leadership.ts";
import type { Environment } from "../environment.ts";
import { PEER_VERSION_WAIT_MS } from "../limits.ts";
import type { Transport } from "../transport.ts";

export interface ClusterRequestsDeps {
  readonly env: Pick<Environment, "clock" | "logger">;
  readonly cluster: Pick<Cluster, "localId" | "members" | "release">;
  readonly leadership: Pick<Leadership, "leaderId">;
  readonly transport: Pick<Transport, "memberVersion">;
}

/**
 * Returns the format of the member's release, unless another member would exit on it, at every start from then on.
 * etcd 3.5 applies both formats, but 3.4 only v2.
 */
export async function chooseClusterRequests(deps: ClusterRequestsDeps): Promise<Release["clusterRequests"]> {
  const { cluster, leadership, transport } = deps;
  const { clock, logger } = deps.env;
  const others = cluster.members().filter(({ id }) => id !== cluster.localId);
  if (cluster.release.clusterRequests === "v3" || others.length === 0) return cluster.release.clusterRequests;
  const answered = new AbortController();
  const limit = clock.sleep(PEER_VERSION_WAIT_MS, answered.signal).catch(() => {});
  const peers = await Promise.all(
    others.map(async ({ id }) => {
      const asked = transport.memberVersion(id);
      // A frozen follower must not delay the start; without the leader, there is no start anyway.
      const answer = await (id === leadership.leaderId ? asked : Promise.race([asked, limit]));
      return { id, version: answer ? answer.server : undefined };
    }),
  );
  answered.abort();
  const later = peers.find(({ version }) => !releaseOf(version).appliesV2Requests);
  if (!later || cluster.release.clusterRequests !== "v2") return cluster.release.clusterRequests;
  const { name } = releaseOf(later.version);
  logger.warn(
    `this member acts as etcd ${cluster.release.name} beside a member of ${name}, which etcd does not support; restart it with --emulated-version=${name}`,
    { "remote-member-id": hexId(later.id), "remote-member-version": later.version },
  );
  return "v3";
}
