// The kinds of jobs of the load generator. Each one receives its description and returns its results.
//
//   unary      calls in a closed loop: connections x streams, one call in flight each; optionally on a new connection
//              for each call, through the leader, or while other calls and watchers run
//   paced      watched puts at a fixed rate
//   fill       writes a number of keys as fast as the server accepts them
//   keepAlive  renews one lease on each of many streams in a closed loop
//   watch      watchers, and writers that produce events for them
//   stall      measures the latency of one reader during a maintenance call, such as defragment
//   compaction compacts the whole history, optionally while clients make calls
//   firstRead  repeats a linearizable read until it succeeds, and returns the time
//   snapshot   reads the Snapshot stream and writes it to a file
//   failover   kills the leader, and measures the time until a write succeeds
//   followerCalls  repeats one kind of call, such as a renewal or a lock, through a follower with TLS
//   objectTraffic  times reads and writes of objects of mixed sizes, at a fixed rate
//   probes     times puts, gets and renewals through one member, at a fixed rate
import { randomInt } from "node:crypto";
import { closeSync, fsyncSync, openSync, writeSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { followerCalls } from "./calls.mjs";
import { Connection, framed } from "./connection.mjs";
import { objectFill, objectLists, objectTraffic, probes } from "./latency.mjs";
import { failover, leaderAmong } from "./leader.mjs";
import { Latencies, measured, startCostWindow, WARM_UP_SECONDS } from "./measure.mjs";
import {
  compact,
  fields,
  leaseGrant,
  leaseKeepAlive,
  message,
  paths,
  put,
  range,
  txnOfPuts,
  varintField,
  watchCreate,
  watchProgress,
} from "./messages.mjs";
import { filler, keyName, mixed, prefixEnd, Template } from "./operations.mjs";
import { paced } from "./paced.mjs";

const ERRORS_KEPT = 5;

/** Settles like `promise`, or rejects after a minute with the message that `describe` returns. */
const withTimeout = (promise, describe) =>
  Promise.race([promise, sleep(60_000).then(() => Promise.reject(new Error(describe())))]);

/** Makes a new connection for each call. */
const reconnecting = (endpoint) => ({
  unary(path, bytes, call) {
    const message = Buffer.from(bytes);
    Connection.open(endpoint).then(
      (link) => {
        const onEnd = (status, text) => {
          link.close();
          call.onEnd(status, text);
        };
        link.unary(path, message, { onData: call.onData, onEnd });
      },
      (error) => call.onEnd(14, error.message),
    );
  },
  close() {},
});

async function connections({ endpoints, connections: count, reconnects }) {
  if (reconnects) return Array.from({ length: count }, (_, i) => reconnecting(endpoints[i % endpoints.length]));
  const open = [];
  for (let i = 0; i < count; i += 50) {
    const some = Array.from({ length: Math.min(50, count - i) }, (_, j) =>
      Connection.open(endpoints[(i + j) % endpoints.length]),
    );
    open.push(...(await Promise.all(some)));
  }
  return open;
}

/** Makes calls in a closed loop until `stop`. Counts the calls that end while `isCounting`. */
class ClosedLoop {
  errors = 0;
  errorTexts = new Set();
  latencies = new Latencies();
  bytes = 0;
  isCounting = false;
  #isStopping = false;
  #open = 0;
  #idle;

  /** `pauseMs`: time to wait before each call. */
  constructor(links, { streams, pauseMs }, operations) {
    let turn = 0;
    for (const link of links) {
      for (let i = 0; i < streams; i++) {
        this.#open++;
        const call = {
          startedAt: 0,
          onData: (_bytes, start, end) => {
            if (this.isCounting) this.bytes += end - start;
          },
          onEnd: (status, text) => {
            if (status !== 0) this.#failed(status, text);
            else if (this.isCounting) this.latencies.add(performance.now() - call.startedAt);
            if (status !== 0 && this.errors > 1000) this.#ended();
            else schedule();
          },
        };
        let at = turn++ % operations.length;
        const again = () => {
          if (this.#isStopping) return this.#ended();
          const { path, next, onMessage } = operations[at];
          at = at + 1 === operations.length ? 0 : at + 1;
          call.onMessage = onMessage && ((bytes, start, end) => onMessage(call, bytes, start, end));
          call.startedAt = performance.now();
          link.unary(path, next(call), call);
        };
        const schedule = pauseMs ? () => setTimeout(again, pauseMs) : again;
        schedule();
      }
    }
  }

  #failed(status, text) {
    this.errors++;
    if (this.errorTexts.size < ERRORS_KEPT) this.errorTexts.add(`${status} ${text}`);
  }

  #ended() {
    this.#open--;
    if (this.#open === 0) this.#idle?.();
  }

  /** Resolves when the calls in flight have ended. */
  stop() {
    this.#isStopping = true;
    return new Promise((resolve) => {
      this.#idle = resolve;
      if (this.#open === 0) resolve();
    });
  }

  results(tookMs) {
    const { count, ...quantiles } = this.latencies.summary();
    return {
      count,
      perSecond: (count / tookMs) * 1000,
      bytesPerSecond: (this.bytes / tookMs) * 1000,
      latencyMs: quantiles,
      errors: this.errors,
      errorTexts: [...this.errorTexts],
    };
  }
}

/**
 * Watches all keys with a prefix on each connection, as the Kubernetes API server does: with prev_kv and regular
 * progress requests. Counts events during the same measurement window as the job's ClosedLoops.
 */
class Watchers {
  isCounting = false;
  #events = 0;
  #timer;
  #failure;

  constructor(links, { watchPrefix: key, progressMs }) {
    const requests = links.map((link) => {
      const stream = link.stream(paths.watch, {
        onMessage: (bytes, start, end) => {
          if (!this.isCounting) return;
          fields(bytes, start, end, (number) => {
            if (number === 11) this.#events++;
          });
        },
        onEnd: (status, text) => {
          this.#failure ??= `a watch ended: ${status} ${text}`;
        },
      });
      link.send(stream, framed(watchCreate({ key, rangeEnd: prefixEnd(key), prevKv: true })));
      return () => link.send(stream, framed(watchProgress()));
    });
    this.#timer = setInterval(() => {
      for (const requestProgress of requests) requestProgress();
    }, progressMs);
  }

  async stop() {
    clearInterval(this.#timer);
    if (this.#failure) throw new Error(this.#failure);
  }

  results(tookMs) {
    return { count: this.#events, perSecond: (this.#events / tookMs) * 1000 };
  }
}

async function unary(job) {
  const endpoints = job.through === "leader" ? [job.endpoints[await leaderAmong(job.endpoints)]] : job.endpoints;
  const links = await connections({ ...job, endpoints });
  if (job.lease) await links[0].call(paths.leaseGrant, leaseGrant({ ttl: 3600, id: job.lease }));
  const loops = [new ClosedLoop(links, job, mixed(job.operations))];
  for (const beside of job.beside ?? []) {
    const others = await connections({ ...job, ...beside });
    loops.push(
      beside.watchPrefix ? new Watchers(others, beside) : new ClosedLoop(others, beside, mixed(beside.operations)),
    );
    links.push(...others);
  }
  const spent = await measured(job, (isCounting) => {
    for (const loop of loops) loop.isCounting = isCounting;
  });
  await Promise.all(loops.map((loop) => loop.stop()));
  for (const link of links) link.close();
  const [own, ...beside] = loops.map((loop) => loop.results(spent.tookMs));
  return { ...own, ...spent, beside };
}

/** Calls `send(call)` again after each response, until `isDone()`. Rejects with `failureText` if a call fails. */
function repeatCalls(failureText, isDone, send) {
  return new Promise((resolve, reject) => {
    const again = () => (isDone() ? resolve() : send(call));
    const call = {
      onEnd: (status, text) => (status === 0 ? again() : reject(new Error(`${failureText}: ${status} ${text}`))),
    };
    again();
  });
}

async function fill(job) {
  const { prefix = "k/", keys, valueBytes = 300, perTxn = 1, revisionsPerKey = 1 } = job;
  const distinct = Math.round(keys / revisionsPerKey);
  // A prime factor scatters the keys that are written again.
  const nextKey = () => (next < distinct ? next++ : (next++ * 7919) % distinct);
  const links = await connections(job);
  const value = filler(valueBytes);
  const single = new Template((key) => put({ key, value }), prefix);
  let next = 0;
  const endCostWindow = startCostWindow(job.pids);
  const isFull = () => next >= keys;
  const lane = (link) =>
    repeatCalls("the server cannot be filled", isFull, (call) => {
      if (perTxn === 1) return link.unary(paths.put, single.with(nextKey()), call);
      const puts = [];
      while (puts.length < perTxn && next < keys) puts.push({ key: keyName(prefix, nextKey()), value });
      link.unary(paths.txn, framed(txnOfPuts(puts)), call);
    });
  await Promise.all(links.flatMap((link) => Array.from({ length: job.streams }, () => lane(link))));
  const spent = endCostWindow();
  for (const link of links) link.close();
  return { count: keys, perSecond: (keys / spent.tookMs) * 1000, ...spent };
}

/** Returns where the new pair of an event ends. The previous pair may follow it. */
function endOfPair(bytes, start, end) {
  let found = end;
  fields(bytes, start, end, (number, _type, _from, to) => {
    if (number === 2) found = to;
  });
  return found;
}

async function keepAlive(job) {
  const links = await connections(job);
  const latencies = new Latencies();
  let isCounting = false;
  let failure;
  // These lease IDs have the same encoded length as those that a server chooses.
  let id = 2n ** 62n + BigInt(randomInt(2 ** 47));
  for (const link of links) {
    for (let i = 0; i < job.streams; i++, id++) {
      await link.call(paths.leaseGrant, leaseGrant({ ttl: 3600, id }));
      const bytes = framed(leaseKeepAlive({ id }));
      let sentAt = 0;
      const stream = link.stream(paths.leaseKeepAlive, {
        onMessage: () => {
          const now = performance.now();
          if (isCounting) latencies.add(now - sentAt);
          sentAt = now;
          link.send(stream, bytes);
        },
        onEnd: (status, text) => {
          failure ??= `${status} ${text}`;
        },
      });
      sentAt = performance.now();
      link.send(stream, bytes);
    }
  }
  const spent = await measured(job, (isOn) => {
    isCounting = isOn;
  });
  if (failure) throw new Error(`a keep-alive stream ended: ${failure}`);
  for (const link of links) link.close();
  const { count, ...latencyMs } = latencies.summary();
  return { count, perSecond: (count / spent.tookMs) * 1000, latencyMs, ...spent };
}

const TIME_BYTES = 13;

/**
 * Spreads `watchers` watchers over `connections` connections, with one stream per connection. Each watches one of
 * `keys` keys or, with `watchAll`, all keys. `writerConnections` x `writerStreams` writers send `perTxn` puts per
 * request. Each value contains the time at which it was written.
 */
async function watch(job) {
  const { prefix = "k/", watchers, keys, valueBytes = 300, watchAll = false, perTxn = 1, backlog = 0 } = job;
  const links = await connections(job);
  const latencies = new Latencies();
  let isCounting = false;
  let events = 0;
  let responses = 0;
  let created = 0;
  let allCreated;
  const areReady = new Promise((resolve) => {
    allCreated = resolve;
  });
  let failure;
  /** Each value ends with the time of its write, in microseconds as decimal digits. */
  const onMessage = (bytes, start, end) => {
    let firstValue = -1;
    let eventCount = 0;
    fields(bytes, start, end, (number, type, from, to) => {
      if (number === 3 && type === 0) {
        created++;
        if (created === watchers) allCreated();
      } else if (number === 11) {
        eventCount++;
        if (firstValue < 0) firstValue = endOfPair(bytes, from, to);
      }
    });
    if (eventCount === 0) return;
    responses++;
    events += eventCount;
    // The value is the last field of KeyValue: the time is in its last bytes.
    if (isCounting && backlog === 0) {
      let sent = 0;
      for (let at = firstValue - TIME_BYTES; at < firstValue; at++) sent = sent * 10 + bytes[at] - 48;
      latencies.add(performance.now() - sent / 1000);
    }
  };
  const perLink = Math.ceil(watchers / links.length);
  const openWatchers = (startRevision) => {
    let number = 0;
    for (const link of links) {
      const stream = link.stream(paths.watch, {
        onMessage,
        onEnd: (status, text) => {
          failure ??= `${status} ${text}`;
        },
      });
      for (let i = 0; i < perLink && number < watchers; i++, number++) {
        const one = watchAll
          ? { key: prefix, rangeEnd: prefixEnd(prefix) }
          : { key: keyName(prefix, keys > 1 ? number % keys : 0) };
        link.send(stream, framed(watchCreate({ ...one, startRevision, prevKv: job.prevKv })));
      }
    }
    return withTimeout(areReady, () => `only ${created} of ${watchers} watchers were created; ${failure ?? ""}`);
  };
  if (backlog > 0) {
    // Watch from the start of history: delivers all events that were written, at full speed.
    const endCostWindow = startCostWindow(job.pids);
    await openWatchers(1);
    while (events < backlog * watchers && !failure) await sleep(1);
    const spent = endCostWindow();
    if (failure) throw new Error(`a watch ended: ${failure}`);
    for (const link of links) link.close();
    return { count: events, perSecond: (events / spent.tookMs) * 1000, responses, ...spent };
  }
  await openWatchers(undefined);

  const value = filler(valueBytes);
  const writerLinks = await connections({ ...job, connections: job.writerConnections });
  let isStopping = false;
  let puts = 0;
  const writing = writerLinks.flatMap((link, index) =>
    Array.from({ length: job.writerStreams }, (_, stream) => {
      const first = (index * job.writerStreams + stream) * perTxn;
      const send = (call) => {
        const digits = String(Math.round(performance.now() * 1000)).padStart(TIME_BYTES, "0");
        value.latin1Write(digits, valueBytes - TIME_BYTES, TIME_BYTES);
        puts += perTxn;
        if (perTxn === 1) {
          const number = keys > 1 ? Math.floor(Math.random() * keys) : 0;
          return link.unary(paths.put, framed(put({ key: keyName(prefix, number), value })), call);
        }
        const some = [];
        for (let i = 0; i < perTxn; i++) some.push({ key: keyName(prefix, (first + i) % keys), value });
        link.unary(paths.txn, framed(txnOfPuts(some)), call);
      };
      return repeatCalls("a put failed", () => isStopping, send);
    }),
  );
  let before;
  const spent = await measured(job, (isOn) => {
    isCounting = isOn;
    if (isOn) before = { events, responses, puts };
  });
  const count = events - before.events;
  const putCount = puts - before.puts;
  isStopping = true;
  await Promise.all(writing);
  if (failure) throw new Error(`a watch ended: ${failure}`);
  for (const link of [...links, ...writerLinks]) link.close();
  const { count: _, ...latencyMs } = latencies.summary();
  return {
    count,
    perSecond: (count / spent.tookMs) * 1000,
    putsPerSecond: (putCount / spent.tookMs) * 1000,
    responsesPerSecond: ((responses - before.responses) / spent.tookMs) * 1000,
    latencyMs,
    ...spent,
  };
}

/** Reads one key after the other while `action` runs, to measure the longest wait. */
async function stall(job) {
  const [reader, actor] = await connections({ ...job, connections: 2 });
  const loop = new ClosedLoop([reader], { streams: 1 }, mixed(job.operations));
  await sleep(500);
  loop.isCounting = true;
  const endCostWindow = startCostWindow(job.pids);
  await sleep(500);
  const begun = performance.now();
  await actor.call(paths[job.action], Buffer.alloc(0));
  const actionMs = performance.now() - begun;
  await sleep(500);
  loop.isCounting = false;
  const spent = endCostWindow();
  await loop.stop();
  reader.close();
  actor.close();
  return { ...loop.results(spent.tookMs), ...spent, actionMs };
}

/** Counts the calls and the cost from the request until the old rows are removed. */
async function compaction(job) {
  const [actor, ...links] = await connections({ ...job, connections: 1 + (job.connections ?? 0) });
  const status = await actor.call(paths.status, Buffer.alloc(0));
  let revision = 0;
  fields(status, 0, status.length, (number, _type, from, to) => {
    if (number === 1) revision = varintField(status, from, to, 3);
  });
  const loop = new ClosedLoop(links, job, job.operations && mixed(job.operations));
  await sleep(WARM_UP_SECONDS * 1000);
  loop.isCounting = true;
  const endCostWindow = startCostWindow(job.pids);
  await actor.call(paths.compact, compact({ revision, physical: true }));
  loop.isCounting = false;
  const spent = endCostWindow();
  await loop.stop();
  for (const link of [actor, ...links]) link.close();
  return { ...(links.length > 0 ? loop.results(spent.tookMs) : { count: 1 }), ...spent };
}

/** Returns the time of the first successful read, in ns on the machine's monotonic clock, which all processes share. */
async function firstRead(job) {
  const deadline = performance.now() + (job.limitMs ?? 120_000);
  const { key = "k/0000000000", serializable } = job;
  for (;;) {
    try {
      const link = await Connection.open(job.endpoints[0]);
      try {
        const response = await withTimeout(
          link.call(paths.range, range({ key, serializable })),
          () => "the read timed out",
        );
        const at = process.hrtime.bigint();
        if (varintField(response, 0, response.length, 4) !== 1 && job.mustFind !== false)
          throw new Error("the key is gone");
        return { atNs: String(at) };
      } finally {
        link.close();
      }
    } catch (error) {
      if (performance.now() > deadline) throw error;
      await sleep(job.pauseMs ?? 1);
    }
  }
}

async function snapshot(job) {
  const [link] = await connections({ ...job, connections: 1 });
  const file = openSync(job.path, "w");
  const endCostWindow = startCostWindow(job.pids);
  let bytes = 0;
  await new Promise((resolve, reject) => {
    const stream = link.stream(paths.snapshot, {
      onMessage: (memory, start, end) => {
        fields(memory, start, end, (number, type, from, to) => {
          if (number !== 3 || type !== 2) return;
          bytes += writeSync(file, memory, from, to - from);
        });
      },
      onEnd: (status, text) => (status === 0 ? resolve() : reject(new Error(`the snapshot ended: ${status} ${text}`))),
    });
    link.send(stream, framed(message()), true);
  });
  fsyncSync(file);
  const spent = endCostWindow();
  closeSync(file);
  link.close();
  return { bytes, perSecond: (bytes / spent.tookMs) * 1000, ...spent };
}

export const jobs = {
  unary,
  paced,
  fill,
  keepAlive,
  watch,
  stall,
  compaction,
  firstRead,
  snapshot,
  failover,
  followerCalls,
  objectFill,
  objectLists,
  objectTraffic,
  probes,
};
