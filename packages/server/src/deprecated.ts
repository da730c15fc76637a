/** Names that programs written for earlier releases use. Each forwards to the code that does the job. */
import { type RangeRequest, RangeResponse } from "@etcd-ts/client/wire";
import { type Config, configFromArguments } from "./config/index.ts";
import { decodeAnswer, type RequestContext, Server } from "./etcdserver/index.ts";

/** @deprecated Use {@link Config}. A setting that is left out has its default. */
export type ServerConfig = Pick<Config, RequiredSetting> & Partial<Config>;

// biome-ignore format: a list of names
type RequiredSetting =
  | "name" | "dataDir" | "walDir" | "initialCluster" | "initialClusterToken" | "isNewCluster" | "forceNewCluster"
  | "discoveryUrl" | "advertisePeerUrls" | "advertiseClientUrls" | "tickMs" | "electionTicks"
  | "initialElectionTickAdvance" | "preVote" | "strictReconfigCheck" | "snapshotCount" | "snapshotCatchupEntries"
  | "maxSnapshotFiles" | "maxWalFiles" | "quotaBackendBytes" | "maxRequestBytes" | "maxTxnOps"
  | "warningApplyDurationMs" | "backendBatchIntervalMs" | "backendBatchLimit" | "unsafeNoFsync" | "autoCompactionMode"
  | "autoCompactionRetention" | "compactionBatchLimit" | "compactionSleepIntervalMs" | "leaseCheckpoint"
  | "leaseCheckpointPersist" | "initialCorruptCheck" | "corruptCheckIntervalMs" | "compactHashCheck"
  | "compactHashCheckIntervalMs" | "downgradeCheckIntervalMs" | "bootstrapDefragThresholdMegabytes"
  | "raftReadTimeoutMs" | "raftWriteTimeoutMs" | "watchProgressNotifyIntervalMs" | "authToken" | "authTokenTtlSeconds"
  | "bcryptCost" | "clientCertAuth";

/** @deprecated Use `configFromArguments(["--data-dir", dataDir])`. */
export function defaultServerConfig(dataDir: string): Config {
  return { ...configFromArguments([]), dataDir };
}

/** A running member, with the handlers of its components also as its own methods. */
export class EmbeddedServer extends Server {
  readonly #leaderListeners = new Set<(leaderId: bigint) => void>();
  #leaderLostAtMs: number | undefined;

  constructor(deps: ConstructorParameters<typeof Server>[0]) {
    const { clock, observer } = deps.env;
    const leaderChanged = (hasLeader: boolean): void => {
      observer?.leaderChanged?.(hasLeader);
      this.#leaderLostAtMs = hasLeader ? undefined : clock.monotonicMs();
      for (const listener of this.#leaderListeners) listener(this.raftView().leaderId);
    };
    super({ ...deps, env: { ...deps.env, observer: { ...observer, leaderChanged } } });
    this.#leaderLostAtMs = clock.monotonicMs();
  }

  /** @deprecated Use `raftView().leaderId`. */
  leaderLostSinceMs(): number | undefined {
    return this.#leaderLostAtMs;
  }

  /** @deprecated Use `raftView().leaderId`. */
  onLeaderChange(listener: (leaderId: bigint) => void): () => void {
    this.#leaderListeners.add(listener);
    return () => void this.#leaderListeners.delete(listener);
  }

  /** @deprecated Use `reads.range`. */
  async range(request: RangeRequest, ctx: RequestContext): Promise<RangeResponse> {
    return decodeAnswer(RangeResponse, await this.reads.range(request, ctx));
  }

  /** @deprecated Use `reads.range`. */
  rangePart(request: RangeRequest, ctx: RequestContext): Promise<Pick<RangeResponse, "kvs" | "more">> {
    return this.range({ ...request, serializable: true }, ctx);
  }

  /** @deprecated Use `reads.range`. */
  async rangeEncoded(request: RangeRequest, ctx: RequestContext): Promise<EncodedRange> {
    const response = await this.range(request, ctx);
    return { pieces: [RangeResponse.encode(response)], count: response.count, more: response.more };
  }

  /** @deprecated Use `reads.linearizable`. */
  readonly linearizableReadNotify = this.reads.linearizable.bind(this.reads);
  /** @deprecated Use `reads.checkWatch`. */
  readonly checkWatchPermission = this.reads.checkWatch.bind(this.reads);
  /** @deprecated Use `keys.put`. */
  readonly put = this.keys.put.bind(this.keys);
  /** @deprecated Use `keys.deleteRange`. */
  readonly deleteRange = this.keys.deleteRange.bind(this.keys);
  /** @deprecated Use `keys.txn`. */
  readonly txn = this.keys.txn.bind(this.keys);
  /** @deprecated Use `keys.compact`. */
  readonly compact = this.keys.compact.bind(this.keys);
  /** @deprecated Use `leases.grant`. */
  readonly leaseGrant = this.leases.grant.bind(this.leases);
  /** @deprecated Use `leases.revoke`. */
  readonly leaseRevoke = this.leases.revoke.bind(this.leases);
  /** @deprecated Use `leases.keepAlive`. */
  readonly leaseKeepAlive = this.leases.keepAlive.bind(this.leases);
  /** @deprecated Use `leases.timeToLive`. */
  readonly leaseTimeToLive = this.leases.timeToLive.bind(this.leases);
  /** @deprecated Use `leases.list`. */
  readonly leaseLeases = this.leases.list.bind(this.leases);
  /** @deprecated Use `members.add`. */
  readonly memberAdd = this.members.add.bind(this.members);
  /** @deprecated Use `members.remove`. */
  readonly memberRemove = this.members.remove.bind(this.members);
  /** @deprecated Use `members.update`. */
  readonly memberUpdate = this.members.update.bind(this.members);
  /** @deprecated Use `members.promote`. */
  readonly memberPromote = this.members.promote.bind(this.members);
  /** @deprecated Use `members.list`. */
  readonly memberList = this.members.list.bind(this.members);
  /** @deprecated Use `maintenance.alarm`. */
  readonly alarm = this.maintenance.alarm.bind(this.maintenance);
  /** @deprecated Use `maintenance.status`. */
  readonly status = this.maintenance.status.bind(this.maintenance);
  /** @deprecated Use `maintenance.defragment`. */
  readonly defragment = this.maintenance.defragment.bind(this.maintenance);
  /** @deprecated Use `maintenance.hash`. */
  readonly hash = this.maintenance.hash.bind(this.maintenance);
  /** @deprecated Use `maintenance.hashKv`. */
  readonly hashKv = this.maintenance.hashKv.bind(this.maintenance);
  /** @deprecated Use `maintenance.snapshot`. */
  readonly snapshot = this.maintenance.snapshot.bind(this.maintenance);
  /** @deprecated Use `maintenance.moveLeader`. */
  readonly moveLeader = this.maintenance.moveLeader.bind(this.maintenance);
  /** @deprecated Use `versions.downgrade`. */
  readonly downgrade = this.versions.downgrade.bind(this.versions);
  /** @deprecated Use `users.authEnable`. */
  readonly authEnable = this.users.authEnable;
  /** @deprecated Use `users.authDisable`. */
  readonly authDisable = this.users.authDisable;
  /** @deprecated Use `users.authStatus`. */
  readonly authStatus = this.users.authStatus;
  /** @deprecated Use `users.authenticate`. */
  readonly authenticate = this.users.authenticate;
  /** @deprecated Use `users.userAdd`. */
  readonly userAdd = this.users.userAdd;
  /** @deprecated Use `users.userGet`. */
  readonly userGet = this.users.userGet;
  /** @deprecated Use `users.userList`. */
  readonly userList = this.users.userList;
  /** @deprecated Use `users.userDelete`. */
  readonly userDelete = this.users.userDelete;
  /** @deprecated Use `users.userChangePassword`. */
  readonly userChangePassword = this.users.userChangePassword;
  /** @deprecated Use `users.userGrantRole`. */
  readonly userGrantRole = this.users.userGrantRole;
  /** @deprecated Use `users.userRevokeRole`. */
  readonly userRevokeRole = this.users.userRevokeRole;
  /** @deprecated Use `users.roleAdd`. */
  readonly roleAdd = this.users.roleAdd;
  /** @deprecated Use `users.roleGet`. */
  readonly roleGet = this.users.roleGet;
  /** @deprecated Use `users.roleList`. */
  readonly roleList = this.users.roleList;
  /** @deprecated Use `users.roleDelete`. */
  readonly roleDelete = this.users.roleDelete;
  /** @deprecated Use `users.roleGrantPermission`. */
  readonly roleGrantPermission = this.users.roleGrantPermission;
  /** @deprecated Use `users.roleRevokePermission`. */
  readonly roleRevokePermission = this.users.roleRevokePermission;
}

/** An encoded RangeResponse. `pieces` has all of it, so there is never a `rest`. */
interface EncodedRange {
  readonly pieces: readonly Uint8Array[];
  readonly count: number;
  readonly more: boolean;
  readonly rest?: { readonly byteLength: number; pieces(): Iterable<readonly Uint8Array[]> } | undefined;
}
