/**
 * Decides whether a committed request may be applied: its permissions, and the alarms. Releases of etcd differ in these
 * rules (docs/reference/compatibility.md lists them), so each function takes the rules of one release.
 */
import { AlarmType, EtcdError, type RequestOp, type TxnRequest } from "@etcd-ts/client/wire";
import { type AuthStore, isNameTooLong } from "../../auth/index.ts";
import { compareVersions, parseVersion, type Version } from "../../membership/index.ts";
import { type MvccStore, readsPastRevision } from "../../mvcc/index.ts";
import type { InternalRaftRequest } from "../../pb/etcdserverpb.ts";
import type { AlarmStore } from "./alarms.ts";
import { costOfTxn } from "./quota.ts";

/** For each rule, the first release of each series that has it. Series after the last one listed have it too. */
const FIRST_RELEASES = {
  /** The operations of a nested Txn need permissions. */
  checksNestedTxn: ["3.4.42", "3.5.28", "3.6.9"],
  /** A put in a Txn needs READ for `prev_kv`, and WRITE on the other keys of its lease. */
  checksPutInTxn: ["3.4.44", "3.5.30", "3.6.11"],
  /** NOSPACE refuses the puts of a nested Txn. */
  countsNestedTxn: ["3.5.33", "3.6.14", "3.7.1"],
  /** Without it, the last change of an alarm replaces all checks, until the member restarts. */
  keepsChecksAfterAlarm: ["3.5.36"],
  /** The ranges of a writing Txn are checked. Without it, only the member whose client waits checks them. */
  checksUnusedRanges: ["3.7.0"],
  /** Names of users and roles must fit into a key of LMDB. */
  limitsNames: [],
} as const satisfies Record<string, readonly string[]>;

export type Rules = Readonly<Record<keyof typeof FIRST_RELEASES, boolean>>;

const rulesWhere = (holds: (firstReleases: readonly string[]) => boolean): Rules =>
  Object.fromEntries(Object.entries(FIRST_RELEASES).map(([rule, releases]) => [rule, holds(releases)])) as Rules;

export const OWN_RULES = rulesWhere(() => true);
const OLDEST_RULES = rulesWhere(() => false);

/** Returns the rules of a release of etcd. */
export function rulesOf(version: Version): Rules {
  return rulesWhere((texts) => {
    const releases = texts.flatMap((text) => parseVersion(text) ?? []);
    const first = releases.find(({ minor }) => minor === version.minor) ?? releases.at(-1);
    return first !== undefined && compareVersions(version, first) >= 0;
  });
}

export interface AdmissionDeps {
  readonly auth: AuthStore;
  readonly alarms: AlarmStore;
  /** If given, the revisions that a Txn reads are checked too. No long write may be running. */
  readonly store?: Pick<MvccStore, "checkTxn"> | undefined;
}

const REFUSED_IF_CORRUPT = ["range", "put", "deleteRange", "txn", "compaction", "leaseGrant", "leaseRevoke"] as const;

/** Throws the EtcdError with which a member that follows these rules refuses the request. */
export function checkAdmission({ alarms, auth }: AdmissionDeps, request: InternalRaftRequest, rules: Rules): void {
  const change = rules.keepsChecksAfterAlarm ? undefined : alarms.lastChange;
  const txn = request.txn && rules !== OWN_RULES ? checkedPart(request.txn, rules) : undefined;
  if (auth.isEnabled && !change?.isRaised) auth.checkApply(txn ? { ...request, txn } : request, request.header);
  if (!alarms.isAnyActive || change?.isRaised === false) return;
  const isActive = (type: number): boolean => (change ? change.type === type : alarms.has(type));
  if (isActive(AlarmType.Corrupt) && REFUSED_IF_CORRUPT.some((key) => request[key])) throw new EtcdError("Corrupt");
  if (!isActive(AlarmType.NoSpace)) return;
  const counted = request.txn && (rules.countsNestedTxn ? request.txn : without("requestTxn", request.txn));
  if (request.put || request.leaseGrant || (counted && costOfTxn(counted) > 0)) throw new EtcdError("NoSpace");
}

/** Returns the error with which a member that follows these rules refuses the request; undefined if it admits it. */
export function refusalBy(deps: AdmissionDeps, request: InternalRaftRequest, rules: Rules): EtcdError | undefined {
  try {
    checkAdmission(deps, request, rules);
    const { txn } = request;
    if (txn && readsPastRevision(txn)) deps.store?.checkTxn(rules.checksUnusedRanges ? txn : withoutRanges(txn));
  } catch (error) {
    if (error instanceof EtcdError) return error;
    throw error;
  }
  return rules.limitsNames && addsLongName(request) ? new EtcdError("InvalidAuthManagement") : undefined;
}

/** Returns this server's refusal if some release of etcd would apply the request; otherwise undefined. */
export function disputedRefusal(deps: AdmissionDeps, request: InternalRaftRequest): EtcdError | undefined {
  if (CHANGES_NOTHING.some((key) => request[key])) return undefined;
  const refusal = refusalBy(deps, request, OWN_RULES);
  const isAdmittedBy = (rules: Rules): boolean => !refusalBy(deps, request, rules);
  const isDisputed = refusal && [OLDEST_RULES, { ...OLDEST_RULES, keepsChecksAfterAlarm: true }].some(isAdmittedBy);
  return isDisputed ? refusal : undefined;
}

/** Returns the refusal of a request that must not reach the log: it is disputed, or would only fill a full disk. */
export function refusalBeforeLog(deps: AdmissionDeps, request: InternalRaftRequest): EtcdError | undefined {
  const refusal = deps.alarms.isAnyActive ? refusalBy(deps, request, OWN_RULES) : undefined;
  return refusal?.kind === "NoSpace" ? refusal : disputedRefusal(deps, request);
}

const CHANGES_NOTHING = ["range", "authStatus", "authUserGet", "authUserList", "authRoleGet", "authRoleList"] as const;

export function addsLongName({ authUserAdd, authRoleAdd }: InternalRaftRequest): boolean {
  return isNameTooLong((authUserAdd ?? authRoleAdd)?.name ?? "");
}

/** Returns a Txn as etcd applies it when no client waits for it. Nested ranges stay. */
export const withoutRanges = (txn: TxnRequest): TxnRequest => without("requestRange", txn);

function without(kind: NonNullable<RequestOp["request"]>["kind"], txn: TxnRequest): TxnRequest {
  const isKept = ({ request }: RequestOp): boolean => request?.kind !== kind;
  return { compare: txn.compare, success: txn.success.filter(isKept), failure: txn.failure.filter(isKept) };
}

/** Returns the part of a Txn whose permissions these rules check. */
function checkedPart(whole: TxnRequest, rules: Rules): TxnRequest {
  const read = rules.checksUnusedRanges ? whole : withoutRanges(whole);
  const { compare, success, failure } = rules.checksNestedTxn ? read : without("requestTxn", read);
  const checked = ({ request }: RequestOp): RequestOp => {
    if (request?.kind === "requestTxn")
      return { request: { ...request, value: checkedPart(request.value, { ...rules, checksUnusedRanges: true }) } };
    if (request?.kind !== "requestPut" || rules.checksPutInTxn) return { request };
    return { request: { ...request, value: { ...request.value, lease: 0n, prevKv: false } } };
  };
  return { compare, success: success.map(checked), failure: failure.map(checked) };
}
