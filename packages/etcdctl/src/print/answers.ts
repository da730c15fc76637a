// The types of all responses that etcdctl prints, and the interface of an output format.
import type { Colors, ReadObject } from "@etcd-ts/cli";
import type * as wire from "@etcd-ts/client/wire";
import type { Json } from "../go/json.ts";

export interface HeaderOnly {
  readonly header: wire.ResponseHeader | undefined;
}

export interface WatchAnswer extends HeaderOnly {
  /** Undefined if the server rejected the watch. */
  readonly events: readonly wire.Event[] | undefined;
  readonly compactRevision: number;
  readonly canceled: boolean;
  readonly created: boolean;
}

export interface ChangedKeys {
  /** The revision before the changes; only if something was written. */
  readonly undoRevision?: number;
  /** Only if the command has stopped early: keys that are left, and how many of them may have been written. */
  readonly left?: number;
  readonly unconfirmed?: number;
  readonly put: number;
  readonly deleted: number;
  /** Number of keys that were skipped because another client wrote them after the comparison. */
  readonly conflicts: number;
  /** Of a rescue: the keys with each result. */
  readonly verdict?: Readonly<Record<string, readonly string[] | boolean>>;
}

export interface EndpointHealth {
  readonly endpoint: string;
  readonly health: boolean;
  /** Formatted as a Go duration. */
  readonly took: string;
  /** Empty if healthy. */
  readonly error: string;
}

export interface EndpointStatus {
  readonly endpoint: string;
  readonly status: wire.StatusResponse;
}

export interface EndpointHash {
  readonly endpoint: string;
  readonly hash: wire.HashKVResponse;
}

export interface Answers {
  get: wire.RangeResponse;
  put: wire.PutResponse;
  del: wire.DeleteRangeResponse;
  txn: wire.TxnResponse;
  watch: WatchAnswer;
  /** A past change of a key. */
  /** `audit`: who made the change. `isCompacted`: the cluster no longer has it. */
  history: wire.Event & {
    readonly audit?: { readonly line: object | undefined; readonly text: string } | undefined;
    /** From a backup repository. */
    readonly time?: { readonly ms: number; readonly earliestMs: number | undefined; readonly text: string } | undefined;
    /** The changes are those of several keys. */
    readonly showsKey?: boolean;
    readonly isCompacted?: boolean;
    /** Only an audit log tells of it, without the value. */
    readonly isOnlyLogged?: boolean;
    /** The logged change may have concerned other keys only. */
    readonly isUncertain?: boolean;
  };
  /** A change that a command would make. */
  preview: wire.Event;
  changed: ChangedKeys;
  leaseGrant: wire.LeaseGrantResponse;
  leaseRevoke: HeaderOnly & { readonly id: bigint };
  leaseKeepAlive: wire.LeaseKeepAliveResponse;
  leaseTimeToLive: wire.LeaseTimeToLiveResponse & { readonly withKeys: boolean };
  leaseList: wire.LeaseLeasesResponse;
  memberAdd: wire.MemberAddResponse;
  memberUpdate: wire.MemberUpdateResponse & { readonly id: bigint };
  memberRemove: wire.MemberRemoveResponse & { readonly id: bigint };
  memberPromote: wire.MemberPromoteResponse & { readonly id: bigint };
  memberList: wire.MemberListResponse;
  endpointHealth: readonly EndpointHealth[];
  endpointStatus: readonly EndpointStatus[];
  endpointHash: readonly EndpointHash[];
  alarm: wire.AlarmResponse;
  moveLeader: HeaderOnly & { readonly from: bigint; readonly to: bigint };
  /** `action` is the name of the subcommand. */
  downgrade: wire.DowngradeResponse & { readonly action: string };
  authStatus: wire.AuthStatusResponse;
  /** A change of a user or a role; `message` is the output of the simple format. */
  authChange: HeaderOnly & { readonly message: string };
  userGet: wire.AuthUserGetResponse & { readonly user: string };
  userList: wire.AuthUserListResponse;
  roleGet: wire.AuthRoleGetResponse & { readonly role: string };
  roleList: wire.AuthRoleListResponse;
  /** Result of a command that etcdctl 3.5 does not have. */
  report: { readonly text: string; readonly json: Json };
}

export type AnswerKind = keyof Answers;

export interface PrintOptions {
  /** Print only the values (simple and yaml formats). */
  readonly valueOnly?: boolean;
  /** Print `metadata.managedFields` of Kubernetes objects (yaml format). */
  readonly managedFields?: boolean;
  /** Decodes values to objects, so that their changes can be printed field by field. */
  readonly readObject?: ReadObject;
}

/** The output streams and settings that a format prints with. */
export interface PrintTarget extends PrintOptions {
  /** Whether an earlier response was printed. */
  readonly hasPrinted: boolean;
  /** Appends text or bytes to standard output. */
  out(piece: string | Uint8Array): void;
  errLine(line: string): void;
  /** Print bytes as \x61\x62; some formats also print IDs in hexadecimal. */
  readonly hex: boolean;
  readonly colors: Colors;
  readonly errColors: Colors;
  /** Whether standard output is a terminal, so that users' text must be escaped. */
  readonly isTty: boolean;
  /** Escapes a key, name or address for a terminal; unchanged for a pipe. */
  text(text: string): string;
  /** The same for standard error. */
  errText(text: string): string;
  /** Width of the terminal that standard output goes to. */
  readonly columns: number | undefined;
}

/** Prints a range page by page; the output is the same as for the whole range at once. */
export interface PagedRange {
  first?(target: PrintTarget, page: wire.RangeResponse): void;
  keys(target: PrintTarget, kvs: readonly wire.KeyValue[], isFirst: boolean): void;
  last?(target: PrintTarget, total: { readonly more: boolean; readonly count: number }, hasKeys: boolean): void;
}

/** Printers by kind of response; a kind without a printer is not supported by the format. */
export type Format = { readonly [K in AnswerKind]?: (target: PrintTarget, answer: Answers[K]) => void } & {
  readonly pagedRange?: PagedRange;
  readonly isForPeople?: true;
  readonly rangeParts?: readonly RangePart[];
};

export type RangePart = "count" | "values";

/** Prints a whole range as one page. */
export function printRange({ first, keys, last }: PagedRange, target: PrintTarget, range: wire.RangeResponse): void {
  first?.(target, range);
  keys(target, range.kvs, true);
  last?.(target, range, range.kvs.length > 0);
}

/** Prints the response to one operation of a transaction as the corresponding command would. */
export function printOperation(format: Format, target: PrintTarget, { response }: wire.ResponseOp): void {
  if (response?.kind === "responseRange") format.get?.(target, response.value);
  else if (response?.kind === "responsePut") format.put?.(target, response.value);
  else if (response?.kind === "responseDeleteRange") format.del?.(target, response.value);
  else if (response?.kind === "responseTxn") format.txn?.(target, response.value);
}

/** Returns the name of an enum value as Go prints it. */
export const enumName = ({ nameOf }: wire.EnumInfo, value: number): string => nameOf[value] ?? String(value);
