/** Lists the keys of the v2 API. They are in the raft snapshot and the log, and never in the database. */
import { isJsonObject, type JsonValue } from "../../lib/json.ts";
import type { Request } from "../../pb/etcdserverpb.ts";
import type { Entry } from "../../pb/raftpb.ts";
import type { MemberDirs } from "../convert/member-dir.ts";
import { pathsToRead } from "../data-dir/data-dir.ts";
import { type ClusterLog, readClusterLog, readOnlySnaps } from "../members/log.ts";
import { decodeV2Store } from "../schema/index.ts";
import { isV2Write, requestOf } from "../schema/requests.ts";

/** Number of keys that a message names. */
const NAMED_MAX = 10;
/** `/1` has the keys. `/2` has the users and roles, and a flag that remains after they are deleted. */
const DATA_PATH = /^\/(?:1|2\/[^/]+)\/./;

export interface V2Keys {
  /** Sorted. A key is listed unless it has certainly been deleted. Users and roles are like `users/root`. */
  readonly keys: readonly string[];
  /** Whether the log has writes that the raft snapshot lacks. Only etcd 3.5 and older can apply them. */
  readonly hasWrites: boolean;
  /** Whether one of the keys has a TTL. A leader of 3.5 then logs a v2 request twice a second, even without `--enable-v2`. */
  readonly hasTtl: boolean;
}

/** The time at which each key expires, in Unix milliseconds, by path. */
type Expiries = Map<string, number>;

const msOf = (nanoseconds: bigint): number => Number(nanoseconds / 1_000_000n);
const orNever = (timeMs: number): number => (timeMs > 0 ? timeMs : Number.POSITIVE_INFINITY);

export function v2KeysOf({
  snapshot,
  entries,
}: Pick<ClusterLog, "snapshot"> & { readonly entries: Iterable<Entry> }): V2Keys {
  const found: Expiries = new Map();
  if (snapshot?.data?.length) addNode(found, "", { Children: decodeV2Store(snapshot.data).foreign });
  let hasWrites = false;
  let syncedMs = 0;
  for (const entry of entries) {
    const request = requestOf(entry)?.v2;
    if (request?.method === "SYNC") syncedMs = msOf(request.time);
    if (!request || !isV2Write(request)) continue;
    hasWrites = true;
    applyWrite(found, request, entry.index);
  }
  const live = [...found].filter(([path, expiryMs]) => DATA_PATH.test(path) && expiryMs > syncedMs);
  const hasTtl = live.some(([, expiryMs]) => Number.isFinite(expiryMs));
  return { keys: live.map(([path]) => path.replace(/^\/(?:1|2\/)/, "")).sort(), hasWrites, hasTtl };
}

function addNode(found: Expiries, path: string, node: JsonValue | undefined): void {
  if (!isJsonObject(node)) return;
  const { Children: children, ExpireTime: expiry } = node;
  // biome-ignore lint/style/noRestrictedGlobals: parses a stored time, and reads no clock
  if (!isJsonObject(children)) found.set(path, orNever(typeof expiry === "string" ? Date.parse(expiry) : 0));
  else for (const [name, child] of Object.entries(children)) addNode(found, `${path}/${name}`, child);
}

/** Does not evaluate conditions. Of the two results that a condition allows, takes the one that keeps the key. */
function applyWrite(found: Expiries, request: Request, index: number): void {
  const { method, path, prevValue, prevIndex, prevExist } = request;
  const isConditional = prevValue !== "" || prevIndex !== 0 || prevExist !== undefined;
  if (method === "DELETE") {
    if (isConditional) return;
    found.delete(path);
    if (request.recursive) for (const key of found.keys()) if (key.startsWith(`${path}/`)) found.delete(key);
  } else if (!request.dir) {
    // The server numbers the key of a POST.
    const key = method === "POST" ? `${path}/(entry ${index})` : path;
    found.set(key, Math.max(orNever(msOf(request.expiration)), isConditional ? (found.get(key) ?? 0) : 0));
  }
}

/** Reads only the newest raft snapshot if the log is missing or damaged, which the caller finds out by itself. */
export async function findV2Keys({ dataDir, walDir }: MemberDirs): Promise<V2Keys> {
  const paths = pathsToRead(dataDir, walDir);
  const newest = () =>
    readOnlySnaps(paths.snapDir)
      .newest()
      .catch(() => undefined);
  return v2KeysOf(await readClusterLog(paths).catch(async () => ({ snapshot: await newest(), entries: [] })));
}

/** `2 keys of the v2 API: "/a", "/b"` */
export function v2KeysText(keys: readonly string[]): string {
  const named = keys.slice(0, NAMED_MAX).map((key) => JSON.stringify(key));
  const rest = keys.length > NAMED_MAX ? ` and ${keys.length - NAMED_MAX} more` : "";
  return `${keys.length} ${keys.length === 1 ? "key" : "keys"} of the v2 API: ${named.join(", ")}${rest}`;
}
