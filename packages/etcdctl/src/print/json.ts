// Go's JSON encoding of the responses: field names and order of the .proto files, zero values omitted, bytes in base64.
import { hexId, terminalJson } from "@etcd-ts/cli";
import * as wire from "@etcd-ts/client/wire";
import { encodeJson, type Json, type JsonObject, omitEmpty } from "../go/json.ts";
import type { Answers, Format, PagedRange, PrintTarget } from "./answers.ts";
import { writeKeysJson } from "./keys-json.ts";

/** Returns the fields of a message that are not empty. */
function messageJson(codec: Pick<wire.Codec<unknown>, "fields">, message: object): JsonObject {
  if (codec === wire.KeyValue) return kvJson(message as wire.KeyValue);
  if (codec === wire.ResponseOp) return operationJson(message as wire.ResponseOp);
  const json: Record<string, Json | undefined> = {};
  for (const field of codec.fields) {
    const value = (message as Record<string, unknown>)[field.key];
    if (value !== undefined) json[field.name] = omitEmpty(fieldJson(field, value));
  }
  return json;
}

function fieldJson({ message, isRepeated }: wire.FieldInfo, value: unknown): Json {
  if (!message) return value as Json;
  const convert = (each: object): Json => messageJson(message(), each);
  return isRepeated ? (value as object[]).map(convert) : convert(value as object);
}

/** Go wraps the chosen field of a oneof in an object. */
function operationJson({ response }: wire.ResponseOp): JsonObject {
  const field = wire.ResponseOp.fields.find(({ key }) => key === response?.kind);
  return { Response: field ? { [field.name]: fieldJson(field, response?.value) } : null };
}

/** Returns the converter for one type of message. */
const jsonBy =
  <T extends object>(codec: wire.Codec<T>) =>
  (message: T): JsonObject =>
    messageJson(codec, message);

/** Faster than `messageJson`: a range may have millions of keys. `keys-json.ts` writes the same fields. */
export const kvJson = (kv: wire.KeyValue): JsonObject => ({
  key: omitEmpty(kv.key),
  create_revision: omitEmpty(kv.createRevision),
  mod_revision: omitEmpty(kv.modRevision),
  version: omitEmpty(kv.version),
  value: omitEmpty(kv.value),
  lease: omitEmpty(kv.lease),
});

export const eventJson = jsonBy(wire.Event);
export const memberJson = jsonBy(wire.Member);
const statusJson = jsonBy(wire.StatusResponse);
const hashJson = jsonBy(wire.HashKVResponse);
export const headerJson = (header: wire.ResponseHeader | undefined): JsonObject | undefined =>
  header && messageJson(wire.ResponseHeader, header);

/** Converts responses to JSON values; `hex` prints the IDs of a member list as hexadecimal strings. */
export const jsonOf: { readonly [K in keyof Answers]: (answer: Answers[K], hex: boolean) => Json } = {
  get: jsonBy(wire.RangeResponse),
  put: jsonBy(wire.PutResponse),
  del: jsonBy(wire.DeleteRangeResponse),
  txn: jsonBy(wire.TxnResponse),
  watch: (r) => ({
    Header: headerJson(r.header) ?? {},
    Events: r.events ? r.events.map(eventJson) : null,
    CompactRevision: r.compactRevision,
    Canceled: r.canceled,
    Created: r.created,
  }),
  history: (event) => ({
    ...eventJson(event),
    ...(event.time && { time: new Date(event.time.ms).toISOString() }),
    ...(event.time?.earliestMs !== undefined && { earliestTime: new Date(event.time.earliestMs).toISOString() }),
    ...(event.isCompacted && { compacted: true }),
    ...(event.isUncertain && { uncertain: true }),
    ...(event.audit && { audit: (event.audit.line as JsonObject | undefined) ?? null }),
  }),
  preview: eventJson,
  changed: (counts) => ({ ...counts }),
  leaseGrant: (r) => ({ ...headerJson(r.header), ID: r.id, TTL: r.ttl, Error: r.error }),
  leaseRevoke: jsonBy(wire.LeaseRevokeResponse),
  leaseKeepAlive: (r) => ({ ...headerJson(r.header), ID: r.id, TTL: r.ttl }),
  leaseTimeToLive: (r) => ({
    ...headerJson(r.header),
    id: r.id,
    ttl: r.ttl,
    "granted-ttl": r.grantedTtl,
    keys: r.keys.length === 0 ? null : r.keys,
  }),
  leaseList: (r) => ({ ...headerJson(r.header), leases: r.leases.map(({ id }) => ({ id })) }),
  memberAdd: jsonBy(wire.MemberAddResponse),
  memberUpdate: jsonBy(wire.MemberUpdateResponse),
  memberRemove: jsonBy(wire.MemberRemoveResponse),
  memberPromote: jsonBy(wire.MemberPromoteResponse),
  memberList: (r, hex) => (hex ? hexMemberList(r) : messageJson(wire.MemberListResponse, r)),
  endpointHealth: (all) =>
    all.map(({ endpoint, health, took, error }) => ({ endpoint, health, took, error: omitEmpty(error) })),
  endpointStatus: (all) => all.map(({ endpoint, status }) => ({ Endpoint: endpoint, Status: statusJson(status) })),
  endpointHash: (all) => all.map(({ endpoint, hash }) => ({ Endpoint: endpoint, HashKV: hashJson(hash) })),
  alarm: jsonBy(wire.AlarmResponse),
  moveLeader: jsonBy(wire.MoveLeaderResponse),
  downgrade: jsonBy(wire.DowngradeResponse),
  authStatus: jsonBy(wire.AuthStatusResponse),
  authChange: (r) => ({ header: headerJson(r.header) }),
  userGet: jsonBy(wire.AuthUserGetResponse),
  userList: jsonBy(wire.AuthUserListResponse),
  roleGet: jsonBy(wire.AuthRoleGetResponse),
  roleList: jsonBy(wire.AuthRoleListResponse),
  report: ({ json }) => json,
};

/**
 * As in etcdctl 3.5, --hex prints empty fields instead of omitting them, and spells clientURLS with a capital S.
 * It marks learners, as since 3.7.
 */
function hexMemberList(r: Answers["memberList"]): Json {
  const texts = (values: readonly string[]): Json => (values.length === 0 ? null : values);
  return {
    header: {
      cluster_id: hexId(r.header?.clusterId ?? 0n),
      member_id: hexId(r.header?.memberId ?? 0n),
      raft_term: r.header?.raftTerm ?? 0,
    },
    members: r.members.map((member) => ({
      ID: hexId(member.id),
      name: member.name,
      peerURLs: texts(member.peerUrls),
      clientURLS: texts(member.clientUrls),
      ...(member.isLearner && { isLearner: true }),
    })),
  };
}

const pagedRange: PagedRange = {
  first(target, { header }) {
    target.out(`{"header":${encodeJson(headerJson(header) ?? {})}`);
  },
  keys(target, kvs, isFirst) {
    if (kvs.length === 0) return;
    target.out(isFirst ? ',"kvs":[' : ",");
    writeKeysJson(kvs, target.out);
  },
  last(target, { more, count }, hasKeys) {
    target.out(`${hasKeys ? "]" : ""}${more ? ',"more":true' : ""}${count > 0 ? `,"count":${count}` : ""}}\n`);
  },
};

/** Returns a format that prints each response as a JSON value. */
export const formatOf = (print: (target: PrintTarget, value: Json, kind: string) => void): Format =>
  Object.fromEntries(
    Object.entries(jsonOf).map(([kind, convert]) => [
      kind,
      (target: PrintTarget, answer: never) => print(target, convert(answer, target.hex), kind),
    ]),
  ) as Format;

export const printLine = (target: PrintTarget, value: Json): void => target.out(`${encodeJson(value)}\n`);

export const json: Format = {
  ...formatOf(printLine),
  pagedRange,
  // etcd has no such output, so it is escaped even for a pipe, which often ends at a terminal.
  report: (target, report) => target.out(`${terminalJson(encodeJson(report.json))}\n`),
};
