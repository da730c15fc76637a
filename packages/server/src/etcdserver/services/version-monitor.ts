// Cluster version: the leader raises it when all members support it, and lowers it in a downgrade.
import { DowngradeAction, type DowngradeRequest, type DowngradeResponse, EtcdError } from "@etcd-ts/client/wire";
import type { Logger } from "../../lib/log.ts";
import type { Release } from "../../lib/releases.ts";
import { orAborted } from "../../lib/wait.ts";
import {
  allowedDowngradeVersion,
  type Cluster,
  compareVersions,
  parseVersion,
  shortVersion,
  type VersionReport,
} from "../../membership/index.ts";
import type { RequestContext } from "../api-types.ts";
import { VERSION_PATH } from "../apply/v2-request.ts";
import { chooseClusterRequests } from "../jobs/cluster-requests.ts";
import { decideClusterVersion, isDowngraded, nextClusterVersion } from "../jobs/cluster-version.ts";
import { CLUSTER_VERSION_CHECK_MS } from "../limits.ts";
import type { Access } from "../access.ts";
import type { Headers } from "../headers.ts";
import type { Leadership } from "../consensus/leadership.ts";
import type { Proposals } from "../consensus/proposals.ts";
import type { Reads } from "./reads.ts";
import type { Transport } from "../transport.ts";
import type { Environment } from "../environment.ts";

export interface VersionMonitorDeps {
  readonly access: Access;
  readonly headers: Headers;
  readonly leadership: Leadership;
  readonly proposals: Proposals;
  readonly reads: Reads;
  readonly transport: Transport;
  readonly env: Pick<Environment, "clock" | "logger">;
  readonly cluster: Cluster;
}

export class VersionMonitor {
  readonly #deps: VersionMonitorDeps;
  /** Ends the current pause. Each pause has its own, because a promise keeps every wait on it until it settles. */
  #wake = Promise.withResolvers<void>();

  constructor(deps: VersionMonitorDeps) {
    this.#deps = deps;
  }

  /** Checks the version immediately; called when a new leader has committed its first entry. */
  firstCommitInTerm(): void {
    this.#wake.resolve();
  }

  /** The release of etcd that this member acts as. */
  get release(): Release {
    return this.#deps.cluster.release;
  }

  report(): VersionReport {
    return this.#deps.cluster.versionReport();
  }

  async downgrade(request: DowngradeRequest, ctx: RequestContext): Promise<DowngradeResponse> {
    const { access, cluster, headers, proposals, reads } = this.#deps;
    await access.requireAdmin(ctx);
    switch (request.action) {
      case DowngradeAction.Validate:
        await this.#validate(request.version, ctx);
        break;
      case DowngradeAction.Enable: {
        const ver = await this.#validate(request.version, ctx);
        await proposals.propose({ downgradeInfoSet: { enabled: true, ver } }, ctx);
        break;
      }
      case DowngradeAction.Cancel:
        await reads.linearizable(ctx);
        if (!cluster.downgradeInfo().enabled) throw new EtcdError("NoInflightDowngrade");
        await proposals.propose({ downgradeInfoSet: { enabled: false, ver: "" } }, ctx);
        break;
      default:
        throw new EtcdError("UnknownMethod");
    }
    const version = cluster.release.hasExtendedMaintenance ? shortClusterVersion(cluster.version()) : cluster.version();
    return { header: headers.now(), version: version ?? "" };
  }

  /** Returns the target as `x.y.0`. */
  async #validate(text: string, ctx: RequestContext): Promise<string> {
    const { cluster, reads } = this.#deps;
    const target = parseVersion(/^\d+\.\d+$/.test(text) ? `${text}.0` : text);
    if (!target) throw new EtcdError("WrongDowngradeVersionFormat");
    await reads.linearizable(ctx);
    const current = parseVersion(cluster.version() ?? "");
    if (!current) throw new EtcdError("ClusterVersionUnavailable");
    const wanted = { ...target, patch: 0 };
    if (compareVersions(wanted, allowedDowngradeVersion(current)) !== 0) {
      throw new EtcdError("InvalidDowngradeTargetVersion");
    }
    if (cluster.downgradeInfo().enabled) throw new EtcdError("DowngradeInProcess");
    return `${wanted.major}.${wanted.minor}.0`;
  }

  /** As the leader, ends a downgrade once every member runs the target version. */
  async watchDowngrade(intervalMs: number, stop: AbortSignal): Promise<void> {
    const { cluster, leadership, proposals, transport } = this.#deps;
    const { clock, logger } = this.#deps.env;
    if (intervalMs <= 0) return;
    for await (const _tick of clock.every(intervalMs, stop)) {
      const { enabled, targetVersion } = cluster.downgradeInfo();
      if (!enabled || !leadership.isLocal) continue;
      const isDone = await isDowngraded({ cluster, logger, transport, targetVersion });
      if (!isDone || !leadership.isLocal) continue;
      logger.info("the cluster has been downgraded", { "cluster-version": targetVersion });
      try {
        await proposals.proposeLocally({ downgradeInfoSet: { enabled: false, ver: "" } });
      } catch (error) {
        logger.warn("failed to cancel downgrade", { error });
      }
    }
  }

  /** As the leader, proposes the version that all members support. */
  async watchVersion(stop: AbortSignal): Promise<void> {
    const { cluster, leadership, proposals, reads, transport } = this.#deps;
    const { clock, logger } = this.#deps.env;
    while (!stop.aborted) {
      this.#wake = Promise.withResolvers<void>();
      const timer = clock.after(CLUSTER_VERSION_CHECK_MS, this.#wake.resolve);
      await orAborted(this.#wake.promise, stop).catch(() => {});
      timer.cancel();
      if (stop.aborted || !leadership.isLocal) continue;
      const found = await decideClusterVersion({ cluster, logger, transport });
      const decide = () => nextClusterVersion(cluster.version(), found, cluster.downgradeInfo());
      const next = decide();
      if (next === undefined) continue;
      try {
        // A leader that is still applying old entries must not repeat or undo a downgrade.
        if (cluster.release.hasStorageVersion) await reads.linearizable({ signal: stop });
        const api = await chooseClusterRequests(this.#deps);
        if (next !== decide() || !leadership.isLocal) continue;
        logClusterVersionProposal(logger, cluster, next, api);
        if (api === "v3") await proposals.putRecord({ clusterVersionSet: { ver: next } });
        else await proposals.putV2(VERSION_PATH, next);
        logger.info("cluster version is updated", { "cluster-version": shortClusterVersion(cluster.version()) });
      } catch (error) {
        if (stop.aborted) return;
        logger.warn("failed to update cluster version", { error });
      }
    }
  }
}

function logClusterVersionProposal(logger: Logger, cluster: Cluster, next: string, api: string): void {
  const [from, to] = [cluster.version(), next].map(shortClusterVersion);
  if (from === undefined) logger.info(`setting up initial cluster version using ${api} API`, { "cluster-version": to });
  else logger.info(`updating cluster version using ${api} API`, { from, to });
}

/** Returns `3.5` for `3.5.0`, or undefined while there is no cluster version. */
export function shortClusterVersion(text: string | undefined): string | undefined {
  const version = parseVersion(text ?? "");
  return version && shortVersion(version);
}
