/**
 * Describes requests for the audit log (docs/reference/formats.md). Each function returns JSON members with a leading
 * comma. Fields are picked one by one, so that no value, password or token can get into a line.
 */
import { isUtf8 } from "node:buffer";
import { auditString } from "@etcd-ts/formats/audit";
import type * as wire from "@etcd-ts/client/wire";
import { AlarmAction, PermissionType } from "@etcd-ts/client/wire";
import { asBuffer, compareBytes, hex16, hexId, keyString, prefixEnd } from "../../lib/bytes.ts";
import type { InternalRaftRequest } from "../../pb/etcdserverpb.ts";
import { alarmName } from "../apply/alarms.ts";
import { AUDIT_KEYS_MAX, AUDIT_TEXT_BYTES_MAX } from "../limits.ts";

export const textField = (name: string, text: string): string =>
  `,"${name}":${auditString(text.length > AUDIT_TEXT_BYTES_MAX ? `${text.substring(0, AUDIT_TEXT_BYTES_MAX)}...` : text)}`;

function bytesField(name: string, whole: Uint8Array): string {
  const bytes = whole.length > AUDIT_TEXT_BYTES_MAX ? whole.subarray(0, AUDIT_TEXT_BYTES_MAX) : whole;
  let isPlain = true;
  for (let at = 0; isPlain && at < bytes.length; at++) {
    const byte = bytes[at] as number;
    isPlain = byte >= 0x20 && byte < 0x7f && byte !== 0x22 && byte !== 0x5c;
  }
  if (isPlain) return `"${name}":"${keyString(bytes)}"`;
  return isUtf8(bytes)
    ? `"${name}":${auditString(asBuffer(bytes).toString("utf8"))}`
    : `"${name}Base64":"${asBuffer(bytes).toString("base64")}"`;
}

export interface Keys {
  readonly key: Uint8Array;
  readonly rangeEnd?: Uint8Array | undefined;
}

/** Returns one element of `keys`. */
export function keyItem(type: string, { key, rangeEnd }: Keys, more = ""): string {
  const end = rangeEnd?.length ? `,${bytesField("end", rangeEnd)}` : "";
  const isCut = key.length > AUDIT_TEXT_BYTES_MAX || (rangeEnd?.length ?? 0) > AUDIT_TEXT_BYTES_MAX;
  return `{"type":"${type}",${bytesField("key", key)}${end}${isCut ? ',"cut":true' : ""}${more}}`;
}

export function keysField(items: readonly string[]): string {
  if (items.length <= AUDIT_KEYS_MAX) return `,"keys":[${items.join(",")}]`;
  return `,"keys":[${items.slice(0, AUDIT_KEYS_MAX).join(",")}],"moreKeys":true`;
}

const leaseField = (id: bigint): string => `,"lease":"${hex16(id)}"`;

const putItem = (put: wire.PutRequest): string =>
  keyItem("put", put, put.lease !== 0n ? leaseField(put.lease) : put.ignoreLease ? ',"ignoreLease":true' : "");

const deleteItem = (request: Keys, response: wire.DeleteRangeResponse | undefined): string =>
  keyItem("delete", request, response ? `,"deleted":${response.deleted}` : "");

/** Returns whether a read of these keys is to be logged. */
export type ReadFilter = (keys: Keys) => boolean;

export function readFilter(prefixes: readonly Uint8Array[]): ReadFilter {
  const intervals = prefixes.map((prefix) => ({ start: prefix, end: prefixEnd(prefix) }));
  const isBelow = (key: Uint8Array, end: Uint8Array): boolean =>
    (end.length === 1 && end[0] === 0) || compareBytes(key, end) < 0;
  return ({ key, rangeEnd }) =>
    intervals.some(
      ({ start, end }) =>
        isBelow(key, end) && (rangeEnd?.length ? isBelow(start, rangeEnd) : compareBytes(start, key) <= 0),
    );
}

/** Returns whether all keys that a put, deletion or Txn may touch lie below one of the prefixes. */
export function prefixFilter(prefixes: readonly Uint8Array[], isLogged: ReadFilter) {
  const intervals = prefixes.map((prefix) => ({ start: prefix, end: prefixEnd(prefix) }));
  const isWithin = ({ key, rangeEnd }: Keys): boolean =>
    intervals.some(
      ({ start, end }) =>
        compareBytes(start, key) <= 0 &&
        compareBytes(key, end) < 0 &&
        (!rangeEnd?.length || (compareBytes(key, rangeEnd) < 0 && compareBytes(rangeEnd, end) <= 0)),
    );
  const isReadWithin = (keys: Keys): boolean => isWithin(keys) && !isLogged(keys);
  const isOperationWithin = ({ request }: wire.RequestOp): boolean => {
    if (request?.kind === "requestTxn") return isTxnWithin(request.value);
    return request !== undefined && (request.kind === "requestRange" ? isReadWithin : isWithin)(request.value);
  };
  const isTxnWithin = ({ compare, success, failure }: wire.TxnRequest): boolean =>
    compare.every(isReadWithin) && success.every(isOperationWithin) && failure.every(isOperationWithin);
  return ({ put, deleteRange, txn }: InternalRaftRequest): boolean => {
    const keys = put ?? deleteRange;
    return keys ? isWithin(keys) : txn !== undefined && isTxnWithin(txn);
  };
}

/** With a response, lists the operations that have run; without one, those of both branches. */
export function txnItems(
  request: wire.TxnRequest,
  response: wire.TxnResponse | undefined,
  isLogged: ReadFilter,
  items: string[] = [],
): string[] {
  const chosen = response?.succeeded ? request.success : request.failure;
  const operations = response ? chosen : [...request.success, ...request.failure];
  for (let at = 0; at < operations.length && items.length <= AUDIT_KEYS_MAX; at++) {
    const operation = operations[at]?.request;
    // A response has the kind of its request.
    const answer = response?.responses[at]?.response?.value as never;
    if (operation?.kind === "requestPut") items.push(putItem(operation.value));
    else if (operation?.kind === "requestDeleteRange") items.push(deleteItem(operation.value, answer));
    else if (operation?.kind === "requestTxn") txnItems(operation.value, answer, isLogged, items);
    else if (operation && isLogged(operation.value)) items.push(keyItem("get", operation.value));
  }
  for (const compare of request.compare) {
    if (items.length <= AUDIT_KEYS_MAX && isLogged(compare)) items.push(keyItem("compare", compare));
  }
  return items;
}

const ofUser = ({ name }: { name: string }): string => textField("targetUser", name);
const ofRole = ({ role }: { role: string }): string => textField("role", role);
const ofRoleName = ({ name }: { name: string }): string => textField("role", name);
const ofMember = ({ id }: { id: bigint }): string => `,"targetMember":"${hexId(id)}"`;
const ofUrls = ({ peerUrls }: { peerUrls: readonly string[] }): string => textField("peerURLs", peerUrls.join(","));
const ofName = ({ name }: { name: Uint8Array }): string => keysField([keyItem("get", electionKeys(name))]);
const ofRead = (request: Keys): string => keysField([keyItem("get", request)]);
const ofLeader = ({ leader }: { leader: Keys | undefined }): string =>
  leader ? keysField([keyItem("put", leader)]) : "";

/** Returns the keys of a lock or an election. */
export function electionKeys(name: Uint8Array): Keys {
  const key = Buffer.concat([name, Buffer.from("/")]);
  return { key, rangeEnd: prefixEnd(key) };
}

type Describe = (request: never, response: never, isLogged: ReadFilter) => string;

/** By the name of the gRPC method. A response is given only after a successful apply. */
const DESCRIPTIONS: Readonly<Record<string, Describe>> = {
  Put: (request: wire.PutRequest) => `,"keys":[${putItem(request)}]`,
  DeleteRange: (request: Keys, response?: wire.DeleteRangeResponse) => keysField([deleteItem(request, response)]),
  Txn: (request: wire.TxnRequest, response: wire.TxnResponse | undefined, isLogged) =>
    `${response ? `,"succeeded":${response.succeeded}` : ""}${keysField(txnItems(request, response, isLogged))}`,
  Range: ofRead,
  RangeStream: ofRead,
  Watch: ofRead,
  Compact: ({ revision }: wire.CompactionRequest) => `,"compactRevision":${revision}`,
  LeaseGrant: ({ id, ttl }: wire.LeaseGrantRequest) => `${leaseField(id)},"ttl":${ttl}`,
  LeaseRevoke: ({ id }: { id: bigint }) => leaseField(id),
  LeaseTimeToLive: ({ id }: { id: bigint }) => leaseField(id),
  Alarm: ({ action, alarm, memberId }: wire.AlarmRequest) =>
    action === AlarmAction.Get
      ? ""
      : `,"action":"${action === AlarmAction.Activate ? "raise" : "disarm"}"${textField("alarm", alarmName(alarm))}${ofMember({ id: memberId })}`,
  MoveLeader: ({ targetId }: wire.MoveLeaderRequest) => ofMember({ id: targetId }),
  Downgrade: ({ action, version }: wire.DowngradeRequest) =>
    `${textField("action", ["validate", "enable", "cancel"][action] ?? String(action))}${textField("version", version)}`,
  MemberAdd: (request: wire.MemberAddRequest & { id?: bigint }) =>
    `${request.id === undefined ? "" : ofMember({ id: request.id })}${ofUrls(request)},"learner":${request.isLearner}`,
  MemberUpdate: (request: wire.MemberUpdateRequest) => ofMember(request) + ofUrls(request),
  MemberRemove: ofMember,
  MemberPromote: ofMember,
  Authenticate: ofUser,
  UserAdd: ofUser,
  UserGet: ofUser,
  UserDelete: ofUser,
  UserChangePassword: ofUser,
  UserGrantRole: (request: wire.AuthUserGrantRoleRequest) => ofUser({ name: request.user }) + ofRole(request),
  UserRevokeRole: (request: wire.AuthUserRevokeRoleRequest) => ofUser(request) + ofRole(request),
  RoleAdd: ofRoleName,
  RoleGet: ofRole,
  RoleDelete: ofRole,
  RoleGrantPermission: ({ name, perm }: wire.AuthRoleGrantPermissionRequest) =>
    ofRoleName({ name }) + (perm ? keysField([keyItem(permissionName(perm.permType), perm)]) : ""),
  RoleRevokePermission: (request: wire.AuthRoleRevokePermissionRequest) =>
    ofRole(request) + keysField([keyItem("revoke", request)]),
  Lock: ofName,
  Unlock: (request: Keys) => keysField([keyItem("delete", request)]),
  Campaign: ofName,
  Leader: ofName,
  Observe: ofName,
  Proclaim: ofLeader,
  Resign: ofLeader,
};

const permissionName = (type: number): string =>
  type === PermissionType.Read ? "read" : type === PermissionType.Write ? "write" : "readwrite";

/** `request` and `response` are the messages of the method `op`. */
export function requestFields(op: string, request: unknown, response: unknown, isLogged: ReadFilter): string {
  return request === undefined ? "" : (DESCRIPTIONS[op]?.(request as never, response as never, isLogged) ?? "");
}
