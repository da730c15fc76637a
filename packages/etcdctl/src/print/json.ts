// Go's JSON encoding of the responses: field names and order of the .proto files, zero values omitted, bytes in base64.
import { hexId } from "@etcd-ts/cli";
import type * as wire from "@etcd-ts/client/wire";
import { encodeJson, type Json, type JsonObject, omitEmpty } from "../go/json.ts";
import type { Answers, Format, HeaderOnly, PagedRange, PrintTarget } from "./answers.ts";

const headerFields = (header: wire.ResponseHeader | undefined) => ({
  cluster_id: omitEmpty(header?.clusterId ?? 0n),
  member_id: omitEmpty(header?.memberId ?? 0n),
  revision: omitEmpty(header?.revision ?? 0),
  raft_term: omitEmpty(header?.raftTerm ?? 0),
});

export const headerJson = (header: wire.ResponseHeader | undefined): Json | undefined => header && headerFields(header);

export const kvJson = (kv: wire.KeyValue): Json => ({
  key: omitEmpty(kv.key),
  create_revision: omitEmpty(kv.createRevision),
  mod_revision: omitEmpty(kv.modRevision),
  version: omitEmpty(kv.version),
  value: omitEmpty(kv.value),
  lease: omitEmpty(kv.lease),
});

/** Returns the fields of a message without the empty ones. */
const message = (fields: JsonObject): JsonObject =>
  Object.fromEntries(Object.entries(fields).map(([name, value]) => [name, omitEmpty(value ?? null)]));

/** Returns a message whose first field is the header of a response. */
const withHeader = ({ header }: HeaderOnly, fields?: JsonObject): Json =>
  message({ header: headerJson(header), ...fields });

const rangeJson = (r: wire.RangeResponse): Json =>
  withHeader(r, { kvs: r.kvs.map(kvJson), more: r.more, count: r.count });

const putJson = (r: wire.PutResponse): Json => withHeader(r, { prev_kv: r.prevKv && kvJson(r.prevKv) });

const deleteJson = (r: wire.DeleteRangeResponse): Json =>
  withHeader(r, { deleted: r.deleted, prev_kvs: r.prevKvs.map(kvJson) });

const txnJson = (r: wire.TxnResponse): Json =>
  withHeader(r, { succeeded: r.succeeded, responses: r.responses.map(responseOpJson) });

function responseOpJson({ response }: wire.ResponseOp): Json {
  switch (response?.kind) {
    case "responseRange":
      return { Response: { response_range: rangeJson(response.value) } };
    case "responsePut":
      return { Response: { response_put: putJson(response.value) } };
    case "responseDeleteRange":
      return { Response: { response_delete_range: deleteJson(response.value) } };
    case "responseTxn":
      return { Response: { response_txn: txnJson(response.value) } };
    case undefined:
      return { Response: null };
  }
}

export const eventJson = (event: wire.Event): Json => ({
  type: omitEmpty(event.type),
  kv: event.kv && kvJson(event.kv),
  prev_kv: event.prevKv && kvJson(event.prevKv),
});

export const memberJson = ({ id, name, peerUrls, clientUrls, isLearner }: wire.Member): Json =>
  message({ ID: id, name, peerURLs: peerUrls, clientURLs: clientUrls, isLearner });

const statusJson = (r: wire.StatusResponse): Json =>
  withHeader(r, {
    version: r.version,
    dbSize: r.dbSize,
    leader: r.leader,
    raftIndex: r.raftIndex,
    raftTerm: r.raftTerm,
    raftAppliedIndex: r.raftAppliedIndex,
    errors: r.errors,
    dbSizeInUse: r.dbSizeInUse,
    isLearner: r.isLearner,
    // Only members since 3.6 send the following fields.
    storageVersion: r.storageVersion,
    dbSizeQuota: r.dbSizeQuota,
    downgradeInfo:
      r.downgradeInfo && message({ enabled: r.downgradeInfo.enabled, targetVersion: r.downgradeInfo.targetVersion }),
  });

/** Only members since 3.6 send `hash_revision`. */
const hashJson = (r: wire.HashKVResponse): Json =>
  withHeader(r, { hash: r.hash, compact_revision: r.compactRevision, hash_revision: r.hashRevision });

const permissionJson = ({ permType, key, rangeEnd }: wire.Permission): Json =>
  message({ permType, key, range_end: rangeEnd });

const members = (r: wire.MemberListResponse): Json => withHeader(r, { members: r.members.map(memberJson) });

/** Converts responses to JSON values; `hex` prints the IDs of a member list as hexadecimal strings. */
export const jsonOf: { readonly [K in keyof Answers]: (answer: Answers[K], hex: boolean) => Json } = {
  get: rangeJson,
  put: putJson,
  del: deleteJson,
  txn: txnJson,
  watch: (r) => ({
    Header: headerJson(r.header) ?? {},
    Events: r.events ? r.events.map(eventJson) : null,
    CompactRevision: r.compactRevision,
    Canceled: r.canceled,
    Created: r.created,
  }),
  history: eventJson,
  preview: eventJson,
  changed: ({ put, deleted, conflicts }) => ({ put, deleted, conflicts }),
  leaseGrant: (r) => ({ ...headerFields(r.header), ID: r.id, TTL: r.ttl, Error: r.error }),
  leaseRevoke: (r) => withHeader(r),
  leaseKeepAlive: (r) => ({ ...headerFields(r.header), ID: r.id, TTL: r.ttl }),
  leaseTimeToLive: (r) => ({
    ...headerFields(r.header),
    id: r.id,
    ttl: r.ttl,
    "granted-ttl": r.grantedTtl,
    keys: r.keys.length === 0 ? null : r.keys,
  }),
  leaseList: (r) => ({ ...headerFields(r.header), leases: r.leases.map(({ id }) => ({ id })) }),
  memberAdd: (r) => withHeader(r, { member: r.member && memberJson(r.member), members: r.members.map(memberJson) }),
  memberUpdate: members,
  memberRemove: members,
  memberPromote: members,
  memberList: (r, hex) => (hex ? hexMemberList(r) : members(r)),
  endpointHealth: (all) =>
    all.map(({ endpoint, health, took, error }) => ({ endpoint, health, took, error: omitEmpty(error) })),
  endpointStatus: (all) => all.map(({ endpoint, status }) => ({ Endpoint: endpoint, Status: statusJson(status) })),
  endpointHash: (all) => all.map(({ endpoint, hash }) => ({ Endpoint: endpoint, HashKV: hashJson(hash) })),
  alarm: (r) =>
    withHeader(r, { alarms: r.alarms.map(({ memberId, alarm }) => message({ memberID: memberId, alarm })) }),
  moveLeader: (r) => withHeader(r),
  downgrade: (r) => withHeader(r, { version: r.version }),
  authStatus: (r) => withHeader(r, { enabled: r.enabled, authRevision: r.authRevision }),
  authChange: (r) => withHeader(r),
  userGet: (r) => withHeader(r, { roles: r.roles }),
  userList: (r) => withHeader(r, { users: r.users }),
  roleGet: (r) => withHeader(r, { perm: r.perm.map(permissionJson) }),
  roleList: (r) => withHeader(r, { roles: r.roles }),
  report: ({ json }) => json,
};

/**
 * As in etcdctl 3.5, --hex prints empty fields instead of omitting them, spells clientURLS with a capital S, and does
 * not mark learners.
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
    })),
  };
}

const pagedRange: PagedRange = {
  first(target, { header }) {
    target.out(`{"header":${encodeJson(headerJson(header) ?? {})}`);
  },
  keys(target, kvs, isFirst) {
    if (kvs.length === 0) return;
    target.out(`${isFirst ? ',"kvs":[' : ","}${kvs.map((kv) => encodeJson(kvJson(kv))).join(",")}`);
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

export const json: Format = { ...formatOf(printLine), pagedRange };
