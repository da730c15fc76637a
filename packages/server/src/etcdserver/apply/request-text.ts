/**
 * Formats requests and responses as in etcd's log lines: protobuf's compact text, with sizes instead of values, and
 * without passwords. Only called when the line is actually logged.
 */
import { AlarmRequest, CompactionRequest, DeleteRangeRequest, type TxnResponse } from "@etcd-ts/client/wire";
import { hex16 } from "../../lib/bytes.ts";
import { InternalRaftRequest, RequestHeader } from "../../pb/etcdserverpb.ts";
import { putText, textOf, txnText } from "../../pb/text.ts";

/** Formats a request that went through raft. */
export function raftRequestText(request: InternalRaftRequest): string {
  const header = `header:<${request.header ? textOf(RequestHeader, request.header) : ""}>`;
  if (request.put) return `${header} put:<${putText(request.put)}>`;
  if (request.txn) return `${header} txn:<${txnText(request.txn)}>`;
  if (request.leaseGrant) {
    return `${header} lease_grant:<ttl:${request.leaseGrant.ttl}-second id:${hex16(request.leaseGrant.id)}>`;
  }
  if (request.leaseRevoke) return `${header} lease_revoke:<id:${hex16(request.leaseRevoke.id)}>`;
  // Unlike etcd, omit the token: with the entry's index, it would let a reader of the log act as the user.
  if (request.authenticate) return `${header} authenticate:<name:${request.authenticate.name}>`;
  if (request.authUserAdd) return `${header} auth_user_add:<name:${request.authUserAdd.name}>`;
  if (request.authUserChangePassword) {
    return `${header} auth_user_change_password:<name:${request.authUserChangePassword.name}>`;
  }
  if (request.deleteRange) return `${header} delete_range:<${textOf(DeleteRangeRequest, request.deleteRange)}> `;
  if (request.compaction) return `${header} compaction:<${textOf(CompactionRequest, request.compaction)}> `;
  if (request.alarm) return `${header} alarm:<${textOf(AlarmRequest, request.alarm)}> `;
  return textOf(InternalRaftRequest, request);
}

/** `responses:<range_response_count:5 range_response_count:0> size:614` */
export function txnResponseText(response: TxnResponse, sizeBytes: number): string {
  const responses = response.responses.map((op) =>
    op.response?.kind === "responseRange" ? `range_response_count:${op.response.value.kvs.length}` : "",
  );
  return `responses:<${responses.join(" ")}> size:${sizeBytes}`;
}

/** Returns the request's name in metrics: `Put`, `Txn`, `LeaseGrant` etc. */
export function requestKind(request: InternalRaftRequest): string {
  if (request.put) return "Put";
  if (request.txn) return "Txn";
  if (request.authStatus) return "unknown";
  for (const { key, name } of OPERATIONS) if (request[key] !== undefined) return name;
  return "unknown";
}

const OPERATIONS = InternalRaftRequest.fields
  .filter(({ key }) => key !== "header" && key !== "id")
  .map(({ key }) => ({
    key: key as keyof InternalRaftRequest,
    name: key.charAt(0).toUpperCase() + key.substring(1),
  }));
