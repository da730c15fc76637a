// The response message in protobuf encoding. As in etcdctl 3.5, lease commands print only the header, and
// `lease revoke` fails.
import { BAD_FEATURE, ExitError } from "@etcd-ts/cli";
import { Auth, Cluster, KV, Maintenance, RangeResponse, ResponseHeader, WatchResponse } from "@etcd-ts/client/wire";
import type { Format, HeaderOnly, PrintTarget } from "./answers.ts";

const header = (target: PrintTarget, r: HeaderOnly): void => {
  if (r.header) target.out(ResponseHeader.encode(r.header));
};

/** Returns a printer for the responses of a method. */
const responseOf =
  <T>({ response }: { readonly response: { encode(message: T): Uint8Array } }) =>
  (target: PrintTarget, message: T): void =>
    target.out(response.encode(message));

export const protobuf: Format = {
  // Concatenated protobuf messages merge into one; the pieces are written in RangeResponse's field order.
  pagedRange: {
    first: (target, { header: h }) => target.out(RangeResponse.encode({ header: h })),
    keys: (target, kvs) => target.out(RangeResponse.encode({ kvs })),
    last: (target, { more, count }) => target.out(RangeResponse.encode({ more, count })),
  },
  get: responseOf(KV.methods.range),
  put: responseOf(KV.methods.put),
  del: responseOf(KV.methods.deleteRange),
  txn: responseOf(KV.methods.txn),
  watch: (target, { header: h, created, canceled, compactRevision, events }) =>
    target.out(WatchResponse.encode({ header: h ?? {}, created, canceled, compactRevision, events: events ?? [] })),
  leaseGrant: header,
  leaseRevoke: (_target, r) => {
    const h = r.header;
    const text = [
      h?.clusterId && `cluster_id:${h.clusterId} `,
      h?.memberId && `member_id:${h.memberId} `,
      h?.revision && `revision:${h.revision} `,
      h?.raftTerm && `raft_term:${h.raftTerm} `,
    ];
    const value = h ? text.filter(Boolean).join("") : "<nil>";
    throw new ExitError(BAD_FEATURE, `marshal unsupported for type clientv3.LeaseRevokeResponse ({${value} {} [] 0})`);
  },
  leaseKeepAlive: header,
  leaseTimeToLive: header,
  leaseList: header,
  memberAdd: responseOf(Cluster.methods.memberAdd),
  memberUpdate: responseOf(Cluster.methods.memberUpdate),
  memberRemove: responseOf(Cluster.methods.memberRemove),
  memberPromote: responseOf(Cluster.methods.memberPromote),
  memberList: responseOf(Cluster.methods.memberList),
  alarm: responseOf(Maintenance.methods.alarm),
  moveLeader: responseOf(Maintenance.methods.moveLeader),
  downgrade: responseOf(Maintenance.methods.downgrade),
  authStatus: responseOf(Auth.methods.authStatus),
  // All these responses contain only a header, and so have the same encoding.
  authChange: responseOf(Auth.methods.userAdd),
  userGet: responseOf(Auth.methods.userGet),
  userList: responseOf(Auth.methods.userList),
  roleGet: responseOf(Auth.methods.roleGet),
  roleList: responseOf(Auth.methods.roleList),
};
