/**
 * Applies requests deterministically: every member computes the same result from the log. Each request passes the same
 * steps in the same order: permission, alarms, the operation itself, and the quota, which does not block the write but
 * reports that space is short, so that the alarm is raised.
 *
 * An EtcdError is a valid result, because it follows from the entry and the state before it. Any other exception means
 * that this member has diverged from the others; it propagates and ends the process.
 */
import {
  AlarmAction,
  type AlarmRequest,
  type AlarmResponse,
  AlarmType,
  type CompactionRequest,
  EtcdError,
  type LeaseGrantRequest,
} from "@etcd-ts/client/wire";
import type { AuthStore } from "../../auth/index.ts";
import { hexId } from "../../lib/bytes.ts";
import type { Logger } from "../../lib/log.ts";
import type { Lessor } from "../../lease/index.ts";
import type { Cluster } from "../../membership/index.ts";
import type { MvccStore } from "../../mvcc/index.ts";
import type { InternalRaftRequest, LeaseCheckpointRequest } from "../../pb/etcdserverpb.ts";
import type { BackendTxn } from "../../storage/index.ts";
import { type AlarmStore, alarmName } from "./alarms.ts";
import { costOfPut, costOfTxn, LEASE_OVERHEAD_BYTES, type Quota } from "./quota.ts";

export interface ApplyDeps {
  readonly store: MvccStore;
  readonly lessor: Lessor;
  readonly cluster: Cluster;
  readonly alarms: AlarmStore;
  readonly quota: Quota;
  readonly auth: AuthStore;
  readonly logger: Logger;
}

/** Result for the waiting caller. `response` has no header yet. */
export interface ApplyResult {
  readonly response?: unknown;
  readonly error?: Error | undefined;
  /** For a compaction: resolves when the old revisions have been deleted. */
  readonly compacted?: Promise<void> | undefined;
  /** For a write that takes several slices: runs the next one. Only the last result is for the caller. */
  readonly resume?: (() => ApplyResult) | undefined;
}

export interface ApplyOptions {
  /** Log index of the entry. */
  readonly index: number;
  /** Whether a local caller waits; some responses are only computed for it. */
  readonly isAwaited: boolean;
}

/** Applies one v3 request within the open backend batch. */
export function applyRequest(
  deps: ApplyDeps,
  tx: BackendTxn,
  request: InternalRaftRequest,
  options: ApplyOptions,
): ApplyResult {
  try {
    if (applyMembership(deps, tx, request)) return {};
    if (deps.auth.isEnabled) deps.auth.checkApply(request, request.header);
    refuseByAlarm(deps.alarms, request);
    return applyOperation(deps, tx, request, options);
  } catch (error) {
    if (error instanceof EtcdError) return { error };
    throw error;
  }
}

/** Applies the cluster requests of 3.6. Also called for replayed entries, with `tx` undefined. */
export function applyMembership(
  deps: Pick<ApplyDeps, "cluster">,
  tx: BackendTxn | undefined,
  request: InternalRaftRequest,
): boolean {
  const { cluster } = deps;
  if (request.clusterVersionSet) {
    cluster.setVersion(tx, request.clusterVersionSet.ver);
    return true;
  }
  if (request.clusterMemberAttrSet) {
    const { memberId, memberAttributes } = request.clusterMemberAttrSet;
    cluster.updateAttributes(tx, memberId, {
      name: memberAttributes?.name ?? "",
      clientUrls: memberAttributes?.clientUrls ?? [],
    });
    return true;
  }
  if (request.downgradeInfoSet) {
    const { enabled, ver } = request.downgradeInfoSet;
    cluster.setDowngradeInfo(tx, { enabled, targetVersion: enabled ? ver : "" });
    return true;
  }
  return false;
}

function refuseByAlarm(alarms: AlarmStore, request: InternalRaftRequest): void {
  if (alarms.has(AlarmType.Corrupt)) {
    if (
      request.range ||
      request.put ||
      request.deleteRange ||
      request.txn ||
      request.compaction ||
      request.leaseGrant ||
      request.leaseRevoke
    ) {
      throw new EtcdError("Corrupt");
    }
  }
  if (alarms.has(AlarmType.NoSpace)) {
    if (request.put || request.leaseGrant || (request.txn && costOfTxn(request.txn) > 0)) {
      throw new EtcdError("NoSpace");
    }
  }
}

function applyOperation(
  deps: ApplyDeps,
  tx: BackendTxn,
  request: InternalRaftRequest,
  options: ApplyOptions,
): ApplyResult {
  const { store, lessor, quota } = deps;
  if (request.put) {
    const fitsQuota = quota.allows(costOfPut(request.put));
    return orNoSpace(fitsQuota, { response: store.put(tx, request.put) });
  }
  // These requests change nothing, and this member never proposes them.
  if (request.range || request.downgradeVersionTest) return {};
  if (request.deleteRange) return store.deleteRange(tx, request.deleteRange, options.isAwaited);
  if (request.txn) {
    const fitsQuota = quota.allows(costOfTxn(request.txn));
    return orNoSpace(fitsQuota, store.txn(tx, request.txn, options.isAwaited));
  }
  if (request.compaction) return applyCompaction(store, tx, request.compaction);
  if (request.leaseGrant) {
    const fitsQuota = quota.allows(LEASE_OVERHEAD_BYTES);
    return orNoSpace(fitsQuota, applyLeaseGrant(lessor, tx, request.leaseGrant));
  }
  if (request.leaseRevoke) {
    const { id } = request.leaseRevoke;
    if (!lessor.has(id)) throw new EtcdError("LeaseNotFound");
    return finishRevocation(lessor, tx, id, store.deleteLeaseKeys(tx, id));
  }
  if (request.leaseCheckpoint) return applyLeaseCheckpoint(lessor, tx, request.leaseCheckpoint);
  if (request.alarm) return { response: applyAlarm(deps, tx, request.alarm) };
  const response = deps.auth.apply(tx, request, options.index);
  if (response !== undefined) return { response };
  throw new Error("log entry contains no known request type");
}

/** Removes the lease after the last slice that deletes its keys. */
function finishRevocation(lessor: Lessor, tx: BackendTxn, id: bigint, { resume }: ApplyResult): ApplyResult {
  if (resume) return { resume: () => finishRevocation(lessor, tx, id, resume()) };
  lessor.revoke(tx, id);
  return { response: {} };
}

function orNoSpace(fitsQuota: boolean, result: ApplyResult): ApplyResult {
  if (fitsQuota) return result;
  const { resume } = result;
  return resume ? { resume: () => orNoSpace(false, resume()) } : { ...result, error: new EtcdError("NoSpace") };
}

function applyCompaction(store: MvccStore, tx: BackendTxn, request: CompactionRequest): ApplyResult {
  const { done } = store.compact(tx, request.revision);
  return { response: {}, compacted: done };
}

function applyLeaseGrant(lessor: Lessor, tx: BackendTxn, request: LeaseGrantRequest): ApplyResult {
  const ttl = lessor.grant(tx, { id: request.id, ttlSeconds: request.ttl });
  return { response: { id: request.id, ttl, error: "" } };
}

function applyLeaseCheckpoint(lessor: Lessor, tx: BackendTxn, request: LeaseCheckpointRequest): ApplyResult {
  for (const checkpoint of request.checkpoints) {
    lessor.checkpoint(tx, checkpoint.id, checkpoint.remainingTtl);
  }
  return { response: {} };
}

function applyAlarm(deps: ApplyDeps, tx: BackendTxn, request: AlarmRequest): AlarmResponse {
  const { alarms, logger } = deps;
  const alarm = { memberId: request.memberId, alarm: request.alarm };
  switch (request.action) {
    case AlarmAction.Get:
      return { header: undefined, alarms: alarms.get(request.alarm) };
    case AlarmAction.Activate: {
      if (request.alarm === AlarmType.None) break;
      const isFirst = !alarms.has(request.alarm);
      alarms.activate(tx, alarm);
      if (isFirst) {
        logger.warn("alarm raised", { alarm: alarmName(request.alarm), from: hexId(request.memberId) });
      }
      return { header: undefined, alarms: [alarm] };
    }
    case AlarmAction.Deactivate: {
      if (!alarms.deactivate(tx, alarm)) break;
      if (!alarms.has(request.alarm)) {
        logger.warn("alarm disarmed", { alarm: alarmName(request.alarm), from: hexId(request.memberId) });
      }
      return { header: undefined, alarms: [alarm] };
    }
  }
  return { header: undefined, alarms: [] };
}
