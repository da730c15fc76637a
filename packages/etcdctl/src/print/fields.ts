// The fields format: one `"Name" : value` per line, with strings quoted as in Go.
import { quote } from "@etcd-ts/cli";
import {
  AlarmTypeInfo,
  EventTypeInfo,
  type KeyValue,
  PermissionTypeInfo,
  type ResponseHeader,
} from "@etcd-ts/client/wire";
import {
  enumName,
  type Format,
  type HeaderOnly,
  type PagedRange,
  type PrintTarget,
  printOperation,
  printRange,
} from "./answers.ts";

const field = (target: PrintTarget, name: string, value: string | number | bigint | boolean): void =>
  target.out(`"${name}" : ${value}\n`);

function headerBlock(target: PrintTarget, header: ResponseHeader | undefined): void {
  field(target, "ClusterID", header?.clusterId ?? 0);
  field(target, "MemberID", header?.memberId ?? 0);
  field(target, "Revision", header?.revision ?? 0);
  field(target, "RaftTerm", header?.raftTerm ?? 0);
}

function kvBlock(target: PrintTarget, prefix: "" | "Prev", kv: KeyValue): void {
  field(target, `${prefix}Key`, quote(kv.key));
  field(target, `${prefix}CreateRevision`, kv.createRevision);
  field(target, `${prefix}ModRevision`, kv.modRevision);
  field(target, `${prefix}Version`, kv.version);
  field(target, `${prefix}Value`, quote(kv.value));
  field(target, `${prefix}Lease`, kv.lease);
}

const headerOnly = (target: PrintTarget, { header }: HeaderOnly): void => headerBlock(target, header);

function leaseBlock(target: PrintTarget, { header, id, ttl }: HeaderOnly & { id: bigint; ttl: number }): void {
  headerBlock(target, header);
  field(target, "ID", id);
  field(target, "TTL", ttl);
}

const pagedRange: PagedRange = {
  first: headerOnly,
  keys(target, kvs) {
    for (const kv of kvs) kvBlock(target, "", kv);
  },
  last(target, { more, count }) {
    field(target, "More", more);
    field(target, "Count", count);
  },
};

export const fields: Format = {
  rangeParts: ["count"],
  pagedRange,
  get: (target, range) => printRange(pagedRange, target, range),
  put(target, { header, prevKv }) {
    headerBlock(target, header);
    if (prevKv) kvBlock(target, "Prev", prevKv);
  },
  del(target, { header, deleted, prevKvs }) {
    headerBlock(target, header);
    field(target, "Deleted", deleted);
    for (const kv of prevKvs) kvBlock(target, "Prev", kv);
  },
  txn(target, { header, succeeded, responses }) {
    headerBlock(target, header);
    field(target, "Succeeded", succeeded);
    for (const operation of responses) printOperation(fields, target, operation);
  },
  watch(target, { header, events }) {
    headerBlock(target, header);
    for (const event of events ?? []) {
      field(target, "Type", enumName(EventTypeInfo, event.type));
      if (event.prevKv) kvBlock(target, "Prev", event.prevKv);
      if (event.kv) kvBlock(target, "", event.kv);
    }
  },
  leaseGrant: leaseBlock,
  leaseRevoke: headerOnly,
  leaseKeepAlive: leaseBlock,
  leaseTimeToLive(target, lease) {
    leaseBlock(target, lease);
    field(target, "GrantedTTL", lease.grantedTtl);
    for (const key of lease.keys) field(target, "Key", quote(key));
  },
  leaseList(target, { header, leases }) {
    headerBlock(target, header);
    for (const { id } of leases) field(target, "ID", id);
  },
  memberList(target, { header, members }) {
    headerBlock(target, header);
    for (const member of members) {
      field(target, "ID", member.id);
      field(target, "Name", quote(member.name));
      for (const url of member.peerUrls) field(target, "PeerURL", quote(url));
      for (const url of member.clientUrls) field(target, "ClientURL", quote(url));
      field(target, "IsLearner", member.isLearner);
      target.out("\n");
    }
  },
  endpointHealth(target, list) {
    for (const { endpoint, health, took, error } of list) {
      field(target, "Endpoint", quote(endpoint));
      field(target, "Health", health);
      field(target, "Took", took);
      field(target, "Error", error);
      target.out("\n");
    }
  },
  endpointStatus(target, list) {
    for (const { endpoint, status } of list) {
      headerBlock(target, status.header);
      field(target, "Version", quote(status.version));
      // Members since 3.6 report a storage version.
      const isNew = status.storageVersion !== "";
      if (isNew) field(target, "StorageVersion", quote(status.storageVersion));
      field(target, "DBSize", status.dbSize);
      if (isNew) {
        field(target, "DBSizeInUse", status.dbSizeInUse);
        field(target, "DBSizeQuota", status.dbSizeQuota);
      }
      field(target, "Leader", status.leader);
      field(target, "IsLearner", status.isLearner);
      field(target, "RaftIndex", status.raftIndex);
      // etcdctl 3.5.16 also prints RaftTerm twice.
      field(target, "RaftTerm", status.raftTerm);
      field(target, "RaftAppliedIndex", status.raftAppliedIndex);
      field(target, "Errors", `[${status.errors.join(" ")}]`);
      field(target, "Endpoint", quote(endpoint));
      if (isNew) {
        field(target, "DowngradeTargetVersion", quote(status.downgradeInfo?.targetVersion ?? ""));
        field(target, "DowngradeEnabled", status.downgradeInfo?.enabled ?? false);
      }
      target.out("\n");
    }
  },
  endpointHash(target, list) {
    for (const { endpoint, hash } of list) {
      headerBlock(target, hash.header);
      field(target, "Endpoint", quote(endpoint));
      field(target, "Hash", hash.hash);
      // Members report it since 3.6.
      if (hash.hashRevision > 0) field(target, "HashRevision", hash.hashRevision);
      target.out("\n");
    }
  },
  alarm(target, { header, alarms }) {
    headerBlock(target, header);
    for (const { memberId, alarm } of alarms) {
      field(target, "MemberID", memberId);
      field(target, "AlarmType", enumName(AlarmTypeInfo, alarm));
      target.out("\n");
    }
  },
  authChange: headerOnly,
  roleGet(target, { header, perm }) {
    headerBlock(target, header);
    for (const { permType, key, rangeEnd } of perm) {
      field(target, "PermType", ` ${enumName(PermissionTypeInfo, permType)}`);
      field(target, "Key", quote(key));
      field(target, "RangeEnd", quote(rangeEnd));
    }
  },
  roleList(target, { header, roles }) {
    headerBlock(target, header);
    target.out(`"Roles" :${roles.map((role) => ` ${quote(role)}`).join("")}\n`);
  },
};
