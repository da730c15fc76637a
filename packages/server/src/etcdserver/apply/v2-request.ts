/**
 * Log entries that contain a plain v2 `Request` instead of an InternalRaftRequest. In 3.5, members still use them to
 * publish their name and client URLs, and to set the cluster version.
 */
import { isJsonObject, parseJson } from "../../lib/json.ts";
import { type Attributes, attributesFromJson, type Cluster } from "../../membership/index.ts";
import { Request } from "../../pb/etcdserverpb.ts";
import type { BackendTxn } from "../../storage/index.ts";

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

export function applyV2Request(cluster: Cluster, tx: BackendTxn | undefined, request: Request): V2Change | undefined {
  const change = v2ChangeOf(request);
  if (change?.kind === "version") cluster.setVersion(tx, change.version);
  else if (change) cluster.updateAttributes(tx, change.memberId, change.attributes);
  cluster.appliedV2Request();
  return change;
}
