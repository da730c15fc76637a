// Compares the tools with the originals on the production-shaped data set: save, status, restore, defrag and migrate, in
// alternating runs. Prints medians, ratios, peak resident memory and the sizes of the resulting databases.
//
//   node bench/offline/run.mjs --real DIR [--megabytes 1000] [--keys 1000000] [--rounds 3] [--dir DIR] [--only REGEX]
//                              [--ours DIR]
//
// --real is the folder of the original programs. --dir keeps the snapshot for later runs. The disk needs seven times the
// snapshot's size. etcdutl 3.5 has no `migrate`, so ours is compared with its `defrag`, which also rewrites the
// database. Uses the bundles in dist/, so build first; --ours names the programs of another build.
// The saves read a member of the original etcd. `restore --replace` also runs on --keys small keys, and on a terminal,
// for which it needs `script`. A further row adds the time until the original etcd has taken a write on its result.
// The restores and `defrag` also run on three snapshots of 100 to 250 MB: aged, tiny (keys) and large (values). Their
// rows have the limit: the time to read, hash, write and sync the bytes, without any parsing and without Node's start.
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { parseArgs } from "node:util";
import { importSource } from "../../scripts/command-line.mjs";
import { root } from "../../scripts/ensure.mjs";
import { limitSeconds } from "./limit.mjs";
import { measureIn } from "./measure.mjs";

const { values: options } = parseArgs({
  options: {
    real: { type: "string" },
    megabytes: { type: "string", default: "1000" },
    keys: { type: "string", default: "1000000" },
    rounds: { type: "string", default: "3" },
    ours: { type: "string", default: path.join(root, "bin") },
    dir: { type: "string" },
    only: { type: "string", default: "" },
  },
});
if (!options.real) throw new Error("--real DIR is required: the folder of the original programs");
const ours = path.resolve(options.ours, "etcdutl");
const real = path.join(options.real, "etcdutl");
const folder = fs.mkdtempSync(path.join(os.tmpdir(), "bench-offline-"));
process.on("exit", () => fs.rmSync(folder, { recursive: true, force: true }));
const { productionSnapshot, smallKeysSnapshot } = await importSource("test/e2e/harness/production-snapshot.ts");
const { SHAPES, shapedSnapshot } = await importSource("test/e2e/harness/shaped-snapshots.ts");
const snapshot = await productionSnapshot(path.resolve(options.dir ?? folder), {
  bin: options.real,
  bytes: Number(options.megabytes) * 1e6,
});

const measure = (program, args) => measureIn(folder, program, args);

const DATA_DIR = "member.etcd";
const database = path.join(folder, DATA_DIR, "member", "snap", "db");
const HASH_BYTES = 32;
const restore = (...flags) => ["snapshot", "restore", snapshot, "--data-dir", DATA_DIR, ...flags];
const BUMP = ["--bump-revision=1000000000", "--mark-compacted"];
const PEERS = { a: "http://127.0.0.1:1", b: "http://127.0.0.1:2", c: "http://127.0.0.1:3" };
const cluster = `--initial-cluster=${Object.entries(PEERS).map((member) => member.join("="))}`;
const restoreEach = Object.entries(PEERS).map(([name, url]) => [
  ...restore(cluster, `--data-dir=${DATA_DIR}/${name}`, `--name=${name}`, `--initial-advertise-peer-urls=${url}`),
  ...BUMP,
]);
const defrag = ["defrag", "--data-dir", DATA_DIR];
const migrate = (backend) => ["migrate", "--data-dir", DATA_DIR, "--to", backend];
const status = ["snapshot", "status", snapshot];

const nothing = () => {};
/** Lays out a member with the snapshot's database as it is, with its free and half-empty pages. */
function boltMember(file = snapshot) {
  fs.mkdirSync(path.dirname(database), { recursive: true });
  fs.copyFileSync(file, database);
  fs.truncateSync(database, fs.statSync(database).size - HASH_BYTES);
}
const restoredMember = (backend) => () =>
  execFileSync(ours, restore("--backend", backend), { cwd: folder, stdio: "ignore" });

const { Member, freePort } = await importSource("test/e2e/harness/processes.ts");
const clientPort = await freePort();
const save = (...words) => ["etcdctl", `--endpoints=127.0.0.1:${clientPort}`, "snapshot", "save", ...words];
const restoreOf = (file) => ["snapshot", "restore", file, "--data-dir", DATA_DIR];
const QUOTA = "--quota-backend-bytes=8000000000";
let member;
async function runningMember() {
  fs.mkdirSync(path.join(folder, DATA_DIR));
  if (member) return;
  const dataDir = path.join(folder, "running.etcd");
  execFileSync(real, restore("--data-dir", dataDir), { stdio: "ignore" });
  member = await Member.start({ bin: options.real, dataDir, clientPort, flags: [QUOTA] });
}
async function packedSnapshot() {
  await runningMember();
  fs.rmSync(path.join(folder, "packed"), { force: true });
  if (!fs.existsSync(path.join(folder, "packed.gz")))
    await measure(...commandOf(ours, save("--compress", "packed.gz")));
}

const input = path.join(folder, "input.db");
/** Returns a function that makes `input` a link to a snapshot. That is created only if a row needs it. */
const linkerOf = (findSnapshot) => async () => {
  fs.rmSync(input, { force: true });
  fs.symlinkSync(await findSnapshot(), input);
};

const restoreLimit = (from) => ({ from, isRestore: true });
const DEFRAG_LIMIT = { from: database, isRestore: false };

/** Returns the rows of a restore in place. The old member has the snapshot's data, as after a recent backup. */
function replaceRows(suffix, findSnapshot) {
  const linkInput = linkerOf(findSnapshot);
  const oldMember = async () => {
    await linkInput();
    execFileSync(real, [...restoreOf(input), "--skip-hash-check"], { cwd: folder, stdio: "ignore" });
  };
  const replace = [...restoreOf(input), "--replace"];
  const theirs = [linkInput, [...restoreOf(input), ...BUMP]];
  return {
    [`restore --replace${suffix}`]: [[oldMember, replace], theirs, restoreLimit(input)],
    [`restore --replace on a terminal${suffix}`]: [[oldMember, ["script", ...replace]], theirs],
  };
}

function shapeRows(shape) {
  const findSnapshot = () => shapedSnapshot(path.resolve(options.dir ?? folder), { bin: options.real, shape });
  const restoreRun = [linkerOf(findSnapshot), restoreOf(input)];
  const defragRun = [async () => boltMember(await findSnapshot()), defrag];
  return {
    [`restore, ${shape}`]: [restoreRun, restoreRun, restoreLimit(input)],
    ...replaceRows(`, ${shape}`, findSnapshot),
    [`defrag, ${shape}`]: [defragRun, defragRun, DEFRAG_LIMIT],
  };
}

/** Starts the original etcd on the restored member, and returns the seconds until it has taken a write. */
async function secondsToFirstWrite() {
  const started = performance.now();
  const restored = await Member.start({ bin: options.real, dataDir: path.join(folder, DATA_DIR), flags: [QUOTA] });
  try {
    const put = [`--endpoints=${restored.endpoint}`, "--command-timeout=60s", "put", "first", "write"];
    execFileSync(path.join(options.real, "etcdctl"), put);
    return (performance.now() - started) / 1000;
  } finally {
    await restored.kill();
  }
}

/** The words are those of etcdutl, unless they begin with another program. `script` runs etcdutl on a terminal. */
function commandOf(etcdutl, words) {
  if (words[0] === "script") {
    const quoted = [etcdutl, ...words.slice(1)].map((word) => `'${word.replaceAll("'", "'\\''")}'`);
    return ["script", ["-qec", `stty cols 120; exec ${quoted.join(" ")}`, "/dev/null"]];
  }
  const program = { gzip: "gzip", sha256sum: "sha256sum", etcdctl: path.join(etcdutl, "..", "etcdctl") }[words[0]];
  return program ? [program, words.slice(1)] : [etcdutl, words];
}

/** For each row, how to prepare and run our tool and the original, and for some the work of the limit. */
const rows = {
  "save (plain)": [
    [runningMember, save(`${DATA_DIR}/s`)],
    [runningMember, save(`${DATA_DIR}/s`)],
  ],
  "save (gzip)": [
    [runningMember, save("--compress", `${DATA_DIR}/s.gz`)],
    [runningMember, save(`${DATA_DIR}/s`), ["gzip", "-1", `${DATA_DIR}/s`]],
  ],
  "restore (gzip)": [
    [packedSnapshot, restoreOf("packed.gz")],
    [packedSnapshot, ["gzip", "-dk", "packed.gz"], restoreOf("packed")],
  ],
  status: [
    [nothing, status],
    [nothing, status],
  ],
  "status, against status and sha256sum": [
    [nothing, status],
    [nothing, status, ["sha256sum", snapshot]],
  ],
  "restore (bbolt)": [[nothing, restore()], [nothing, restore()], restoreLimit(snapshot)],
  ...replaceRows("", () => snapshot),
  ...replaceRows(", small keys", () =>
    smallKeysSnapshot(path.resolve(options.dir ?? folder), { bin: options.real, keys: Number(options.keys) }),
  ),
  "restore (lmdb)": [
    [nothing, restore("--backend", "lmdb")],
    [nothing, restore()],
  ],
  "restore --all of three members": [
    [nothing, restore("--all", cluster)],
    [nothing, ...restoreEach],
  ],
  "defrag (bbolt)": [[boltMember, defrag], [boltMember, defrag], DEFRAG_LIMIT],
  "defrag (lmdb)": [
    [restoredMember("lmdb"), defrag],
    [boltMember, defrag],
  ],
  "migrate --to bbolt": [
    [restoredMember("lmdb"), migrate("bbolt")],
    [boltMember, defrag],
  ],
  "migrate --to lmdb": [
    [restoredMember("bbolt"), migrate("lmdb")],
    [boltMember, defrag],
  ],
  ...Object.assign({}, ...SHAPES.map(shapeRows)),
};

/** Returns the size without the space that etcd allocates in advance; 0 if the command has written no database. */
function databaseBytes() {
  const saved = ["s", "s.gz"].map((name) => path.join(folder, DATA_DIR, name)).find(fs.existsSync);
  if (saved) return fs.statSync(saved).size;
  if (fs.existsSync(`${database}.lmdb`)) return fs.statSync(`${database}.lmdb`).size;
  if (!fs.existsSync(database)) return 0;
  return JSON.parse(execFileSync(real, ["snapshot", "status", database, "-w", "json"])).totalSize;
}

async function runOnce(program, [prepare, ...commands], startsEtcd) {
  fs.rmSync(path.join(folder, DATA_DIR), { recursive: true, force: true });
  await prepare();
  const total = { seconds: 0, cpuSeconds: 0, peakBytes: 0 };
  for (const args of commands) {
    const { seconds, cpuSeconds, peakBytes } = await measure(...commandOf(program, args));
    total.seconds += seconds;
    total.cpuSeconds += cpuSeconds;
    total.peakBytes = Math.max(total.peakBytes, peakBytes);
  }
  const fileBytes = databaseBytes();
  return { ...total, fileBytes, servedSeconds: startsEtcd ? total.seconds + (await secondsToFirstWrite()) : 0 };
}

async function runLimit([prepare], work, resultBytes) {
  const to = path.join(folder, "limit.out");
  for (const each of [to, path.join(folder, DATA_DIR)]) fs.rmSync(each, { recursive: true, force: true });
  await prepare();
  execFileSync("sync");
  return limitSeconds({ from: work.from, to, resultBytes, isRestore: work.isRestore });
}

const timeCells = ([mine, theirs]) => [mine.toFixed(2), theirs.toFixed(2), `${(mine / theirs).toFixed(2)}x`];
const median = (numbers) => numbers.toSorted((a, b) => a - b)[numbers.length >> 1];

const { size } = fs.statSync(snapshot);
console.log(`snapshot of ${(size / 1e6).toFixed(0)} MB, ${options.rounds} rounds, load ${os.loadavg()[0].toFixed(1)}`);
console.log(
  "| command | ours, s | real, s | ratio | CPU s ours, real | MB resident ours, real | MB of the file ours, real | limit, s | its ratio |",
);
console.log("|---|--:|--:|--:|--:|--:|--:|--:|--:|");
for (const [name, [ourRun, realRun, leastWork]] of Object.entries(rows)) {
  if (!new RegExp(options.only).test(name)) continue;
  const startsEtcd = name.includes("--replace");
  const [mine, theirs] = [[], []];
  const limits = [];
  for (let round = 0; round < Number(options.rounds); round++) {
    mine.push(await runOnce(ours, ourRun, startsEtcd));
    theirs.push(await runOnce(real, realRun, startsEtcd));
    if (leastWork) limits.push(await runLimit(ourRun, leastWork, mine[round].fileBytes));
  }
  const both = (field, pick = median) => [mine, theirs].map((runs) => pick(runs.map((run) => run[field])));
  const megabytes = (bytes) => bytes.map((each) => (each / 1e6).toFixed(0)).join(", ");
  const [limit = "", , limitRatio = ""] = leastWork ? timeCells([median(limits), both("seconds")[1]]) : [];
  const cells = [
    ...timeCells(both("seconds")),
    both("cpuSeconds")
      .map((each) => each.toFixed(2))
      .join(", "),
    megabytes(both("peakBytes", (peaks) => Math.max(...peaks))),
    megabytes(both("fileBytes")),
    limit,
    limitRatio,
  ];
  console.log(`| ${[name, ...cells].join(" | ")} |`);
  if (startsEtcd)
    console.log(`| the same, until etcd takes a write | ${timeCells(both("servedSeconds")).join(" | ")} | | | | | |`);
}
await member?.kill();
