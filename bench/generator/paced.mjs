// A job with a fixed rate of writes, which does not depend on how fast the servers answer.
// @ts-check
import { setTimeout as sleep } from "node:timers/promises";
import { Connection, framed } from "./connection.mjs";
import { Latencies, startCostWindow } from "./measure.mjs";
import { fields, paths, put, watchCreate } from "./messages.mjs";
import { filler, keyName, prefixEnd } from "./operations.mjs";

const PREFIX = "k/";
/** Field of a WatchResponse. */
const EVENTS = 11;
const EVENTS_LIMIT_MS = 30_000;

/**
 * Watches all keys, and resolves once the watcher exists.
 * @param {Connection} link
 * @param {() => void} onEvent
 */
function watchAll(link, onEvent) {
  return new Promise((resolve, reject) => {
    const stream = link.stream(paths.watch, {
      onMessage(/** @type {Buffer} */ bytes, /** @type {number} */ start, /** @type {number} */ end) {
        resolve(undefined);
        fields(bytes, start, end, (/** @type {number} */ number) => number === EVENTS && onEvent());
      },
      onEnd: (/** @type {number} */ status, /** @type {string} */ text) =>
        reject(new Error(`a watch ended: ${status} ${text}`)),
    });
    link.send(stream, framed(watchCreate({ key: PREFIX, rangeEnd: prefixEnd(PREFIX) })));
  });
}

/**
 * Sends `perSecond` puts a second to the members in turn, and watches them on each member. Fails unless every
 * successful put reaches every watcher. With a rate of 0, the connections and watchers are only held open.
 * @param {{ endpoints: Parameters<typeof Connection.open>[0][], pids: number[], perSecond: number, seconds: number, keys: number, valueBytes: number }} job
 */
export async function paced({ endpoints, pids, perSecond, seconds, keys, valueBytes }) {
  /** @type {Connection[]} */
  const links = await Promise.all(endpoints.map((endpoint) => Connection.open(endpoint)));
  let events = 0;
  await Promise.all(links.map((link) => watchAll(link, () => events++)));
  const value = filler(valueBytes);
  const latencies = new Latencies();
  const count = Math.round(perSecond * seconds);
  const calls = [];
  /** @type {string[]} */
  const errors = [];
  const endCostWindow = startCostWindow(pids);
  const startMs = performance.now();
  const until = async (/** @type {number} */ ms) => {
    const leftMs = startMs + ms - performance.now();
    if (leftMs > 0) await sleep(leftMs);
  };
  for (let i = 0; i < count; i++) {
    await until((i * 1000) / perSecond);
    const sentAtMs = performance.now();
    const link = /** @type {typeof links[number]} */ (links[i % links.length]);
    const call = link.call(paths.put, put({ key: keyName(PREFIX, i % keys), value }));
    calls.push(
      call.then(
        () => latencies.add(performance.now() - sentAtMs),
        (error) => errors.push(error.message),
      ),
    );
  }
  await Promise.all([...calls, until(seconds * 1000)]);
  const expected = (count - errors.length) * links.length;
  for (const limitMs = performance.now() + EVENTS_LIMIT_MS; events < expected; await sleep(1)) {
    if (performance.now() > limitMs) throw new Error(`only ${events} of ${expected} events have arrived`);
  }
  const spent = endCostWindow();
  for (const link of links) link.close();
  const { count: _, ...latencyMs } = latencies.summary();
  return { count, latencyMs, errors: errors.length, errorTexts: [...new Set(errors)], ...spent };
}
