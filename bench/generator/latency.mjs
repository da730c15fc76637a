// Jobs that time calls at a fixed rate. A call's time counts from the moment at which it was due, so a pause of a
// member counts for every call that it delays. A failed call fails the job.
// @ts-check
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { framed } from "./connection.mjs";
import { leaderAmong } from "./leader.mjs";
import { Latencies } from "./measure.mjs";
import { leaseGrant, leaseKeepAlive, paths, put, range, txnOfPuts, watchCreate } from "./messages.mjs";
import { call, connect, open } from "./node-client.mjs";
import { filler, keyName, prefixEnd } from "./operations.mjs";

/** @typedef {import("./node-client.mjs").Endpoint} Endpoint */
/** @typedef {import("./node-client.mjs").Client} Client */
/** @typedef {{ latencyMs: ReturnType<Latencies["summary"]> }} Timed */

const PREFIX = "o/";
const OBJECT_BYTES = [400, 2000, 5000, 10_000];
const LARGE = { every: 200, bytes: 100_000 };
const FILLING_CLIENTS = 30;
/** A prime, so that consecutive calls use scattered keys. */
const KEY_STRIDE = 7919;
/** The rates have no common factor, so the calls meet a sync at every point of its course. */
const PROBES_PER_SECOND = { put: 40, get: 11, renewal: 7 };

/** @type {(perSecond: number, seconds: number, send: (n: number) => Promise<unknown>) => Promise<Timed>} */
async function timeCalls(perSecond, seconds, send) {
  const latencies = new Latencies();
  const startMs = performance.now();
  const calls = [];
  for (let n = 0; n < perSecond * seconds; n++) {
    const dueMs = startMs + (n * 1000) / perSecond;
    if (dueMs > performance.now()) await sleep(dueMs - performance.now());
    // A timer can fire a little early.
    const fromMs = Math.min(dueMs, performance.now());
    calls.push(send(n).then(() => latencies.add(performance.now() - fromMs)));
  }
  await Promise.all(calls);
  return { latencyMs: latencies.summary() };
}

const largeValue = filler(LARGE.bytes);

/** @type {(i: number) => { key: string, value: Buffer }} */
const objectOf = (i) => ({
  key: keyName(PREFIX, i),
  value: i % LARGE.every === 0 ? largeValue : largeValue.subarray(0, OBJECT_BYTES[i % OBJECT_BYTES.length]),
});

/** @type {(clients: Client[], n: number) => Client} */
const clientOf = (clients, n) => /** @type {Client} */ (clients[n % clients.length]);

/**
 * Stores objects of mixed sizes through all members.
 * @param {{ endpoints: Endpoint[], keys: number }} job
 */
export async function objectFill({ endpoints, keys }) {
  const clients = endpoints.map(connect);
  const filling = Array.from({ length: FILLING_CLIENTS }, async (_, first) => {
    const client = clientOf(clients, first);
    for (let i = first; i < keys; i += FILLING_CLIENTS) await call(client, paths.txn, txnOfPuts([objectOf(i)]));
  });
  await Promise.all(filling);
  return {};
}

/**
 * Lists all objects in one call to the leader, at a fixed rate.
 * @param {{ endpoints: Endpoint[], delaySeconds: number, perSecond: number, seconds: number }} job
 * @returns {Promise<Timed>}
 */
export async function objectLists({ endpoints, delaySeconds, perSecond, seconds }) {
  const client = connect(/** @type {Endpoint} */ (endpoints.at(await leaderAmong(endpoints))));
  const request = framed(range({ key: PREFIX, rangeEnd: prefixEnd(PREFIX) }));
  await sleep(delaySeconds * 1000);

  return timeCalls(perSecond, seconds, async () => {
    const stream = open(client, paths.range).end(request).resume();
    const [trailers] = await Promise.race([once(stream, "trailers"), once(stream, "close")]);
    if (trailers?.["grpc-status"] !== "0") throw new Error("a list has failed");
  });
}

/**
 * Watches the objects on each member, and reads and updates them in turn, through all members.
 * @param {{ endpoints: Endpoint[], keys: number, perSecond: number, warmUpSeconds: number, seconds: number }} job
 * @returns {Promise<Timed & { fromMs: number, toMs: number }>}
 */
export async function objectTraffic({ endpoints, keys, perSecond, warmUpSeconds, seconds }) {
  const clients = endpoints.map(connect);
  for (const client of clients) {
    const watch = open(client, paths.watch);
    watch.write(framed(watchCreate({ key: PREFIX, rangeEnd: prefixEnd(PREFIX), prevKv: true })));
    await once(watch.resume(), "data");
  }

  const send = (/** @type {number} */ n) => {
    const object = objectOf(((n >> 1) * KEY_STRIDE) % keys);
    if (n % 2 === 0) return call(clientOf(clients, n), paths.range, range({ key: object.key }));
    return call(clientOf(clients, n), paths.txn, txnOfPuts([object]));
  };
  await timeCalls(perSecond, warmUpSeconds, send);
  const fromMs = Date.now();
  const { latencyMs } = await timeCalls(perSecond, seconds, send);
  return { latencyMs, fromMs, toMs: Date.now() };
}

/**
 * Sends puts, linearizable gets and renewals side by side to one member. `lease` is an ID that is still free.
 * @param {{ endpoints: Endpoint[], member: number, lease: number, seconds: number }} job
 * @returns {Promise<Record<keyof typeof PROBES_PER_SECOND, Timed>>}
 */
export async function probes({ endpoints, member, lease, seconds }) {
  const client = connect(/** @type {Endpoint} */ (endpoints.at(member)));
  await call(client, paths.leaseGrant, leaseGrant({ ttl: 3600, id: lease }));
  const [puts, gets, renewals] = await Promise.all([
    timeCalls(PROBES_PER_SECOND.put, seconds, () => call(client, paths.put, put({ key: "k", value: "v" }))),
    timeCalls(PROBES_PER_SECOND.get, seconds, () => call(client, paths.range, range({ key: "k" }))),
    timeCalls(PROBES_PER_SECOND.renewal, seconds, () =>
      call(client, paths.leaseKeepAlive, leaseKeepAlive({ id: lease })),
    ),
  ]);
  return { put: puts, get: gets, renewal: renewals };
}
