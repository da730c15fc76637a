// The rows of the table: what to measure on both servers, the initial state, and the goal.
//
// Each run of a row returns a value. `better` says whether higher or lower is better. `goal` is the target ratio to the
// peer's value or, with `goalIs: "limit"`, an absolute limit.
import { compactionRows } from "./compaction.mjs";
import { everydayRows } from "./everyday.mjs";
import { hasH2load } from "./h2load.mjs";
import { joinRows } from "./join.mjs";
import { latencyRows } from "./latency.mjs";
import { networkRows } from "./network.mjs";
import { threeRows } from "./three.mjs";

const KEYS_WRITTEN = 100_000;
const VALUE_BYTES = 300;
const MANY = { connections: 100, streams: 10 };
const TEN = { connections: 10, streams: 1 };
const ONE = { connections: 1, streams: 1 };
const HUNDRED = { connections: 100, streams: 1 };

/** Kubernetes objects: most are 1 to 3 kB in size, some exceed 10 kB. */
const OBJECTS = 5000;
const OBJECT_BYTES = 2000;
const LARGE_OBJECT_BYTES = 10_000;
const PAGE = 500;

const put = { name: "put", keys: KEYS_WRITTEN, valueBytes: VALUE_BYTES };

const get = { name: "range", keys: 10_000 };
const apiServerPut = { name: "guardedPut", prefix: "o/", keys: 10_000, valueBytes: OBJECT_BYTES };
const apiServerWatch = { connections: 1, watchers: 1, watchAll: true, prevKv: true };
/** The fixtures of the paging rows have one revision per key, starting at 2. */
const pages = { name: "pages", keys: OBJECTS, limit: PAGE, revision: OBJECTS + 1 };

const closedLoop = (load, operations, more = {}) => ({
  unit: "/s",
  better: "more",
  fixture: "empty",
  run: ({ generate, seconds }) => generate({ kind: "unary", ...load, seconds, operations }),
  figure: (found) => found.perSecond,
  ...more,
});

const watching = (job, more = {}) => ({
  unit: " events/s",
  better: "more",
  fixture: "empty",
  run: ({ generate, seconds }) => generate({ kind: "watch", seconds, valueBytes: VALUE_BYTES, ...job }),
  figure: (found) => found.perSecond,
  ...more,
});

const restart = (fixture, more = {}) => ({
  unit: " ms",
  better: "less",
  fixture,
  /** The row starts the server itself. */
  startsItself: true,
  async run({ cluster, firstRead }) {
    const startedAt = await cluster.launch();
    const { atNs } = await firstRead();
    return { ms: Number(BigInt(atNs) - startedAt) / 1e6 };
  },
  figure: (found) => found.ms,
  ...more,
});

const memory = (fixture, more = {}) => ({
  unit: " MB",
  better: "less",
  fixture,
  async run({ settle, memoryNow }) {
    await settle();
    return memoryNow();
  },
  figure: (found) => found.anonymous / 1e6,
  goalIs: "limit",
  ...more,
});

export const rows = {
  "put-1": closedLoop(ONE, [put], { title: "put, 1 client", goal: 1.2, checksP99: true }),
  "put-10": closedLoop(TEN, [put], { title: "put, 10 clients", goal: 1.5, checksP99: true }),
  "put-1000": closedLoop(MANY, [put], { title: "put, 100 connections x 10 streams", goal: 2.5, checksP99: true }),
  "put-new": closedLoop(MANY, [{ ...put, keys: 1e9 }], { title: "put of new random keys, 100 x 10", goal: 1.5 }),
  "range-linearizable": closedLoop(MANY, [get], {
    title: "range of one key, linearizable, 100 x 10",
    fixture: "10k",
    goal: 2,
  }),
  "range-serializable": closedLoop(MANY, [{ ...get, serializable: true }], {
    title: "range of one key, serializable, 100 x 10",
    fixture: "10k",
    goal: 2,
  }),
  "h2load-range": {
    ...closedLoop(MANY, []),
    title: "the same from h2load, linearizable, always the same key",
    fixture: "10k",
    obstacle: () => (hasH2load() ? undefined : "h2load is not installed"),
    run: ({ h2load, seconds }) => h2load({ ...MANY, seconds, serializable: false }),
    goal: 2,
  },
  "range-10k": closedLoop(ONE, [{ name: "list" }], {
    title: "range of 10,000 keys, 1 client",
    fixture: "10k",
    goal: 2,
  }),
  "range-10k-4": closedLoop({ connections: 4, streams: 1 }, [{ name: "list" }], {
    title: "range of 10,000 keys, 4 clients",
    fixture: "10k",
    goal: 2,
  }),
  "limit-500": closedLoop(TEN, [{ name: "list", limit: 500 }], {
    title: "first 500 of 100,000 keys, with their total count, 10 clients",
    fixture: "100k",
    goal: 20,
  }),
  "limit-10": closedLoop(TEN, [{ name: "list", limit: 10 }], {
    title: "first 10 of 1 million keys, with their total count, 10 clients",
    fixture: "1m",
    goal: 100,
  }),
  count: closedLoop(TEN, [{ name: "list", countOnly: true }], {
    title: "count_only over 1 million keys, 10 clients",
    fixture: "1m",
    goal: 100,
  }),
  txn: closedLoop(MANY, [{ name: "txn", keys: KEYS_WRITTEN, valueBytes: VALUE_BYTES }], {
    title: "txn (compare, put, get), 100 x 10",
    goal: 2,
  }),
  "mixed-8-1": closedLoop(
    MANY,
    [
      { ...get, weight: 8 },
      { ...put, keys: 10_000, weight: 1 },
    ],
    { title: "mixed, 8 reads to 1 write, 100 x 10", fixture: "10k", goal: 2 },
  ),
  "mixed-1-8": closedLoop(
    MANY,
    [
      { ...get, weight: 1 },
      { ...put, keys: 10_000, weight: 8 },
    ],
    { title: "mixed, 1 read to 8 writes, 100 x 10", fixture: "10k", goal: 2 },
  ),
  "lease-keepalive": closedLoop(MANY, [], {
    title: "lease keep-alive, 1,000 streams",
    run: ({ generate, seconds }) => generate({ kind: "keepAlive", ...MANY, seconds }),
    goal: 1.5,
  }),
  "lease-grant": closedLoop(MANY, [{ name: "leaseGrant" }], { title: "lease grant, 100 x 10", goal: 1.5 }),
  "watch-1": watching(
    { connections: 1, watchers: 1, watchAll: true, keys: 100_000, writerConnections: 4, writerStreams: 4, perTxn: 100 },
    { title: "puts in transactions of 100, with 1 watcher of all keys", goal: 1.5 },
  ),
  "watch-apiserver": watching(
    { ...apiServerWatch, keys: 1000, valueBytes: OBJECT_BYTES, writerConnections: 10, writerStreams: 10 },
    { title: "watch: 1 watcher with previous values, updates of 2 kB, 10 x 10 writers", goal: 1 },
  ),
  "watch-history": watching(
    { connections: 1, watchers: 1, watchAll: true, backlog: 100_000 },
    { title: "watch: 1 watcher, 100,000 events of history", fixture: "100k", goal: 1.5 },
  ),
  "watch-1000": watching(
    { connections: 100, watchers: 1000, keys: 1, writerConnections: 4, writerStreams: 1 },
    { title: "watch: 1,000 watchers of one key, 4 writers", goal: 1.5 },
  ),
  "watch-10000": watching(
    { connections: 100, watchers: 10_000, keys: 10_000, writerConnections: 10, writerStreams: 10 },
    { title: "watch: 10,000 watchers with one key each, 10 x 10 writers", goal: 1.5 },
  ),
  "put-beside-list": closedLoop(TEN, [], {
    title: "put p99 while another client lists 100,000 keys, 10 clients",
    fixture: "100k",
    unit: " ms",
    better: "less",
    run: ({ generate, seconds }) =>
      generate({
        kind: "unary",
        ...TEN,
        seconds,
        operations: [put],
        beside: [{ ...ONE, operations: [{ name: "list" }] }],
      }),
    figure: (found) => found.latencyMs.p99,
    goal: 0.5,
  }),
  "defrag-stall": {
    title: "longest read during a defrag of 500,000 keys of 1 kB",
    fixture: "500k-1kb",
    unit: " ms",
    better: "less",
    run: ({ generate }) =>
      generate({
        kind: "stall",
        action: "defragment",
        operations: [{ name: "range", keys: 500_000 }],
      }),
    figure: (found) => found.latencyMs.max,
    goal: 100,
    goalIs: "limit",
  },
  "restart-10m": restart("10m", { title: "restart to first linearizable read, 10 million keys" }),
  "restart-1m": restart("1m", {
    title: "restart to first linearizable read, 1 million keys",
    goal: 0.25,
  }),
  "restart-100k": restart("100k", {
    title: "restart to first linearizable read, 100,000 keys",
    goal: 500,
    goalIs: "limit",
  }),
  "memory-idle": memory("empty", { title: "anonymous resident memory, idle", goal: 80 }),
  "memory-1m": memory("1m", {
    title: "anonymous resident memory with 1 million keys, after 5 s of random reads",
    async run({ generate, seconds, settle, memoryNow }) {
      await generate({ kind: "unary", ...TEN, seconds, operations: [{ name: "range", keys: 1_000_000 }] });
      await settle();
      return memoryNow();
    },
    goal: 200,
  }),
  "memory-fill": {
    ...memory("empty"),
    title: "anonymous resident memory after 1 million puts",
    async run({ generate, settle, memoryNow, quick }) {
      const keys = quick ? 100_000 : 1_000_000;
      await generate({ kind: "fill", ...MANY, keys, valueBytes: VALUE_BYTES });
      await settle();
      return memoryNow();
    },
    goal: 200,
  },
  snapshot: {
    title: "snapshot save of 1 GB",
    fixture: "1gb",
    unit: " MB/s",
    better: "more",
    run: ({ generate, scratch }) => generate({ kind: "snapshot", path: `${scratch}/snapshot.db` }),
    figure: (found) => found.perSecond / 1e6,
    goal: 1,
  },
  "objects-list": closedLoop(ONE, [{ name: "list" }], {
    title: "list of 5,000 objects of 2 kB, 1 client",
    fixture: "5k-2kb",
    goal: 1.5,
  }),
  "objects-list-10kb": closedLoop(ONE, [{ name: "list" }], {
    title: "list of 5,000 objects of 10 kB, 1 client",
    fixture: "5k-10kb",
    goal: 1.5,
  }),
  "objects-pages": closedLoop(ONE, [pages], {
    title: "the same 2 kB objects in pages of 500 at one revision",
    fixture: "5k-2kb",
    goal: 1.5,
  }),
  "objects-pages-10kb": closedLoop(ONE, [pages], {
    title: "the same 10 kB objects in pages of 500 at one revision",
    fixture: "5k-10kb",
    goal: 1.5,
  }),
  "objects-pages-writes": closedLoop(ONE, [{ ...pages, weight: 10 }, apiServerPut], {
    title: "the 2 kB objects in pages of 500, with a write after every 10 pages",
    fixture: "5k-2kb",
    goal: 1.5,
  }),
  "apiserver-write-1": closedLoop(ONE, [apiServerPut], {
    title: "API server's transaction with 2 kB, 1 client",
    goal: 1.2,
  }),
  "apiserver-write": closedLoop(MANY, [apiServerPut], {
    title: "API server's transaction with 2 kB, 100 x 10",
    goal: 1.5,
  }),
  "apiserver-write-10kb": closedLoop(MANY, [{ ...apiServerPut, valueBytes: LARGE_OBJECT_BYTES }], {
    title: "API server's transaction with 10 kB, 100 x 10",
    goal: 1.5,
  }),
  "apiserver-mix": closedLoop(TEN, [], {
    title: "API server's mix with 3 watchers of all keys, leases and compaction, 10 x 10",
    fixture: "5k-2kb",
    run: ({ generate, seconds }) =>
      generate({
        kind: "unary",
        connections: 10,
        streams: 10,
        seconds,
        lease: 1,
        operations: [
          { ...apiServerPut, weight: 6 },
          { ...apiServerPut, prefix: "o/events/", valueBytes: VALUE_BYTES, lease: 1, weight: 2 },
          { name: "range", keys: OBJECTS, weight: 6 },
          { name: "list", limit: PAGE, weight: 1 },
        ],
        beside: [
          { connections: 3, watchPrefix: "o/", progressMs: 100 },
          { ...ONE, pauseMs: 500, operations: [{ name: "compact" }, { name: "leaseGrant" }] },
        ],
      }),
    goal: 1.5,
  }),
  "tls-put-1": closedLoop(ONE, [put], { title: "TLS: put, 1 client", hasTls: true, goal: 1 }),
  "tls-put-100": closedLoop(HUNDRED, [put], { title: "TLS: put, 100 connections", hasTls: true, goal: 4 }),
  "tls-put-1000": closedLoop(MANY, [put], { title: "TLS: put, 100 x 10", hasTls: true, goal: 4 }),
  "tls-get-1": closedLoop(ONE, [get], { title: "TLS: get, 1 client", fixture: "10k", hasTls: true, goal: 1 }),
  "tls-get-100": closedLoop(HUNDRED, [get], {
    title: "TLS: get, 100 connections",
    fixture: "10k",
    hasTls: true,
    goal: 4,
  }),
  "tls-get-1000": closedLoop(MANY, [get], { title: "TLS: get, 100 x 10", fixture: "10k", hasTls: true, goal: 4 }),
  "tls-put-2kb": closedLoop(MANY, [{ ...put, valueBytes: OBJECT_BYTES }], {
    title: "TLS: put of 2 kB, 100 x 10",
    hasTls: true,
    goal: 4,
  }),
  "tls-get-2kb": closedLoop(MANY, [{ ...get, keys: OBJECTS }], {
    title: "TLS: get of 2 kB, 100 x 10",
    fixture: "5k-2kb",
    hasTls: true,
    goal: 4,
  }),
  "tls-etcdctl": {
    title: "TLS: one `etcdctl get`, each server with its own etcdctl",
    unit: " ms",
    better: "less",
    hasTls: true,
    run: ({ cluster, seconds }) => cluster.timeEtcdctl(["get", "key"], seconds),
    figure: (found) => found.ms,
  },
  "tls-connect": closedLoop({ ...TEN, reconnects: true }, [{ name: "range" }], {
    title: "TLS: new connections with one get each, 10 clients",
    hasTls: true,
    goal: 4,
  }),
  ...compactionRows,
  ...threeRows,
  ...joinRows,
  ...networkRows,
  ...everydayRows,
  ...latencyRows,
};

/** Initial data sets: number of keys, written one by one or many per transaction. */
export const fixtures = {
  empty: undefined,
  "5k-2kb": { keys: OBJECTS, valueBytes: OBJECT_BYTES, perTxn: 1 },
  "5k-10kb": { keys: OBJECTS, valueBytes: LARGE_OBJECT_BYTES, perTxn: 1 },
  "8k-60kb": { keys: 8000, valueBytes: 60_000, perTxn: 1 },
  "10k": { keys: 10_000, valueBytes: VALUE_BYTES, perTxn: 1 },
  "100k": { keys: 100_000, valueBytes: VALUE_BYTES, perTxn: 1 },
  "1m": { keys: 1_000_000, valueBytes: VALUE_BYTES, perTxn: 1 },
  "10m": { keys: 10_000_000, valueBytes: 64, perTxn: 125 },
  "500k-1kb": { keys: 500_000, valueBytes: 1000, perTxn: 50 },
  history: { keys: 200_000, revisionsPerKey: 100, valueBytes: 900, perTxn: 50 },
  "1m-history": { keys: 1_020_000, revisionsPerKey: 1.02, valueBytes: VALUE_BYTES, perTxn: 50 },
  "1gb": { keys: 900_000, valueBytes: 1000, perTxn: 50 },
};
