/**
 * Applies requests deterministically: every member computes the same result from the log. Each request passes the same
 * steps in the same order: permission, alarms, the operation itself, and the quota. A write that exceeds the quota is
 * still applied, but its result is NoSpace, which raises the alarm.
 *
 * An EtcdError is a valid result, because it follows from the entry and the state before it. Any other exception means
 * that this member has diverged from the others; it propagates and ends the process.
 */
import { AlarmAction, type AlarmMember, type AlarmRequest, AlarmType, EtcdError } from "@etcd-ts/client/wire";
import type { AuthStore } from "../../auth/index.ts";
import { hexId } from "../../lib/bytes.ts";
import type { Logger } from "../../lib/log.ts";
import type { Lessor } from "../../lease/index.ts";
import type { InternalRaftRequest } from "../../pb/etcdserverpb.ts";
import type { BackendTxn } from "../../storage/index.ts";
import { checkAdmission, OWN_RULES } from "./admission.ts";
import { alarmName } from "./alarms.ts";
import { costOfPut, costOfTxn, LEASE_OVERHEAD_BYTES } from "./quota.ts";
import type { StateMachine } from "./state-machine.ts";

export interface ApplyDeps extends Omit<StateMachine, "auth" | "backend" | "quota"> {
  readonly quota: Pick<StateMachine["quota"], "allows">;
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
  /** Whether a local caller waits for the result; some responses are computed only in that case. */
  readonly isAwaited: boolean;
  /** The other members apply this request although this server's rules refuse it (disputes.ts). */
  readonly isAdmitted?: boolean;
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
    const mayBeRefused = deps.auth.isEnabled || deps.alarms.isAnyActive;
    if (mayBeRefused && !options.isAdmitted) checkAdmission(deps, request, OWN_RULES);
    return applyOperation(deps, tx, request, options);
  } catch (error) {
    if (error instanceof EtcdError) return { error };
    throw error;
  }
}

/** Applies the cluster requests of 3.6. Also called for replayed entries, with `tx` undefined. */
export function applyMembership(
  { cluster }: Pick<ApplyDeps, "cluster">,
  tx: BackendTxn | undefined,
  request: InternalRaftRequest,
): boolean {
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
  if (request.compaction) return { response: {}, compacted: store.compact(tx, request.compaction.revision).done };
  if (request.leaseGrant) {
    const fitsQuota = quota.allows(LEASE_OVERHEAD_BYTES);
    const { id } = request.leaseGrant;
    const ttl = lessor.grant(tx, { id, ttlSeconds: request.leaseGrant.ttl });
    return orNoSpace(fitsQuota, { response: { id, ttl, error: "" } });
  }
  if (request.leaseRevoke) {
    const { id } = request.leaseRevoke;
    if (!lessor.has(id)) throw new EtcdError("LeaseNotFound");
    return finishRevocation(lessor, tx, id, store.deleteLeaseKeys(tx, id));
  }
  if (request.leaseCheckpoint) {
    for (const { id, remainingTtl } of request.leaseCheckpoint.checkpoints) lessor.checkpoint(tx, id, remainingTtl);
    return { response: {} };
  }
  if (request.alarm) return { response: { header: undefined, alarms: applyAlarm(deps, tx, request.alarm) } };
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

/** Returns the alarms that were listed, raised or disarmed. */
function applyAlarm({ alarms, logger }: ApplyDeps, tx: BackendTxn, request: AlarmRequest): AlarmMember[] {
  const alarm = { memberId: request.memberId, alarm: request.alarm };
  const fields = { alarm: alarmName(request.alarm), from: hexId(request.memberId) };
  if (request.action === AlarmAction.Get) return alarms.get(request.alarm);
  if (request.action === AlarmAction.Activate && request.alarm !== AlarmType.None) {
    const isFirst = !alarms.has(request.alarm);
    alarms.activate(tx, alarm);
    if (isFirst) logger.warn("alarm raised", fields);
    return [alarm];
  }
  if (request.action === AlarmAction.Deactivate && alarms.deactivate(tx, alarm)) {
    if (!alarms.has(request.alarm)) logger.warn("alarm disarmed", fields);
    return [alarm];
  }
  return [];
}
