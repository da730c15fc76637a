/** The requests of the log: what each may write, and a summary of all that is made in one pass. */
import {
  AlarmAction,
  type Compare,
  CompareResult,
  CompareTarget,
  type DeleteRangeRequest,
  type PutRequest,
  type TxnRequest,
} from "@etcd-ts/client/wire";
import { asV2Request, v2ChangeOf } from "../etcdserver/internal.ts";
import { equalBytes } from "../lib/bytes.ts";
import { countUpTo } from "../lib/sort.ts";
import { InternalRaftRequest } from "../pb/etcdserverpb.ts";
import { type Entry, EntryType } from "../pb/raftpb.ts";
import type { Attributes } from "../storage/index.ts";
import type { LogRemains } from "../storage/internal.ts";
import { digestOf, type Keys, sumOfPut } from "./keys.ts";
import type { Pace } from "./pace.ts";

/** One of the two branches of a transaction. */
export interface Branch {
  readonly txn: TxnRequest;
  readonly isSuccess: boolean;
  readonly parent: Branch | undefined;
}

/** A put or a deletion, which happens if its branch is chosen. */
export type Write = { readonly key: Uint8Array; readonly branch: Branch | undefined } & (
  | { readonly put: PutRequest; readonly deletion?: undefined }
  | { readonly put?: undefined; readonly deletion: DeleteRangeRequest }
);

/** Returns undefined for an entry without a request. Throws if the request cannot be decoded. */
export function requestOf({ type, data }: Entry): InternalRaftRequest | undefined {
  if (type !== EntryType.EntryNormal || !data || data.length === 0) return undefined;
  const v2 = asV2Request(data);
  return v2 ? InternalRaftRequest.create({ v2 }) : InternalRaftRequest.decode(data);
}

/** Returns the writes of all branches, and adds their conditions to `compares`. */
export function writesOf({ put, deleteRange, txn }: InternalRaftRequest, compares: Compare[] = []): Write[] {
  if (put) return [{ key: put.key, put, branch: undefined }];
  if (deleteRange) return [{ key: deleteRange.key, deletion: deleteRange, branch: undefined }];
  const writes: Write[] = [];
  const visit = (txn: TxnRequest, parent: Branch | undefined): void => {
    for (const compare of txn.compare) compares.push(compare);
    for (const isSuccess of [true, false]) {
      const branch = { txn, isSuccess, parent };
      for (const { request } of isSuccess ? txn.success : txn.failure) {
        if (request?.kind === "requestTxn") visit(request.value, branch);
        else if (request?.kind === "requestPut") writes.push({ key: request.value.key, put: request.value, branch });
        else if (request?.kind === "requestDeleteRange") {
          writes.push({ key: request.value.key, deletion: request.value, branch });
        }
      }
    }
  };
  if (txn) visit(txn, undefined);
  return writes;
}

/**
 * For a write on the sole condition that its key is unchanged, returns the revision of the key that the client has
 * seen, or 0 if the key must not exist. Kubernetes writes in no other way.
 */
export function seenRevisionOf({ key, branch }: Write): number | undefined {
  if (!branch?.isSuccess || branch.parent || branch.txn.compare.length !== 1) return undefined;
  const [{ key: compared, rangeEnd, result, target, targetUnion }] = branch.txn.compare as [Compare];
  if (result !== CompareResult.Equal || rangeEnd.length > 0 || !equalBytes(compared, key)) return undefined;
  if (target === CompareTarget.Mod) return targetUnion?.kind === "modRevision" ? targetUnion.value : 0;
  const isCounter = target === CompareTarget.Create || target === CompareTarget.Version;
  return isCounter && !targetUnion?.value ? 0 : undefined;
}

export const changesAuth = (request: InternalRaftRequest): boolean =>
  (request.authEnable ??
    request.authDisable ??
    request.authUserAdd ??
    request.authUserDelete ??
    request.authUserChangePassword ??
    request.authUserGrantRole ??
    request.authUserRevokeRole ??
    request.authRoleAdd ??
    request.authRoleDelete ??
    request.authRoleGrantPermission ??
    request.authRoleRevokePermission) !== undefined;

export const changesAlarm = ({ alarm }: InternalRaftRequest): boolean =>
  alarm !== undefined && alarm.action !== AlarmAction.Get;

/** Stands for several entries in {@link Requests.puts}. */
export const SEVERAL = -1;

export interface LeaseEvent {
  readonly index: number;
  /** Undefined for a revocation. */
  readonly ttl: number | undefined;
}

export interface NameEvent {
  readonly index: number;
  readonly table: "authUsers" | "authRoles";
  readonly name: string;
  readonly isAdded: boolean;
  /** The user who has sent the request. */
  readonly by: string;
}

/** Summary of the log. Its lists of indexes are ascending. */
export class Requests {
  /** The index of the entry that has a put, by the digest of the put. */
  readonly puts = new Map<number, number>();
  readonly putKeys = new Set<number>();
  /** Keys of puts that keep the value or the lease, whose rows therefore have another digest. */
  readonly inheriting = new Set<number>();
  readonly leaseEvents = new Map<bigint, LeaseEvent[]>();
  readonly revocations: number[] = [];
  readonly authChanges: number[] = [];
  readonly authDisables: number[] = [];
  readonly alarmChanges: number[] = [];
  readonly v2Requests: number[] = [];
  readonly confChanges: Entry[] = [];
  readonly attributes = new Map<bigint, Attributes>();
  /** Additions and deletions of users and roles. */
  readonly nameEvents: NameEvent[] = [];
  /** The highest revision that a client has compacted, or has seen on a key. */
  seenRevision = 0;
  readonly #withoutWrites: number[] = [];

  static async read(log: LogRemains, keys: Keys, pace: Pace): Promise<Requests> {
    const requests = new Requests();
    for (let at = 0; at < log.indexes.length; at++) {
      const entry = log.entryAt(at);
      if (entry.type === EntryType.EntryConfChange) requests.confChanges.push(entry);
      try {
        requests.#add(entry.index, requestOf(entry), keys);
      } catch {
        // Like a lost entry, it may have written anything. The replay reports it.
      }
      if (pace.isDue()) await pace.pause("decoding the log", log.bytesUpTo(at), log.bytes);
    }
    return requests;
  }

  #add(index: number, request: InternalRaftRequest | undefined, keys: Keys): void {
    const compares: Compare[] = [];
    const writes = request ? writesOf(request, compares) : [];
    if (writes.length === 0 && !request?.leaseRevoke) this.#withoutWrites.push(index);
    if (!request) return;
    const seen = writes[0] ? seenRevisionOf(writes[0]) : request.compaction?.revision;
    this.seenRevision = Math.max(this.seenRevision, seen ?? 0);
    for (const { key } of compares) keys.idOf(key);
    for (const { key, put } of writes) {
      const keyId = keys.idOf(key);
      if (!put) continue;
      this.putKeys.add(keyId);
      if (put.ignoreValue || put.ignoreLease) this.inheriting.add(keyId);
      const digest = digestOf(keyId, sumOfPut(put));
      this.puts.set(digest, (this.puts.get(digest) ?? index) === index ? index : SEVERAL);
    }
    const { leaseGrant, leaseRevoke, clusterMemberAttrSet, v2 } = request;
    const lease = (leaseGrant ?? leaseRevoke)?.id;
    if (lease !== undefined) {
      if (!this.leaseEvents.has(lease)) this.leaseEvents.set(lease, []);
      this.leaseEvents.get(lease)?.push({ index, ttl: leaseGrant?.ttl });
    }
    if (leaseRevoke) this.revocations.push(index);
    if (changesAuth(request)) this.authChanges.push(index);
    const { authUserAdd, authUserDelete, authRoleAdd, authRoleDelete } = request;
    const [user, role] = [(authUserAdd ?? authUserDelete)?.name, authRoleAdd?.name ?? authRoleDelete?.role];
    const name = user ?? role;
    if (name) {
      const [isAdded, by] = [(authUserAdd ?? authRoleAdd) !== undefined, request.header?.username ?? ""];
      this.nameEvents.push({ index, table: user ? "authUsers" : "authRoles", name, isAdded, by });
    }
    if (request.authDisable) this.authDisables.push(index);
    if (changesAlarm(request)) this.alarmChanges.push(index);
    if (v2) this.v2Requests.push(index);
    const change = v2 && v2ChangeOf(v2);
    if (change?.kind === "attributes") this.attributes.set(change.memberId, change.attributes);
    if (clusterMemberAttrSet?.memberAttributes) {
      this.attributes.set(clusterMemberAttrSet.memberId, clusterMemberAttrSet.memberAttributes);
    }
  }

  /** Returns how many revisions the entries after `after` and up to `last` can have made. Lost entries count too. */
  revisionsMax(after: number, last: number): number {
    return last - after - countBetween(this.#withoutWrites, after, last);
  }
}

/** Returns how many numbers of an ascending list are above `after` and at most `last`. */
export const countBetween = (ascending: readonly number[], after: number, last: number): number =>
  countUpTo(ascending, last) - countUpTo(ascending, after);
