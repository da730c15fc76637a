/**
 * Checks run before a new member creates its log: whether `--initial-cluster` matches its other flags and, if it
 * joins a running cluster, who the members are and whether their version is compatible.
 */
import { hexId } from "../../lib/bytes.ts";
import { initialClusterProblem } from "../../lib/initial-cluster.ts";
import type { LogFields } from "../../lib/log.ts";
import {
  compareVersions,
  highestClusterVersion,
  type Member,
  MIN_CLUSTER_VERSION,
  parseVersion,
} from "../../membership/index.ts";
import { BootstrapError } from "./bootstrap-error.ts";
import { type PeerUrlDeps, describeDifference } from "./peer-urls.ts";
import type { Config } from "../../config/index.ts";

/** Requests to running members, sent before this one joins. Each resolves with undefined if no member answers. */
interface RemoteMembers {
  /** Returns the first response from these peer URLs. `onFailure` gets a log line for each URL that fails. */
  members(
    peerUrls: readonly string[],
    onFailure?: (message: string, fields: LogFields) => void,
    timeoutMs?: number,
  ): Promise<{ readonly clusterId: bigint; readonly members: readonly Member[] } | undefined>;
  versions(peerUrls: readonly string[]): Promise<{ readonly server: string; readonly cluster: string } | undefined>;
  isDowngradeEnabled(peerUrls: readonly string[]): Promise<boolean | undefined>;
}

/** On a busy machine, a peer may answer late, or with the members from before the last change. etcd asks only once. */
const JOIN_ATTEMPTS = 4;

interface Joined {
  readonly localId: bigint;
  readonly clusterId: bigint;
  readonly others: readonly Member[];
  /** A member with this ID has been started before. */
  readonly hasRun: boolean;
}

export interface JoinDeps extends PeerUrlDeps {
  readonly config: Config;
  readonly remote: RemoteMembers;
}

/**
 * Throws if `--initial-cluster` does not list this member or lists a URL twice. For a new cluster, it must also contain
 * the advertised URLs of this member.
 */
export async function verifyInitialCluster(deps: JoinDeps): Promise<void> {
  const { config } = deps;
  // A joining member's URLs are already known to the cluster.
  const local = { name: config.name, advertised: config.isNewCluster ? config.advertisePeerUrls : undefined };
  const problem = await initialClusterProblem(config.initialCluster, local, (a, b) => describeDifference(a, b, deps));
  if (problem !== undefined) throw new BootstrapError(problem);
}

/** Formats the cluster as Go prints it in an error. */
function describeCluster(clusterId: bigint, members: readonly Member[]): string {
  const texts = members.map(
    ({ id, peerUrls, isLearner, name, clientUrls }) =>
      `&{ID:${hexId(id)} RaftAttributes:{PeerURLs:[${peerUrls.join(" ")}] IsLearner:${isLearner}} ` +
      `Attributes:{Name:${name} ClientURLs:[${clientUrls.join(" ")}]}}`,
  );
  return `{ClusterID:${hexId(clusterId)} Members:[${texts.join(" ")}] RemovedMemberIDs:[]}`;
}

/**
 * Finds this member in the running cluster by its peer URLs. Throws if `--initial-cluster` does not list the cluster's
 * members, or if the cluster's version is incompatible.
 */
export async function joinRunningCluster(deps: JoinDeps): Promise<Joined> {
  const { config, remote } = deps;
  await verifyInitialCluster(deps);
  const urls = [...config.initialCluster].flatMap(([name, urls]) => (name === config.name ? [] : urls)).sort();
  for (let attempt = 1; attempt < JOIN_ATTEMPTS; attempt++) {
    const joined = await findPlace(deps, urls).catch((error: unknown) => {
      if (!(error instanceof BootstrapError)) throw error;
    });
    // A peer that lags still lists the member which this one replaces, and whose ID the cluster refuses for ever.
    if (joined && !joined.hasRun) return joined;
    // Each peer answers this after a linearizable read.
    await Promise.all(urls.map((url) => remote.isDowngradeEnabled([url])));
    urls.push(...urls.splice(0, 1));
  }
  return findPlace(deps, urls);
}

async function findPlace(deps: JoinDeps, remoteUrls: readonly string[]): Promise<Joined> {
  const { config, logger, remote } = deps;
  const expected = [...config.initialCluster].map(([name, urls]) => ({ name, urls }));
  const existing = await remote.members(remoteUrls, (message, fields) => logger.warn(message, fields));
  if (!existing) {
    throw new BootstrapError(
      "cannot fetch cluster info from peer urls: could not retrieve cluster information from the given URLs",
    );
  }
  const { clusterId, members } = existing;
  const refuse = (reason: string) =>
    new BootstrapError(`error validating peerURLs ${describeCluster(clusterId, members)}: ${reason}`);
  if (members.length !== expected.length) throw refuse("member count is unequal");
  const others: Member[] = [];
  let local: Member | undefined;
  for (const member of members) {
    let reason: string | undefined;
    let found: (typeof expected)[number] | undefined;
    for (const candidate of expected) {
      reason = await describeDifference(member.peerUrls, candidate.urls, deps);
      if (reason !== undefined) continue;
      found = candidate;
      break;
    }
    if (!found) {
      throw refuse(
        `PeerURLs: no match found for existing member (${hexId(member.id)}, [${member.peerUrls.join(" ")}]), ` +
          `last resolver error (${reason ?? "<nil>"})`,
      );
    }
    if (found.name === config.name) local = member;
    else others.push(member);
  }
  if (!local) throw refuse("no existing member has the peer URLs of the local member");
  if (!(await isCompatible(others, deps))) throw new BootstrapError("incompatible with current running cluster");
  verifyLearnerCount(config, members);
  return { localId: local.id, clusterId, others, hasRun: local.name !== "" };
}

/** Refuses a cluster with more learners than `--max-learners`: this member would reject changes that others accept. */
export function verifyLearnerCount(config: Config, members: readonly Member[]): void {
  if (members.filter(({ isLearner }) => isLearner).length > config.maxLearners) {
    throw new BootstrapError("membership: too many learner members in cluster");
  }
}

/**
 * Returns whether this release can join. At least one of the other members must report a supported cluster version, and
 * none an unsupported one; some may be down. During a downgrade, the cluster version may be one minor version above
 * the highest one that this member supports.
 */
async function isCompatible(others: readonly Member[], { config, logger, remote }: JoinDeps): Promise<boolean> {
  const versions = await Promise.all(
    others.map(async ({ id, peerUrls }) => {
      const version = await remote.versions(peerUrls);
      if (!version) logger.warn("failed to get version", { "remote-member-id": hexId(id) });
      return { id, cluster: version?.cluster };
    }),
  );
  let isDowngrading = false;
  for (const { id, peerUrls } of others) {
    const answer = await remote.isDowngradeEnabled(peerUrls);
    if (answer === undefined) {
      logger.warn("failed to get downgrade enabled status", { "remote-member-id": hexId(id) });
      continue;
    }
    isDowngrading = answer;
    break;
  }
  const own = highestClusterVersion(config.emulatedVersion);
  const highest = isDowngrading ? { ...own, minor: own.minor + 1 } : own;
  const lowest = parseVersion(MIN_CLUSTER_VERSION);
  let hasCompatibleMember = false;
  for (const { id, cluster } of versions) {
    if (cluster === undefined) continue;
    const fields = { "remote-member-id": hexId(id), "remote-member-cluster-version": cluster };
    const version = parseVersion(cluster);
    if (!version) {
      logger.warn("failed to parse cluster version of remote member", fields);
      continue;
    }
    const isLow = lowest !== undefined && compareVersions(version, lowest) < 0;
    if (isLow || compareVersions(version, highest) > 0) {
      logger.warn(`cluster version of remote member is not compatible; too ${isLow ? "low" : "high"}`, {
        ...fields,
        "minimum-cluster-version-supported": MIN_CLUSTER_VERSION,
      });
      return false;
    }
    hasCompatibleMember = true;
  }
  return hasCompatibleMember;
}
