// `npm run bench`: compares the server with the real etcd, row by row, on the same machine with the same load
// generator. The order of the servers alternates between rounds: A B, B A, A B.
//
//   npm run bench -- --peer DIR            DIR contains the real etcd; without it only this server is measured. With the
//                      bin/ of an earlier release instead, it ends with the rows that have become more than 15% worse
//     --archive DIR    also measure the programs of an unpacked archive, which has its own Node
//     --only REGEX     rows whose name or title matches (see --list)
//     --rounds N       measurements of each row per server, alternating (default 3)
//     --seconds N      length of one measurement (default 5); the latency under everyday load takes 12 times as long
//     --quick          one round of 2 s, with a tenth of the keys in each fixture (never reduced below 10,000)
//     --dir DIR        parent of the data dirs; choose the disk to be measured (default: the temporary folder)
//     --fixtures DIR   keep the filled data dirs there and reuse them
//     --ours DIR       programs to measure as ours (default: bin/); --ours-flags 'FLAGS' adds flags for them
//     --turn-ms N      start both servers and run them in turns of N ms, so that a noisy machine slows both alike. Only
//                      the ratios of rates are meaningful, and goals are not checked; 50 is a good value
//     --profile        write a CPU profile of our server for each row, next to the results
//
// Prints a table, and writes it to bench/results/ as Markdown, with all values as JSON and an SVG plot. Each row starts
// from a new data dir or from a new copy of a filled one. Resident memory is read at the end of a row's load, and split
// into `anonymous` and `mapped` (file-backed). `CPU us/op` also shows the generator's CPU time: on a machine with few
// cores, the generator competes with the server. `CPU ratio` compares the servers' CPU time per operation; it is the
// value least affected by other load on the machine.
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseCommandLine } from "../scripts/command-line.mjs";
import { ensure, root } from "../scripts/ensure.mjs";
import { commandRows } from "./side-by-side/commands.mjs";
import { h2loadRange } from "./side-by-side/h2load.mjs";
import { inTurns } from "./side-by-side/processes.mjs";
import { markdown, median, number, plain, regressions, summarize, svg } from "./side-by-side/report.mjs";
import { fixtures, rows } from "./side-by-side/rows.mjs";
import { Cluster, generate, memoryOf } from "./side-by-side/servers.mjs";

const { values } = parseCommandLine(import.meta.url, {
  options: {
    peer: { type: "string" },
    archive: { type: "string" },
    only: { type: "string", default: "" },
    rounds: { type: "string" },
    seconds: { type: "string" },
    quick: { type: "boolean" },
    dir: { type: "string" },
    fixtures: { type: "string" },
    ours: { type: "string" },
    "ours-flags": { type: "string" },
    list: { type: "boolean" },
    "turn-ms": { type: "string" },
    profile: { type: "boolean" },
  },
});
const quick = values.quick ?? false;
const rounds = Number(values.rounds ?? (quick ? 1 : 3));
const seconds = Number(values.seconds ?? (quick ? 2 : 5));
const turnMs = Number(values["turn-ms"] ?? 0);
const SETTLE_SECONDS = 5;

const only = new RegExp(values.only);
const wanted = Object.entries({ ...rows, ...commandRows }).filter(
  ([name, { title }]) => only.test(name) || only.test(title),
);
if (values.list) {
  for (const [name, { title }] of wanted) console.log(`${name.padEnd(20)} ${title}`);
  process.exit(0);
}

if (values.ours === undefined) ensure();
const results = path.join(root, "bench", "results");
fs.mkdirSync(results, { recursive: true });
const stamp = new Date().toISOString().replaceAll(":", "").slice(0, 15);
const work = fs.mkdtempSync(path.join(values.dir ?? os.tmpdir(), "etcd-bench-"));
process.on("exit", () => fs.rmSync(work, { recursive: true, force: true }));
const keptFixtures = values.fixtures ?? path.join(work, "fixtures");

const kinds = {
  ours: {
    name: "ours",
    bin: path.resolve(values.ours ?? path.join(root, "bin")),
    flags: values["ours-flags"]?.split(" "),
  },
  ...(values.peer ? { peer: { name: "peer", bin: path.resolve(values.peer) } } : {}),
  ...(values.archive ? { archive: { name: "archive", bin: path.resolve(values.archive) } } : {}),
};
for (const { bin } of Object.values(kinds)) {
  if (!fs.existsSync(path.join(bin, "etcd"))) throw new Error(`${bin} does not contain etcd`);
}
const isPeerOurs = kinds.peer && execFileSync(path.join(kinds.peer.bin, "etcd"), ["--version"]).includes("etcd-ts");

/** Returns a fixture's data dir and number of keys. On first use, fills the dir through a server of this kind. */
async function fixtureDir(kind, name) {
  const spec = fixtures[name];
  if (!spec) return undefined;
  const keys = quick ? Math.min(spec.keys, Math.max(10_000, spec.keys / 10)) : spec.keys;
  const dir = path.join(keptFixtures, `${kind.name}-${name}-${keys}`);
  if (fs.existsSync(path.join(dir, "complete"))) return { dir, keys };
  fs.rmSync(dir, { recursive: true, force: true });
  fs.mkdirSync(dir, { recursive: true });
  const cluster = new Cluster({ kind, dir });
  await cluster.start();
  const load = spec.perTxn > 1 ? { connections: 4, streams: 4 } : { connections: 50, streams: 10 };
  const { perSecond } = await generate(kind, { kind: "fill", endpoints: cluster.endpoints, ...load, ...spec, keys });
  await cluster.stop();
  process.stderr.write(`  ${kind.name}: ${keys} keys put at ${number(perSecond)}/s\n`);
  fs.writeFileSync(path.join(dir, "complete"), "");
  return { dir, keys };
}

/** Limits the keys of a job to those of the fixture, which is smaller in a quick run. */
function limitKeys(job, keys) {
  if (keys === undefined) return job;
  const narrow = (spec) => (spec.keys > keys ? { ...spec, keys } : spec);
  return {
    ...job,
    ...(job.operations ? { operations: job.operations.map(narrow) } : {}),
    ...(job.backlog > keys ? { backlog: keys } : {}),
  };
}

async function measure(name, row, kind, round) {
  const dir = path.join(work, kind.name);
  const fixture = await fixtureDir(kind, row.fixture ?? "empty");
  if (fixture) fs.cpSync(fixture.dir, dir, { recursive: true });
  else fs.mkdirSync(dir, { recursive: true });
  const profile =
    values.profile && kind.name === "ours"
      ? ["--cpu-prof", `--cpu-prof-dir=${path.join(results, `${stamp}-${name}-${round}`)}`]
      : undefined;
  const { members: size = 1, hasTls, hasPeerTls, flags } = row;
  const cluster = new Cluster({ kind, dir, size, nodeFlags: profile, hasTls, hasPeerTls, flags });
  const withServer = (job) =>
    generate(kind, {
      ...limitKeys(job, fixture?.keys),
      endpoints: cluster.endpoints,
      pids: cluster.pids,
      cycleMs: 2 * turnMs,
    });
  try {
    if (!row.startsItself) await cluster.start();
    const found = await row.run({
      cluster,
      seconds,
      quick,
      scratch: dir,
      generate: withServer,
      h2load: (load) =>
        h2loadRange(kind, { ...load, port: cluster.endpoints[0].port, scratch: dir, pids: cluster.pids }),
      firstRead: () => generate(kind, { kind: "firstRead", endpoints: cluster.endpoints }),
      settle: () => sleep((quick ? 2 : SETTLE_SECONDS) * 1000),
      memoryNow: () => memoryOf(cluster.pids),
    });
    found.memory ??= memoryOf(cluster.pids);
    return found;
  } finally {
    await cluster.stop(values.profile ? "SIGTERM" : "SIGKILL");
  }
}

const all = {};
const summaries = {};
const cpu = os.cpus();
const context = {
  what:
    `${os.availableParallelism()} cores (${cpu[0]?.model.trim()}), node ${process.version}, ` +
    `${rounds} round(s) of ${seconds} s${turnMs > 0 ? ` in turns of ${turnMs} ms` : ""}, ${new Date().toISOString().slice(0, 10)}`,
};

function write() {
  const file = path.join(results, stamp);
  const data = { ...context, rounds, seconds, quick, load: os.loadavg(), summaries, runs: all };
  fs.writeFileSync(`${file}.json`, `${JSON.stringify(data, null, 1)}\n`);
  fs.writeFileSync(`${file}.md`, markdown(summaries, context));
  fs.writeFileSync(`${file}.svg`, svg(summaries, context));
  return file;
}

for (const [name, row] of wanted) {
  const obstacle = await row.obstacle?.();
  if (obstacle) {
    process.stderr.write(`${name}: skipped, ${obstacle}\n`);
    continue;
  }
  const runs = Object.fromEntries(Object.keys(kinds).map((kind) => [kind, []]));
  for (const kind of Object.values(kinds)) await fixtureDir(kind, row.fixture ?? "empty");
  // Alternate which server is measured first, because the second measurement may be faster or slower.
  for (let round = 0; round < rounds; round++) {
    const order = Object.values(kinds);
    if (round % 2 === 1) order.reverse();
    const run = async (kind) => {
      const found = await measure(name, row, kind, round);
      runs[kind.name].push(found);
      for (const text of found.errorTexts ?? []) process.stderr.write(`${name}, ${kind.name}: ${text}\n`);
    };
    for (const group of turnMs > 0 ? [order] : order.map((kind) => [kind])) {
      await (turnMs > 0 ? inTurns(group, turnMs, run) : run(group[0]));
      for (const kind of group) fs.rmSync(path.join(work, kind.name), { recursive: true, force: true });
    }
  }
  all[name] = runs;
  summaries[name] = summarize(turnMs > 0 || isPeerOurs ? { ...row, goal: undefined } : row, runs);
  const each = Object.entries(runs).map(
    ([kind, list]) => `${kind} ${list.map((run) => number(row.figure(run))).join(" ")}${row.unit}`,
  );
  const { ratio, isMet } = summaries[name];
  process.stderr.write(
    `${row.title}: ${each.join(" | ")}${ratio === undefined ? "" : ` | ${ratio.toFixed(2)}x`}${isMet === false ? "  (goal not met)" : ""}\n`,
  );
  for (const [kind, list] of Object.entries(runs)) {
    const counts = list.map((run) => run.collections?.join("+")).filter(Boolean);
    if (counts.length > 0) process.stderr.write(`  full collections of each member, ${kind}: ${counts.join(" ")}\n`);
  }
  write();
}
const met = Object.values(summaries).filter((row) => row.isMet !== undefined);
const shares = Object.values(summaries).map((row) => row.ours.generatorShare);
console.log(`\n${context.what}\n\n${plain(summaries)}\n`);
console.log(
  `${met.filter((row) => row.isMet).length} of ${met.length} goals met; the generator took ${number(100 * (median(shares) ?? 0))}% of a core (median of the rows)`,
);
console.log(`results: ${path.relative(process.cwd(), write())}.{md,json,svg}`);
if (isPeerOurs) console.log(`\n${regressions(summaries)}`);
