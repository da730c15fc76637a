/**
 * Cluster version: the version that all members support. The leader computes it from the versions that the members
 * report, every few seconds and when it is elected, and proposes it through raft. The initial version is 3.0 if a
 * member is unreachable.
 */
import { hexId } from "../../lib/bytes.ts";
import type { Logger } from "../../lib/log.ts";
import {
  type Cluster,
  compareVersions,
  type DowngradeInfo,
  formatVersion,
  isValidVersionChange,
  MIN_CLUSTER_VERSION,
  parseVersion,
  releaseOf,
  toClusterVersion,
  type Version,
} from "../../membership/index.ts";
import type { Transport } from "../transport.ts";

interface VersionQuery {
  readonly cluster: Pick<Cluster, "localId" | "members" | "serverVersion" | "version">;
  readonly transport: Pick<Transport, "memberVersion">;
  readonly logger: Logger;
}

/** Returns the lowest version among the members; undefined if one does not answer. */
export async function decideClusterVersion(query: VersionQuery): Promise<Version | undefined> {
  const { cluster, transport, logger } = query;
  const own = parseVersion(cluster.serverVersion());
  const versions = await Promise.all(
    cluster.members().map(async (member) => {
      if (member.id === cluster.localId) return own;
      const id = { "remote-member-id": hexId(member.id) };
      let reason = "the member has no peer URL";
      const answer = await transport.memberVersion(member.id, (address, error) => {
        reason = error;
        logger.warn("failed to reach the peer URL", { address, ...id, error });
      });
      if (!answer) {
        logger.warn("failed to get version", { ...id, error: reason });
        return undefined;
      }
      const version = parseVersion(answer.server);
      const fields = { ...id, "remote-member-version": answer.server };
      if (!version) logger.warn("failed to parse server version of remote member", fields);
      else if (own && compareVersions(own, version) < 0) {
        logger.warn("leader found higher-versioned member", {
          "local-member-version": cluster.serverVersion(),
          ...fields,
        });
      }
      return version;
    }),
  );
  if (!versions.every((version) => version !== undefined)) return undefined;
  const [lowest] = versions.sort(compareVersions);
  return lowest && toClusterVersion(lowest);
}

/** Returns whether every member reports the downgrade target as server and cluster version. Logs the first mismatch. */
export async function isDowngraded(query: VersionQuery & { readonly targetVersion: string }): Promise<boolean> {
  const { cluster, targetVersion, transport, logger } = query;
  const target = parseVersion(targetVersion);
  if (!target) return false;
  const own = { server: cluster.serverVersion(), cluster: cluster.version() };
  const answers = await Promise.all(
    cluster.members().map(async ({ id }) => {
      const answer = id === cluster.localId ? own : await transport.memberVersion(id);
      return [answer?.cluster, answer?.server].map((text) => ({ id, text }));
    }),
  );
  for (const { id, text } of answers.flat()) {
    const version = text === undefined ? undefined : parseVersion(text);
    if (!version) return false;
    if (compareVersions(toClusterVersion(version), target) !== 0) {
      logger.warn("remotes server has mismatching etcd version", {
        "remote-member-id": hexId(id),
        "current-server-version": text,
        "target-version": targetVersion,
      });
      return false;
    }
  }
  return true;
}

/** Returns the version that the leader should propose next; undefined if nothing changes. */
export function nextClusterVersion(
  current: string | undefined,
  found: Version | undefined,
  downgrade: DowngradeInfo,
): string | undefined {
  if (current === undefined) return found ? formatVersion(found) : MIN_CLUSTER_VERSION;
  const from = parseVersion(current);
  if (!from || !found) return undefined;
  if (releaseOf(current).hasStorageVersion) {
    // From 3.6 on, only a downgrade lowers the version: a new member reports 3.5 until it has caught up.
    if (downgrade.enabled) return downgrade.targetVersion === current ? undefined : downgrade.targetVersion;
    return compareVersions(from, found) < 0 ? formatVersion(found) : undefined;
  }
  const target = parseVersion(downgrade.targetVersion);
  if (target && compareVersions(target, found) < 0) {
    // A cluster that was restored during a downgrade may start below the target.
    return compareVersions(from, target) < 0 ? downgrade.targetVersion : undefined;
  }
  return isValidVersionChange(from, found) ? formatVersion(found) : undefined;
}
