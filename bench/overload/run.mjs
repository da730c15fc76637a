// Measures the server's memory before, during and after an attack by hostile or slow clients, and how long the puts and
// gets of another client take meanwhile.
//
//   node bench/overload/run.mjs [--bin DIR] [--only NAME] [--seconds N] [--connections N]
//
// Scenarios: loris, idle, watchers, range. Prints a Markdown table. 10,000 connections need `ulimit -n` of 21,000.
import fs from "node:fs";
import http2 from "node:http2";
import net from "node:net";
import os from "node:os";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { Connection, framed } from "../generator/connection.mjs";
import { BlockWriter } from "../generator/hpack.mjs";
import { Latencies } from "../generator/measure.mjs";
import { paths, put, range, watchCreate } from "../generator/messages.mjs";
import { Cluster, generate } from "../side-by-side/servers.mjs";

const { values: options } = parseArgs({
  options: {
    bin: { type: "string", default: path.join(import.meta.dirname, "../../bin") },
    only: { type: "string" },
    seconds: { type: "string", default: "10" },
    connections: { type: "string", default: "10000" },
  },
});
const SECONDS = Number(options.seconds);
const PREFACE = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
const SETTINGS = frame(4, 0, 0, Buffer.alloc(0));
/** Largest flow-control windows, for streams and the connection, so that only the server's own limits apply. */
const OPEN_SETTINGS = frame(4, 0, 0, Buffer.from([0, 4, 0x7f, 0xff, 0xff, 0xff]));
const OPEN_WINDOW = frame(8, 0, 0, Buffer.from([0x7f, 0xff, 0, 0]));

function frame(type, flags, streamId, payload) {
  const head = Buffer.alloc(9);
  head.writeUIntBE(payload.length, 0, 3);
  head[3] = type;
  head[4] = flags;
  head.writeUInt32BE(streamId, 5);
  return Buffer.concat([head, payload]);
}

/** Opens `count` connections and writes `first` to each. */
async function dial(port, count, first) {
  const sockets = [];
  for (let i = 0; i < count; i += 200) {
    const some = Array.from({ length: Math.min(200, count - i) }, () => {
      const socket = net.connect(port, "127.0.0.1").resume();
      socket.write(first);
      return new Promise((resolve, reject) => socket.on("connect", () => resolve(socket)).on("error", reject));
    });
    sockets.push(...(await Promise.all(some)));
  }
  return sockets;
}

/** Puts and gets a key every 20 ms. Returns a function that stops this and returns the latencies. */
async function startProbe(endpoint) {
  const link = await Connection.open(endpoint);
  const latencies = new Latencies();
  let isOver = false;
  const running = (async () => {
    for (let i = 0; !isOver; i++) {
      const key = `probe/${i % 100}`;
      const start = performance.now();
      await link.call(paths.put, put({ key, value: "x" }));
      await link.call(paths.range, range({ key }));
      latencies.add(performance.now() - start);
      await sleep(20);
    }
  })();
  return async () => {
    isOver = true;
    await running;
    link.close();
    return latencies.summary();
  };
}

const rows = [];

/** Runs a scenario on a new server and adds a row to the table. `run` returns the row's title. */
async function measure(name, run, prepare = () => {}) {
  if (options.only && options.only !== name) return;
  const dir = fs.mkdtempSync(path.join(os.tmpdir(), "etcd-overload-"));
  const cluster = new Cluster({ kind: { name, bin: path.resolve(options.bin) }, dir });
  /** In MB; excludes file-backed pages, which the kernel can reclaim. */
  const memory = () => {
    const status = fs.readFileSync(`/proc/${cluster.pids[0]}/status`, "utf8");
    return Number(/^RssAnon:\s+(\d+) kB/m.exec(status)?.[1]) / 1024;
  };
  try {
    await cluster.start();
    const [endpoint] = cluster.endpoints;
    await prepare(endpoint, cluster.kind);
    const before = memory();
    let peak = before;
    const watching = setInterval(() => {
      peak = Math.max(peak, memory());
    }, 100);
    const stopProbe = await startProbe(endpoint);
    const title = await run(endpoint);
    const { count, p50, max } = await stopProbe();
    clearInterval(watching);
    const sizes = [before, peak, memory()].map((megabytes) => megabytes.toFixed(0)).join(", ");
    rows.push(`| ${title} | ${sizes} | ${count}, ${p50?.toFixed(1)}, ${max?.toFixed(1)} |`);
    process.stderr.write(`${name}: ${title}; memory in MB: ${sizes}\n`);
  } finally {
    await cluster.stop("SIGKILL");
    fs.rmSync(dir, { recursive: true, force: true });
  }
}

// 1,000 clients that never complete their headers: half send one byte of HTTP/1 per second, the others stop after an
// incomplete HTTP/2 header block.
await measure("loris", async ({ port }) => {
  const sockets = await dial(port, 500, "GET /health HTTP/1.1\r\n");
  // HEADERS without END_HEADERS, and nothing after it.
  await dial(port, 500, Buffer.concat([PREFACE, SETTINGS, frame(1, 0, 1, Buffer.from([0x83]))]));
  for (let i = 0; i < SECONDS; i++) {
    for (const socket of sockets) if (!socket.destroyed) socket.write("X");
    await sleep(1000);
  }
  return "1,000 clients that never finish their headers";
});

await measure("idle", async ({ port }) => {
  const count = Number(options.connections);
  await dial(port, count / 2, Buffer.concat([PREFACE, SETTINGS]));
  await dial(port, count / 2, "");
  await sleep(SECONDS * 1000);
  return `${count} connections, half HTTP/2 and half silent`;
});

// 1,000 streams on 50 connections watch all keys and never read, while 5,000 keys per second are written.
await measure("watchers", async (endpoint) => {
  const headers = new BlockWriter("127.0.0.1");
  const watches = Array.from({ length: 20 }, (_, i) => [
    frame(1, 4, i * 2 + 1, headers.block(paths.watch)),
    frame(0, 0, i * 2 + 1, framed(watchCreate({ key: "w", rangeEnd: "x" }))),
  ]);
  const first = Buffer.concat([PREFACE, OPEN_SETTINGS, OPEN_WINDOW, ...watches.flat()]);
  for (const socket of await dial(endpoint.port, 50, first)) socket.pause();
  await sleep(1000);
  const writer = await Connection.open(endpoint);
  const value = Buffer.alloc(300, "x");
  const start = performance.now();
  let sent = 0;
  let done = 0;
  const count = () => {
    done++;
  };
  while (performance.now() - start < SECONDS * 1000) {
    const due = Math.floor(((performance.now() - start) / 1000) * 5000);
    while (sent < due && sent - done < 1000) {
      sent++;
      writer.call(paths.put, put({ key: `w/${sent % 10_000}`, value })).then(count, count);
    }
    await sleep(5);
  }
  const drainedBy = performance.now() + SECONDS * 2000;
  while (done < sent && performance.now() < drainedBy) await sleep(10);
  const rate = Math.round(done / ((performance.now() - start) / 1000));
  return `1,000 watchers that never read, ${rate} puts/s`;
});

// A range response of 1 GB, read at 1 kB per second.
await measure(
  "range",
  async ({ port }) => {
    const streams = Array.from({ length: 5 }, () => {
      const session = http2.connect(`http://127.0.0.1:${port}`).on("error", () => {});
      const headers = { ":method": "POST", ":path": paths.range, "content-type": "application/grpc", te: "trailers" };
      const stream = session.request(headers).on("error", () => {});
      stream.end(framed(range({ key: "r/", rangeEnd: "r0" })));
      return stream.pause();
    });
    let bytesRead = 0;
    for (let i = 0; i < SECONDS; i++) {
      await sleep(1000);
      for (const stream of streams) bytesRead += stream.read(1000)?.length ?? 0;
    }
    return `5 clients that read 1 GB each at 1 kB/s (${bytesRead} bytes read)`;
  },
  async (endpoint, kind) => {
    const load = { connections: 2, streams: 5, prefix: "r/", keys: 17_000, valueBytes: 60_000 };
    await generate(kind, { kind: "fill", endpoints: [endpoint], ...load });
    await sleep(2000);
  },
);

console.log(
  "| scenario | memory before, peak, after (MB) | put and get of another client: count, median, maximum (ms) |",
);
console.log(`|---|---|---|\n${rows.join("\n")}`);
process.exit(0);
