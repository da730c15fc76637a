/**
 * Sends the requests that a kube-apiserver makes to etcd (k8s.io/apiserver, pkg/storage/etcd3), and compares the
 * complete responses with a recording of the real server's. If the real server is available, the recording is compared
 * with it too; UPDATE_GOLDEN=1 records it again.
 */
import fs from "node:fs";
import { fileURLToPath } from "node:url";
import { compare, connect, deleteOp, getOp, type MethodOf, putOp, watchInit } from "@etcd-ts/client";
import { keyAndEnd } from "@etcd-ts/client/internal";
import {
  type Init,
  KV,
  Lease,
  Maintenance,
  RangeResponse,
  RangeStreamResponse,
  Watch,
  type WatchRequest,
  type WatchResponse,
} from "@etcd-ts/client/wire";
import { expect, it } from "vitest";
import { Member, ourBin, realBin, temporaryFolder, WAIT_LIMIT_MS } from "../harness/processes.ts";
import { call, connect as connectRaw } from "../harness/raw-grpc.ts";

const recording = fileURLToPath(new URL("../testdata/apiserver-calls.json", import.meta.url));

interface Call {
  readonly path: string;
  readonly message: Uint8Array;
  readonly decode: (bytes: Uint8Array) => unknown;
}
type WatchCall = NonNullable<Init<WatchRequest>["requestUnion"]>;

const unary =
  <Request, Response>({ path, request, response }: MethodOf<Request, Response>) =>
  (message: Request): Call => ({ path, message: request.encode(message), decode: response.decode });

const status = unary(Maintenance.methods.status);
const range = unary(KV.methods.range);
const txn = unary(KV.methods.txn);
const compact = unary(KV.methods.compact);
const grant = unary(Lease.methods.leaseGrant);

const get = (key: string, revision = 0) => range({ ...keyAndEnd(key, {}), revision, limit: 1 });
const list = (prefix: string, options: { limit?: number; revision?: number; from?: string } = {}) => {
  const { from = prefix, ...rest } = options;
  const { rangeEnd } = keyAndEnd(prefix, { prefix: true });
  return { ...rest, key: Buffer.from(from), rangeEnd };
};
const create = (key: string, value: string, lease = 0n) =>
  txn({ compare: [compare(key, "mod", "=", 0)], success: [putOp(key, value, { lease })] });
const update = (key: string, revision: number, value: string, lease = 0n) =>
  txn({
    compare: [compare(key, "mod", "=", revision)],
    success: [putOp(key, value, { lease })],
    failure: [getOp(key)],
  });
const remove = (key: string, revision: number) =>
  txn({ compare: [compare(key, "mod", "=", revision)], success: [deleteOp(key)], failure: [getOp(key)] });
/** API servers use this key to agree on which of them compacts. */
const setCompactRevision = (version: number, revision: number) =>
  txn({
    compare: [compare("compact_rev_key", "version", "=", version)],
    success: [putOp("compact_rev_key", `${revision}`)],
    failure: [getOp("compact_rev_key")],
  });
const watch = (...args: Parameters<typeof watchInit>): WatchCall => ({
  kind: "createRequest",
  value: watchInit(...args),
});
const cancel = (watchId: bigint): WatchCall => ({ kind: "cancelRequest", value: { watchId } });
const progress: WatchCall = { kind: "progressRequest", value: {} };

const PODS = "/registry/pods/default/";
const EVENT = "/registry/events/default/e";
const SETTINGS = "/registry/configmaps/default/settings";

/** Requests, each with the number of responses that it causes on the watch stream. */
const steps: readonly (readonly [what: string, request: Call | WatchCall, watched?: number])[] = [
  ["status", status({})],
  ["health", get("/registry/health")],
  ["first start of the compactor", setCompactRevision(0, 0)],
  ["watch the compact revision", watch("compact_rev_key", { startRevision: 2 }), 2],

  ["create pod a", create(`${PODS}a`, "a1")],
  ["create pod b", create(`${PODS}b`, "b1")],
  ["create pod c", create(`${PODS}c`, "c1")],
  ["create pod a again", create(`${PODS}a`, "a2")],
  ["get pod a", get(`${PODS}a`)],
  ["get pod a at an old revision", get(`${PODS}a`, 3)],
  ["get pod a before it was created", get(`${PODS}a`, 2)],
  ["list pods", range(list("/registry/pods/"))],
  ["list the first page", range(list("/registry/pods/", { limit: 2 }))],
  ["list the next page", range(list("/registry/pods/", { limit: 2, revision: 5, from: `${PODS}b\0` }))],
  ["list nothing", range(list("/registry/nodes/"))],
  ["list at a future revision", range(list("/registry/pods/", { revision: 1000 }))],
  ["count pods", range({ ...list("/registry/pods/"), countOnly: true })],
  ["list the keys of pods", range({ ...list("/registry/pods/"), keysOnly: true })],

  ["watch pods", watch("/registry/pods/", { prefix: true, startRevision: 6, prevKv: true }), 1],
  ["watch one key", watch(SETTINGS, { startRevision: 6, prevKv: true }), 1],
  ["update pod a", update(`${PODS}a`, 3, "a2"), 1],
  ["update pod a with an old revision", update(`${PODS}a`, 3, "a3")],
  ["delete pod b with an old revision", remove(`${PODS}b`, 3)],
  ["delete pod b", remove(`${PODS}b`, 4), 1],
  ["delete pod b again", remove(`${PODS}b`, 4)],
  ["update pod b, which is deleted", update(`${PODS}b`, 4, "b2")],
  ["create pod b again", update(`${PODS}b`, 0, "b2"), 1],
  ["create the watched key", create(SETTINGS, "s1"), 1],
  ["request progress", progress, 1],

  ["grant a lease", grant({ ttl: 3660 })],
  ["grant a lease with an ID", grant({ ttl: 3660, id: 77n })],
  ["grant a lease with the same ID", grant({ ttl: 3660, id: 77n })],
  ["create an event", create(EVENT, "e1", 77n)],
  ["update an event", update(EVENT, 10, "e2", 77n)],
  ["get an event", get(EVENT)],
  ["create an event with an unknown lease", create(`${EVENT}2`, "e1", 78n)],

  ["set the compact revision", setCompactRevision(1, 7), 1],
  ["set the compact revision after another API server", setCompactRevision(1, 7)],
  ["compact", compact({ revision: 7 })],
  ["compact again", compact({ revision: 7 })],
  ["compact at a future revision", compact({ revision: 1000 })],
  ["get at a compacted revision", get(`${PODS}a`, 6)],
  ["list the next page at a compacted revision", range(list("/registry/pods/", { limit: 2, revision: 5 }))],
  ["list at the compact revision", range(list("/registry/pods/", { revision: 7 }))],
  ["watch from a compacted revision", watch("/registry/pods/", { prefix: true, startRevision: 6, prevKv: true }), 2],
  ["cancel the watch that was cancelled", cancel(3n), 1],
  ["watch from the compact revision", watch("/registry/pods/", { prefix: true, startRevision: 7, prevKv: true }), 2],
  ["cancel a watch", cancel(4n), 1],
  ["request progress after a compaction", progress, 1],

  ["create an object that is too large", create("/registry/secrets/default/a", "x".repeat(1_600_000))],
  ["watch with progress notifications", watch("/registry/nodes/", { prefix: true, progressNotify: true }), 2],
];

/** Fields with values that depend on the server and on the time. */
const VARYING = new Set(["raftTerm", "raftIndex", "raftAppliedIndex", "dbSize", "dbSizeInUse"]);

/** JSON replacer that omits zero values and masks generated IDs and other varying values. */
function readable(key: string, value: unknown): unknown {
  if (VARYING.has(key) && value) return "#";
  if (key === "version" && typeof value === "string") return value.replace(/\.\d+$/, ".x");
  if (typeof value === "bigint") return value > 1000n ? "#" : Number(value) || undefined;
  if (value instanceof Uint8Array) return Buffer.from(value).toString() || undefined;
  return (Array.isArray(value) && value.length === 0) || !value ? undefined : value;
}

async function responsesOf(bin: string): Promise<string> {
  using folder = temporaryFolder("apiserver-calls");
  const flags = ["--experimental-watch-progress-notify-interval=100ms"];
  await using member = await Member.start({ bin, dataDir: `${folder.path}/data`, flags });
  const session = await connectRaw(member.clientUrl);
  await using client = await connect({ endpoints: [member.endpoint] });
  const options = { requireLeader: true, signal: AbortSignal.timeout(WAIT_LIMIT_MS) };
  const stream = await client.duplex<Init<WatchRequest>, WatchResponse>(Watch.methods.watch, options);
  const responses = stream[Symbol.asyncIterator]();
  const record: Record<string, unknown> = {};
  for (const [what, request, count = 0] of steps) {
    const watched: unknown[] = [];
    if ("kind" in request) {
      stream.write({ requestUnion: request });
      record[what] = { watched };
    } else {
      const { messages, ...ended } = await call(session, request.path, request.message);
      record[what] = { ...ended, responses: messages.map(request.decode), watched };
    }
    while (watched.length < count) watched.push((await responses.next()).value);
  }
  session.destroy();
  return `${JSON.stringify(record, readable, 2)}\n`;
}

it.skipIf(!realBin)("the real server answers the API server's requests as recorded (needs ETCD_REAL_BIN)", async () => {
  const text = await responsesOf(realBin as string);
  if (process.env["UPDATE_GOLDEN"]) fs.writeFileSync(recording, text);
  expect(text).toBe(fs.readFileSync(recording, "utf8"));
});

it("a member answers the API server's requests like the real one", async () => {
  expect(await responsesOf(ourBin)).toBe(fs.readFileSync(recording, "utf8"));
});

it("RangeStream sends the last pair of a page together with the page's header and count", async () => {
  using folder = temporaryFolder("apiserver-stream");
  await using member = await Member.start({ dataDir: `${folder.path}/data` });
  const session = await connectRaw(member.clientUrl);
  const lastOf = async ({ path, message }: Call) => (await call(session, path, message)).messages.at(-1) as Buffer;
  for (const name of ["a", "b", "c"]) await lastOf(create(`${PODS}${name}`, "1"));
  const page = list(PODS, { limit: 2 });
  const whole = RangeResponse.decode(await lastOf(range(page)));
  const streamed = RangeStreamResponse.decode(await lastOf(unary(KV.methods.rangeStream)(page)));
  session.destroy();
  expect(streamed.rangeResponse).toEqual({ ...whole, kvs: [expect.anything()] });
});
