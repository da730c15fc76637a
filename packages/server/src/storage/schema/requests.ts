/**
 * The requests in log entries. An entry may contain a plain v2 `Request` instead of an InternalRaftRequest. In 3.5,
 * members still use those to publish their name and client URLs, and to set the cluster version.
 */
import { isJsonObject, parseJson } from "../../lib/json.ts";
import { InternalRaftRequest, Request } from "../../pb/etcdserverpb.ts";
import { type Entry, EntryType } from "../../pb/raftpb.ts";
import { type Attributes, attributesFromJson } from "./member.ts";

const METHODS: ReadonlySet<string> = new Set(["PUT", "POST", "DELETE", "QGET", "SYNC"]);
const ATTRIBUTES_PATH = /^\/0\/members\/([0-9a-f]{1,16})\/attributes$/;
export const VERSION_PATH = "/0/version";

export function attributesPath(memberIdHex: string): string {
  return `/0/members/${memberIdHex}/attributes`;
}

/**
 * Returns the v2 request, or undefined for an InternalRaftRequest. A v2 request always starts with field 1 as a varint
 * and has its method in field 2, where an InternalRaftRequest has a message. 3.5 never sets InternalRaftRequest.ID.
 */
export function asV2Request(data: Uint8Array): Request | undefined {
  if (data[0] !== 0x08) return undefined;
  let at = 1;
  while (at < data.length && at < 11 && (data[at] as number) >= 0x80) at++;
  at++;
  if (data[at] !== 0x12) return undefined;
  const length = data[at + 1] ?? 0;
  const method = Buffer.from(data.subarray(at + 2, at + 2 + length)).toString("latin1");
  return METHODS.has(method) ? Request.decode(data) : undefined;
}

/** Change to the cluster's records requested by a v2 request. */
export type V2Change =
  | { readonly kind: "version"; readonly version: string }
  | { readonly kind: "attributes"; readonly memberId: bigint; readonly attributes: Attributes };

/**
 * Returns the change that a v2 request makes to the cluster's records, or undefined for any other v2 request,
 * because the v2 key space is not served. Throws if the attributes are malformed.
 */
export function v2ChangeOf(request: Request): V2Change | undefined {
  if (request.method !== "PUT") return undefined;
  if (request.path === VERSION_PATH) return { kind: "version", version: request.val };
  const match = ATTRIBUTES_PATH.exec(request.path);
  if (!match) return undefined;
  const attributes = parseJson(request.val);
  if (!isJsonObject(attributes)) throw new Error(`member attributes are not an object: ${request.val}`);
  return { kind: "attributes", memberId: BigInt(`0x${match[1]}`), attributes: attributesFromJson(attributes) };
}

/** Returns the request of an entry, with a plain v2 request as its field `v2`; undefined if it has none. */
export function requestOf({ type, data }: Entry): InternalRaftRequest | undefined {
  if (type !== EntryType.EntryNormal || !data || data.length === 0) return undefined;
  const v2 = asV2Request(data);
  return v2 ? InternalRaftRequest.create({ v2 }) : InternalRaftRequest.decode(data);
}

/** Returns the cluster version or the attributes that an entry sets, in the form of either API. */
export function clusterChangeOf(entry: Entry): V2Change | undefined {
  const { v2, clusterVersionSet, clusterMemberAttrSet } = requestOf(entry) ?? {};
  if (clusterVersionSet) return { kind: "version", version: clusterVersionSet.ver };
  if (!clusterMemberAttrSet?.memberAttributes) return v2 && v2ChangeOf(v2);
  const { name, clientUrls } = clusterMemberAttrSet.memberAttributes;
  return { kind: "attributes", memberId: clusterMemberAttrSet.memberId, attributes: { name, clientUrls } };
}

/** Returns whether a client's v2 request may change keys, users or roles. A health probe is a `QGET`. */
export const isV2Write = ({ method, path }: Request): boolean =>
  ["PUT", "POST", "DELETE"].includes(method) && !path.startsWith("/0/");

/** Detects a client's v2 request. etcd 3.5 itself uses v2 for member attributes and the cluster version. */
export function isClientV2Request(entry: Entry): boolean {
  const request = requestOf(entry)?.v2;
  if (!request) return false;
  return request.method !== "PUT" || !(request.path === VERSION_PATH || ATTRIBUTES_PATH.test(request.path));
}

/** The first byte of a put, a deletion and a transaction. */
const KEY_REQUEST_TAGS: ReadonlySet<number | undefined> = new Set([0x22, 0x2a, 0x32]);

/** Recognizes most entries of a log without decoding them, which would take most of the time. */
export const isKeyRequest = (data: Uint8Array): boolean => KEY_REQUEST_TAGS.has(data[0]);
