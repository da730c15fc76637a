/**
 * The audit log of a member (docs/reference/formats.md). Changes are logged when they are applied, by every member:
 * the entry names the user, so a change has a line even if its client has gone, or the member that took the request
 * has died or is etcd. That member adds what only it knows, the client's address and certificate. What never reaches
 * the raft log comes from api/v3/audit.ts.
 */
import { AUDIT_VERSION, auditString, parseAuditLine } from "@etcd-ts/formats/audit";
import { AlarmAction, type ErrorKind, EtcdError } from "@etcd-ts/client/wire";
import { concatBytes, EMPTY_BYTES, hexId, utf8Bytes, utf8Text } from "../../lib/bytes.ts";
import { type Clock, isoTime } from "../../lib/clock.ts";
import { type Cluster, decodeConfChangeContext } from "../../membership/index.ts";
import type { MvccStore } from "../../mvcc/index.ts";
import type { InternalRaftRequest } from "../../pb/etcdserverpb.ts";
import { type ConfChange, ConfChangeType, type Entry } from "../../pb/raftpb.ts";
import type { RequestContext, RequestSource } from "../api-types.ts";
import type { ApplyResult } from "../apply/applier.ts";
import { RequestIds } from "../consensus/request-ids.ts";
import { isProbe } from "../defrag/probe.ts";
import { AUDIT_KEYS_MAX, AUDIT_SOURCES_MAX } from "../limits.ts";
import { keyItem, keysField, prefixFilter, type ReadFilter, readFilter, requestFields, textField } from "./fields.ts";

const DENIALS: ReadonlySet<ErrorKind> = new Set([
  "AuthFailed",
  "NoPasswordUser",
  "PermissionDenied",
  "UserEmpty",
  "InvalidAuthToken",
  "AuthOldRevision",
  "AuthInnerUserEmpty",
  "AuthInnerUserNotFound",
  "AuthInnerPermissionDenied",
  "AuthInnerInvalidToken",
  "AuthInnerOldRevision",
]);

/** Returns the error of the server within that of a service. */
const causeOf = (error: unknown): unknown =>
  error instanceof Error && !(error instanceof EtcdError) && error.cause ? causeOf(error.cause) : error;

export function isDenial(error: unknown): boolean {
  const cause = causeOf(error);
  return cause instanceof EtcdError && DENIALS.has(cause.kind);
}

function resultFields(error: unknown): string {
  if (error === undefined) return ',"result":"ok"';
  const text = error instanceof Error ? error.message : String(error);
  return `,"result":"${isDenial(error) ? "denied" : "failed"}"${textField("error", text)}`;
}

/** Method names of the requests in the raft log that change something. */
const OPERATIONS = Object.entries({
  put: "Put",
  txn: "Txn",
  deleteRange: "DeleteRange",
  leaseGrant: "LeaseGrant",
  leaseRevoke: "LeaseRevoke",
  compaction: "Compact",
  alarm: "Alarm",
  authEnable: "AuthEnable",
  authDisable: "AuthDisable",
  authUserAdd: "UserAdd",
  authUserDelete: "UserDelete",
  authUserChangePassword: "UserChangePassword",
  authUserGrantRole: "UserGrantRole",
  authUserRevokeRole: "UserRevokeRole",
  authRoleAdd: "RoleAdd",
  authRoleDelete: "RoleDelete",
  authRoleGrantPermission: "RoleGrantPermission",
  authRoleRevokePermission: "RoleRevokePermission",
} satisfies Partial<Record<keyof InternalRaftRequest, string>>).map(([key, op]) => ({
  key: key as keyof InternalRaftRequest,
  op,
}));

export const LOGGED_AT_APPLY: ReadonlySet<string> = new Set([
  ...OPERATIONS.map(({ op }) => op),
  ...["MemberAdd", "MemberRemove", "MemberUpdate", "MemberPromote"],
]);

/** Returns text in one piece. V8 would otherwise walk its parts again for each line that includes it. */
const flat = (text: string): string => utf8Text(utf8Bytes(text));

/** Stands in for the client of a request that the member makes itself. */
const INTERNAL = ',"internal":true';

/** Term of the entries with which a new or restored cluster begins. */
const FIRST_TERM = 1;

export interface AuditDeps {
  readonly clock: Clock;
  readonly name: string;
  readonly readPrefixes: readonly string[];
  readonly excludedPrefixes: readonly string[];
  readonly cluster: Pick<Cluster, "id" | "localId" | "members">;
  readonly store: Pick<MvccStore, "currentRevision" | "firstKeyOfLease">;
  write(line: string): void;
}

export class Audit {
  readonly isReadLogged: ReadFilter;
  readonly hasReadPrefixes: boolean;
  /** Returns whether the member applies entries that the others may have applied long ago. Set by the server. */
  isCatchingUp = (): boolean => false;
  readonly #deps: AuditDeps;
  readonly #ids: RequestIds;
  readonly #isExcluded: ((request: InternalRaftRequest) => boolean) | undefined;
  readonly #excludedPrefixes: string;
  readonly #writer: string;
  readonly #ownOrigin: string;
  /** Ring of this member's last proposals, with their client fields. They outlive the call, as the entry may too. */
  readonly #sourceNumbers = new Float64Array(AUDIT_SOURCES_MAX);
  readonly #sources = new Array<string>(AUDIT_SOURCES_MAX).fill("");
  readonly #peerFields = new WeakMap<RequestSource["peer"], string>();
  /** `origin` fields, by the part of a request's ID that names the member. */
  readonly #origins = new Map<number, string>();
  /** Errors of apply, which have their line when they reach the API. */
  readonly #loggedErrors = new WeakSet<object>();
  #head = { timeMs: Number.NaN, text: "" };
  #user = { name: "", field: "" };
  /** Entries up to this index were in the raft log at the start. */
  #replayedIndex = 0;
  /** Those up to this one had their line already. */
  #loggedIndex = 0;
  /** Every revision up to this one has a line, or a marker. */
  #coveredRevision = 0;
  /** Number of excluded revisions since the last line that reported such. They are the last covered ones. */
  #excluded = 0;
  #revisionBefore = 0;
  #leaseKeys = "";

  constructor(deps: AuditDeps) {
    this.#deps = deps;
    this.#ids = new RequestIds(deps.cluster.localId, 0);
    const member = hexId(deps.cluster.localId);
    this.#writer = flat(`,"cluster":"${hexId(deps.cluster.id)}","member":"${member}"${textField("name", deps.name)}`);
    this.#ownOrigin = flat(`,"origin":"${member}"`);
    this.isReadLogged = readFilter(deps.readPrefixes.map(utf8Bytes));
    this.hasReadPrefixes = deps.readPrefixes.length > 0;
    const { excludedPrefixes } = deps;
    if (excludedPrefixes.length > 0)
      this.#isExcluded = prefixFilter(excludedPrefixes.map(utf8Bytes), this.isReadLogged);
    this.#excludedPrefixes = flat(`,"excludedPrefixes":[${excludedPrefixes.map(auditString).join(",")}]`);
  }

  /**
   * Continues after `tail`, the end of the existing log. `last` is the last entry of the raft log.
   * @param offAfterRevision given if the member has run without the log since it last had one
   */
  start(tail: string, last: Pick<Entry, "index" | "term">, offAfterRevision: number | undefined): void {
    const { cluster, store } = this.#deps;
    const isFirst = last.term === FIRST_TERM;
    this.#replayedIndex = last.index;
    this.#coveredRevision = offAfterRevision ?? store.currentRevision;
    let marked: number | undefined;
    for (const text of isFirst ? [] : tail.split("\n").reverse()) {
      const line = parseAuditLine(text);
      if (line?.cluster !== hexId(cluster.id) || line.member !== hexId(cluster.localId)) continue;
      if (line.first) break;
      marked ??= line.op === "Stop" ? line.atRevision : line.toRevision;
      if (line.index === undefined) continue;
      this.#loggedIndex = Math.min(line.index, last.index);
      this.#coveredRevision = marked ?? line.revision ?? line.atRevision ?? 0;
      break;
    }
    this.#deps.write(
      `${this.#begin("Start")}${isFirst ? ',"first":true' : ""},"atRevision":${store.currentRevision}}\n`,
    );
    this.#markGap(store.currentRevision);
  }

  /** Accounts for excluded revisions after the last line, which the next start would otherwise mark as lost. */
  stop(): void {
    if (this.#excluded === 0) return;
    this.#deps.write(`${this.#begin("Stop")}${this.#takeExcluded()},"atRevision":${this.#coveredRevision}}\n`);
  }

  lostMarker(lines: number | undefined): string {
    return `${this.#begin("Lost")},${lines === undefined ? '"truncated":true' : `"lines":${lines}`}}\n`;
  }

  /** Remembers who has made a proposal; without `ctx`, the member itself. */
  proposed(requestNumber: number, ctx: RequestContext | undefined, username?: string): void {
    const source = ctx?.source;
    let fields = !ctx || ctx.asRoot ? INTERNAL : this.#clientFields(source);
    if (source?.path.startsWith("/v3"))
      fields += textField("call", source.path.substring(source.path.lastIndexOf("/") + 1));
    const slot = requestNumber & (AUDIT_SOURCES_MAX - 1);
    this.#sourceNumbers[slot] = requestNumber;
    this.#sources[slot] = username === undefined ? fields : this.#userField(username) + fields;
  }

  /** Must be called right before a request is applied. */
  applying({ leaseRevoke }: InternalRaftRequest): void {
    const { store } = this.#deps;
    this.#revisionBefore = store.currentRevision;
    if (!leaseRevoke) return;
    const items: string[] = [];
    let key = store.firstKeyOfLease(leaseRevoke.id, EMPTY_BYTES);
    while (key && items.push(keyItem("delete", { key })) <= AUDIT_KEYS_MAX) {
      key = store.firstKeyOfLease(leaseRevoke.id, concatBytes(key, Uint8Array.of(0)));
    }
    this.#leaseKeys = keysField(items);
  }

  applied(entry: Entry, request: InternalRaftRequest, { error, response }: ApplyResult, awaited?: number): void {
    const id = request.header?.id ?? request.id;
    const number = awaited ?? this.#ids.numberOf(id);
    const source = this.#sourceOf(number);
    const operation = OPERATIONS.find(({ key }) => request[key] !== undefined);
    if (!operation || entry.index <= this.#loggedIndex) return;
    if (request.alarm?.action === AlarmAction.Get || isProbe(request)) return;
    if (!error && this.#isExcluded?.(request)) {
      this.#markGap(this.#revisionBefore);
      this.#coveredRevision = this.#deps.store.currentRevision;
      this.#excluded += this.#coveredRevision - this.#revisionBefore;
      return;
    }
    let fields = requestFields(operation.op, request[operation.key], response, this.isReadLogged);
    if (request.leaseRevoke && !error) fields += `${source === INTERNAL ? ',"expired":true' : ""}${this.#leaseKeys}`;
    // The member itself acts as root.
    const user = source.startsWith(INTERNAL) ? "" : this.#userField(request.header?.username);
    const origin = number === undefined ? this.#originOf(id) : this.#ownOrigin;
    this.#writeApplied(entry, operation.op, `${user}${source}${origin}${fields}`, error, source);
  }

  appliedChange(entry: Entry, change: ConfChange, error: Error | undefined): void {
    this.#origins.clear();
    this.#revisionBefore = this.#deps.store.currentRevision;
    const source = this.#sourceOf(this.#ids.numberOf(change.id));
    // No request is behind the entries that found a cluster, nor behind the removals of --force-new-cluster.
    const isForced = change.id === 0n && change.type === ConfChangeType.ConfChangeRemoveNode;
    if ((change.id === 0n && !isForced) || entry.index <= this.#loggedIndex) return;
    const { op, request } = memberRequest(change);
    const fields = requestFields(op, request, undefined, this.isReadLogged);
    const who = isForced ? ',"forced":true' : source + this.#originOf(change.id);
    this.#writeApplied(entry, op, who + fields, error, source);
  }

  /** Returns whether the error is the result of an entry, and thus has a line. */
  isLogged(error: unknown): boolean {
    return this.#loggedErrors.has(causeOf(error) as object);
  }

  /** Logs a call that has no entry in the raft log; without `source`, one of the member itself. */
  called(
    op: string,
    call: { source?: RequestSource; username?: string | undefined; request?: unknown; error?: unknown },
  ): void {
    const { source, username, request, error } = call;
    const fields = requestFields(op, request, undefined, error === undefined ? this.isReadLogged : () => true);
    const who = this.#userField(username) + (source ? this.#clientFields(source) : INTERNAL);
    const at = this.#deps.store.currentRevision;
    this.#deps.write(`${this.#begin(op)}${who}${fields}${resultFields(error)},"atRevision":${at}}\n`);
  }

  #writeApplied({ index, term }: Entry, op: string, fields: string, error: Error | undefined, source: string): void {
    const revision = this.#deps.store.currentRevision;
    this.#markGap(this.#revisionBefore);
    this.#coveredRevision = revision;
    if (error) this.#loggedErrors.add(error);
    const name = revision > this.#revisionBefore ? `${this.#takeExcluded()},"revision":` : ',"atRevision":';
    const end = index <= this.#replayedIndex || (source === "" && this.isCatchingUp()) ? ',"replayed":true}\n' : "}\n";
    this.#deps.write(
      `${this.#begin(op)}${fields}${resultFields(error)}${name}${revision},"term":${term},"index":${index}${end}`,
    );
  }

  #takeExcluded(): string {
    if (this.#excluded === 0) return "";
    const fields = `,"excluded":${this.#excluded}${this.#excludedPrefixes}`;
    this.#excluded = 0;
    return fields;
  }

  /** Marks revisions that came with a snapshot, or were applied while the log was off. */
  #markGap(revision: number): void {
    if (revision <= this.#coveredRevision) return;
    const range = `,"fromRevision":${this.#coveredRevision + 1},"toRevision":${revision}`;
    this.#deps.write(`${this.#begin("Lost")}${this.#takeExcluded()}${range}}\n`);
    this.#coveredRevision = revision;
  }

  #begin(op: string): string {
    const timeMs = this.#deps.clock.nowMs();
    if (timeMs !== this.#head.timeMs) {
      this.#head = { timeMs, text: flat(`{"v":${AUDIT_VERSION},"time":"${isoTime(timeMs)}"${this.#writer},"op":"`) };
    }
    return `${this.#head.text}${op}"`;
  }

  #sourceOf(requestNumber: number | undefined): string {
    if (requestNumber === undefined) return "";
    const slot = requestNumber & (AUDIT_SOURCES_MAX - 1);
    return this.#sourceNumbers[slot] === requestNumber ? (this.#sources[slot] ?? "") : "";
  }

  #userField(name: string | undefined): string {
    if (!name) return "";
    if (name !== this.#user.name) this.#user = { name, field: flat(textField("user", name)) };
    return this.#user.field;
  }

  #clientFields(source: RequestSource | undefined): string {
    if (!source) return "";
    const { peer } = source;
    let fields = this.#peerFields.get(peer);
    if (fields === undefined) {
      const certificate = peer.commonName ?? peer.gatewayCommonName;
      fields = `${certificate === undefined ? "" : textField("certificate", certificate)}${textField("client", peer.address)}`;
      fields = flat(fields);
      this.#peerFields.set(peer, fields);
    }
    return fields;
  }

  /** A request's ID starts with the last 16 bits of the ID of the member that took it. */
  #originOf(requestId: bigint): string {
    const bits = Number(requestId >> 48n);
    let field = this.#origins.get(bits);
    if (field === undefined) {
      const [member, other] = this.#deps.cluster.members().filter(({ id }) => Number(id & 0xffffn) === bits);
      if (!member || other) return "";
      const isNamed = member.id !== this.#deps.cluster.localId && member.name !== "";
      field = flat(`,"origin":"${hexId(member.id)}"${isNamed ? textField("originName", member.name) : ""}`);
      this.#origins.set(bits, field);
    }
    return field;
  }
}

function memberRequest({ type, nodeId: id, context }: ConfChange): { op: string; request: unknown } {
  if (type === ConfChangeType.ConfChangeRemoveNode) return { op: "MemberRemove", request: { id } };
  const { member, isPromote } = decodeConfChangeContext(context ?? EMPTY_BYTES);
  const op = type === ConfChangeType.ConfChangeUpdateNode ? "MemberUpdate" : isPromote ? "MemberPromote" : "MemberAdd";
  return { op, request: { ...member, id } };
}
