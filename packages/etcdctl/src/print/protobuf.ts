// The response message in protobuf encoding. As in etcdctl 3.5, lease commands print only the header, and
// `lease revoke` fails.
import { BAD_FEATURE, ExitError } from "@etcd-ts/cli";
import {
  AlarmResponse,
  AuthRoleGetResponse,
  AuthRoleListResponse,
  AuthStatusResponse,
  AuthUserGetResponse,
  AuthUserListResponse,
  DeleteRangeResponse,
  DowngradeResponse,
  MemberAddResponse,
  MemberListResponse,
  MemberPromoteResponse,
  MemberRemoveResponse,
  MemberUpdateResponse,
  PutResponse,
  RangeResponse,
  ResponseHeader,
  TxnResponse,
  WatchResponse,
} from "@etcd-ts/client/wire";
import type { Format, HeaderOnly, PrintTarget } from "./answers.ts";

const header = (target: PrintTarget, r: HeaderOnly): void => {
  if (r.header) target.out(ResponseHeader.encode(r.header));
};

/** All messages that contain only a header have the same encoding, whatever their type. */
const headerMessage = (target: PrintTarget, r: HeaderOnly): void =>
  target.out(PutResponse.encode({ header: r.header }));

export const protobuf: Format = {
  // Concatenated protobuf messages merge into one; these pieces follow the order of its fields.
  pagedRange: {
    first: (target, { header: h }) => target.out(RangeResponse.encode({ header: h })),
    keys: (target, kvs) => target.out(RangeResponse.encode({ kvs })),
    last: (target, { more, count }) => target.out(RangeResponse.encode({ more, count })),
  },
  get: (target, r) => target.out(RangeResponse.encode(r)),
  put: (target, r) => target.out(PutResponse.encode(r)),
  del: (target, r) => target.out(DeleteRangeResponse.encode(r)),
  txn: (target, r) => target.out(TxnResponse.encode(r)),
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
  memberAdd: (target, r) => target.out(MemberAddResponse.encode(r)),
  memberUpdate: (target, r) => target.out(MemberUpdateResponse.encode(r)),
  memberRemove: (target, r) => target.out(MemberRemoveResponse.encode(r)),
  memberPromote: (target, r) => target.out(MemberPromoteResponse.encode(r)),
  memberList: (target, r) => target.out(MemberListResponse.encode(r)),
  alarm: (target, r) => target.out(AlarmResponse.encode(r)),
  moveLeader: headerMessage,
  downgrade: (target, r) => target.out(DowngradeResponse.encode(r)),
  authStatus: (target, r) => target.out(AuthStatusResponse.encode(r)),
  userAdd: headerMessage,
  userDelete: headerMessage,
  userPasswd: headerMessage,
  userGrantRole: headerMessage,
  userRevokeRole: headerMessage,
  userGet: (target, r) => target.out(AuthUserGetResponse.encode(r)),
  userList: (target, r) => target.out(AuthUserListResponse.encode(r)),
  roleAdd: headerMessage,
  roleDelete: headerMessage,
  roleGet: (target, r) => target.out(AuthRoleGetResponse.encode(r)),
  roleList: (target, r) => target.out(AuthRoleListResponse.encode(r)),
  roleGrantPermission: headerMessage,
  roleRevokePermission: headerMessage,
};
