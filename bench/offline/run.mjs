// Compares etcdutl with the original on the same file: status, restore, defrag and migrate, in alternating runs. Prints
// medians, ratios and peak resident memory.
//
//   node bench/offline/run.mjs --real DIR [--keys 1000000] [--value-bytes 650] [--rounds 3] [--dir DIR] [--keep]
//     [--only REGEX]
//
// --real is the folder of the original etcdutl. With the default options, the snapshot is 1 GB, and the disk needs
// 6 GB of free space. etcdutl 3.5 has no `migrate`, so ours is compared with its `defrag`, which also rewrites the
// database. Uses the bundles in dist/, so build first.
import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { text } from "node:stream/consumers";
import { parseArgs } from "node:util";
import { bundle } from "../../scripts/bundled.mjs";
import { root } from "../../scripts/ensure.mjs";
import { cpuOf } from "../generator/measure.mjs";

const { values: options } = parseArgs({
  options: {
    real: { type: "string" },
    keys: { type: "string", default: "1000000" },
    "value-bytes": { type: "string", default: "650" },
    rounds: { type: "string", default: "3" },
    dir: { type: "string" },
    keep: { type: "boolean", default: false },
    only: { type: "string", default: "" },
  },
});
if (!options.real) throw new Error("--real DIR is required: the folder of the original etcdutl");
const ours = path.join(root, "bin", "etcdutl");
const real = path.join(options.real, "etcdutl");
const folder = options.dir ?? fs.mkdtempSync(path.join(os.tmpdir(), "bench-offline-"));
fs.mkdirSync(folder, { recursive: true });
const snapshot = path.join(folder, `${options.keys}-${options["value-bytes"]}.db`);

/** Returns the duration in seconds and the peak resident memory of one run. */
async function measure(program, args) {
  const started = process.hrtime.bigint();
  const child = spawn(program, args, { stdio: ["ignore", "ignore", "pipe"], cwd: folder });
  let peakBytes = 0;
  let cpuSeconds = 0;
  const sampling = setInterval(() => {
    try {
      const kb = /VmHWM:\s+(\d+) kB/.exec(fs.readFileSync(`/proc/${child.pid}/status`, "utf8"))?.[1];
      peakBytes = Math.max(peakBytes, Number(kb ?? 0) * 1024);
      cpuSeconds = cpuOf([child.pid]) / 1000;
    } catch {
      // The process has just ended, or this is not Linux.
    }
  }, 10);
  const [err, [code]] = await Promise.all([text(child.stderr), once(child, "close")]);
  clearInterval(sampling);
  if (code !== 0) throw new Error(`${program} ${args.join(" ")}: exit code ${code}\n${err}`);
  return { seconds: Number(process.hrtime.bigint() - started) / 1e9, cpuSeconds, peakBytes };
}

async function ensureSnapshot() {
  if (fs.existsSync(snapshot)) return;
  const script = path.join(folder, "make-snapshot.mjs");
  await bundle("bench/offline/make-snapshot.ts", script);
  await measure(process.execPath, [script, snapshot, options.keys, options["value-bytes"]]);
}

const cleared = (name) => {
  fs.rmSync(path.join(folder, name), { recursive: true, force: true });
  return name;
};

const restore = (dir, ...flags) => ["snapshot", "restore", snapshot, "--data-dir", cleared(dir), ...flags];
const defrag = (dir) => ["defrag", "--data-dir", dir];
const migrate = (dir, backend) => ["migrate", "--data-dir", dir, "--to", backend];
const status = ["snapshot", "status", snapshot];

/**
 * Each row returns the arguments for our etcdutl and for the original. An optional third argument list undoes the
 * effect of the first.
 */
const rows = {
  status: () => [status, status],
  "restore (lmdb)": () => [restore("ours", "--backend", "lmdb"), restore("real")],
  "restore (bbolt)": () => [restore("ours-bbolt", "--backend", "bbolt"), restore("real")],
  "defrag (lmdb)": () => [defrag("ours"), defrag("real")],
  "defrag (bbolt)": () => [defrag("ours-bbolt"), defrag("real")],
  "migrate --to bbolt": () => [migrate("ours", "bbolt"), defrag("real"), migrate("ours", "lmdb")],
  "migrate --to lmdb": () => [migrate("ours-bbolt", "lmdb"), defrag("real"), migrate("ours-bbolt", "bbolt")],
};

const median = (numbers) => numbers.toSorted((a, b) => a - b)[numbers.length >> 1];

await ensureSnapshot();
const { size } = fs.statSync(snapshot);
console.log(
  `${options.keys} keys, ${(size / 1e9).toFixed(2)} GB, ${options.rounds} rounds, load ${os.loadavg()[0].toFixed(1)}`,
);
console.log(
  "| command | ours, s | real, s | ratio | ours, CPU s | real, CPU s | ours, MB resident | real, MB resident |\n|---|---|---|---|---|---|---|---|",
);
for (const [name, prepare] of Object.entries(rows)) {
  // The defrag and migrate rows need the data dirs that the restore rows create.
  if (!new RegExp(options.only).test(name)) continue;
  const [mine, theirs] = [[], []];
  for (let round = 0; round < Number(options.rounds); round++) {
    const [ourArgs, realArgs, undoArgs] = prepare();
    mine.push(await measure(ours, ourArgs));
    theirs.push(await measure(real, realArgs));
    if (undoArgs) await measure(ours, undoArgs);
  }
  const seconds = [mine, theirs].map((runs) => median(runs.map((run) => run.seconds)));
  const cpu = [mine, theirs].map((runs) => median(runs.map((run) => run.cpuSeconds)));
  const megabytes = [mine, theirs].map((runs) => Math.max(...runs.map((run) => run.peakBytes)) / 1e6);
  const times = [...seconds, seconds[0] / seconds[1], ...cpu].map((value) => value.toFixed(2));
  console.log(`| ${[name, ...times, ...megabytes.map((value) => value.toFixed(0))].join(" | ")} |`);
}
if (!options.keep && !options.dir) fs.rmSync(folder, { recursive: true, force: true });
