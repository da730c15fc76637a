// Measures what the audit log costs: puts on a member without it and on one with it. Both run in turns of 50 ms, so that
// a noisy machine slows both alike. Takes about a minute.
//
//   node bench/audit/run.mjs [--rounds N] [--seconds N] [--before DIR]
//
// --before DIR   also measures the programs in DIR, such as a release that has no audit log
// @ts-check
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { parseArgs } from "node:util";
import { ensure, root } from "../../scripts/ensure.mjs";
import { inTurns } from "../side-by-side/processes.mjs";
import { median, number } from "../side-by-side/report.mjs";
import { Cluster, generate } from "../side-by-side/servers.mjs";

const TURN_MS = 50;
const LOADS = {
  "put, 1 client": { connections: 1, streams: 1 },
  "put, 100 connections x 10 streams": { connections: 100, streams: 10 },
};

const { values } = parseArgs({
  options: {
    rounds: { type: "string", default: "3" },
    seconds: { type: "string", default: "6" },
    before: { type: "string" },
  },
});
ensure();
const work = fs.mkdtempSync(path.join(os.tmpdir(), "etcd-bench-audit-"));
process.on("exit", () => fs.rmSync(work, { recursive: true, force: true }));

/** @typedef {{ name: string, bin: string, flags?: string[] }} Kind */
/** @typedef {{ perSecond: number, count: number, serverCpuMs: number }} Result */
const bin = path.join(root, "bin");
/** @type {Kind[]} */
const kinds = [
  { name: "off", bin },
  { name: "on", bin, flags: ["--audit-log", path.join(work, "on", "audit.log")] },
  ...(values.before ? [{ name: "before", bin: path.resolve(values.before) }] : []),
];

/**
 * @param {Kind} kind
 * @param {object} load
 * @returns {Promise<Result>}
 */
async function measure(kind, load) {
  const dir = path.join(work, kind.name);
  fs.mkdirSync(dir);
  const cluster = new Cluster({ kind, dir, nodeFlags: undefined });
  try {
    await cluster.start();
    const { endpoints, pids } = cluster;
    const operations = [{ name: "put", keys: 100_000, valueBytes: 300 }];
    const timing = { seconds: Number(values.seconds), cycleMs: kinds.length * TURN_MS };
    const result = await generate(kind, { kind: "unary", ...load, ...timing, operations, endpoints, pids });
    if (/"op":"Lost"/.test(kind.flags ? fs.readFileSync(path.join(dir, "audit.log"), "latin1") : "")) {
      throw new Error("the audit log has lost lines");
    }
    return result;
  } finally {
    await cluster.stop("SIGKILL");
    fs.rmSync(dir, { recursive: true });
  }
}

const cpuUs = (/** @type {Result} */ { serverCpuMs, count }) => (serverCpuMs * 1000) / count;
const rate = (/** @type {Result} */ { perSecond }) => perSecond;

for (const [title, load] of Object.entries(LOADS)) {
  /** @type {Record<string, Result>[]} */
  const rounds = [];
  for (let round = 0; round < Number(values.rounds); round++) {
    /** @type {Record<string, Result>} */
    const results = {};
    await inTurns(round % 2 === 0 ? kinds : kinds.toReversed(), TURN_MS, async (/** @type {Kind} */ kind) => {
      results[kind.name] = await measure(kind, load);
    });
    rounds.push(results);
  }
  console.log(`${title}: medians of ${rounds.length} rounds, and of each round's change against "off"`);
  for (const { name } of kinds) {
    const [rates, cpu] = [rate, cpuUs].map((figure) => {
      const of = (/** @type {string} */ kind) => rounds.map((results) => figure(/** @type {Result} */ (results[kind])));
      const changes = of(name).map((value, i) => 100 * (value / Number(of("off")[i]) - 1));
      return `${number(median(of(name)))} (${median(changes).toFixed(1)}%)`;
    });
    console.log(`  ${name.padEnd(6)} puts/s ${rates}, server CPU us/put ${cpu}`);
  }
}
