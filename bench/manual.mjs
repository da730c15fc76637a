// Measures every row of docs/performance.md, beside the real etcd. Needs a quiet Linux machine with 8 GB of memory,
// 20 GB of disk, `script` and `gzip`. It builds the standalone programs, as `npm run release -- --archives` does.
// The rows of the slow disks need FUSE and a C compiler, as `npm run power` does.
// The rows of the cluster commands need what bench/cluster/run.ts needs.
// The rows of the cold volume come last, and need what bench/cold/run.mjs needs. A missing row gives exit code 1.
//
//   node bench/manual.mjs --peer DIR    DIR contains the real etcd, etcdctl and etcdutl
//     --data DIR                        keeps the data sets for later runs; empty it after a change of the storage
// @ts-check
import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { exitWithUsageError, parseCommandLine } from "../scripts/command-line.mjs";
import { ensure } from "../scripts/ensure.mjs";
import { missingFromSummaries, missingFromTables } from "./missing-rows.mjs";

const TOOL_ROWS = [
  "save (plain)",
  "save (gzip)",
  "status",
  "status, against status and sha256sum",
  "restore (bbolt)",
  "restore --replace",
  "restore --replace on a terminal",
  "defrag (bbolt)",
  "migrate --to lmdb",
  ...["aged", "tiny", "large"].flatMap((shape) =>
    ["restore", "restore --replace", "defrag"].map((job) => `${job}, ${shape}`),
  ),
];
const BACKUP_ROWS = [
  "until a change is durable",
  "peak memory of the backup meanwhile",
  "until a deletion of 1,000,000 keys of 100 bytes, with values of 1, is durable",
  "until a deletion of 100,000 keys of 2000 bytes, with values of 1, is durable",
  "restore of 1,000,000 changes",
];
const SERVER_ROWS = [
  "put-1000",
  "range-linearizable",
  "objects-list",
  "watch-1",
  "watch-apiserver",
  "tls-connect",
  "apiserver-three-warm",
  "apiserver-three-1",
  "follower-renewal",
  "follower-lock",
  "follower-lock-queue",
  "follower-put-100kb",
  "failover-three",
  "join-20mb",
  "join-1gb",
  "defrag-stall",
  "compact-time",
  "compact-large",
  "restart-10m",
  "shell-get",
  "shell-npm-get",
  "shell-npm-etcdctl-status",
  "far-get",
  "far-snapshot",
  "far-revert",
  "far-import",
];
const LATENCY_ROWS = [
  "everyday-p50",
  "everyday-p99",
  "everyday-list-p99",
  ...["leader", "follower", "all"].flatMap((disks) => ["put", "get", "renewal"].map((call) => `slow-${disks}-${call}`)),
];
/** One round of these takes four minutes. */
const EVERYDAY_ROWS = ["everyday-40-fresh", "everyday-40", "everyday-memory-fresh", "everyday-memory"];
const CLUSTER_ROWS = ["8 MB", "8 MB, 50 ms", "8 MB, 50 ms, no tools", "1 GB"].flatMap((setting) =>
  ["doctor", "restart", "defrag", "join", "restore", "recover"].map((job) => `cluster ${job}, ${setting}`),
);
const COLD_ROWS = [
  "defrag, cold",
  "--replace, cold",
  "defrag, cold, 256 MiB",
  "defrag, cold, 80% free",
  "defrag, cold, 80% free, 256 MiB",
  "export",
  "get --prefix",
];

const { values } = parseCommandLine(import.meta.url, {
  options: { peer: { type: "string" }, data: { type: "string" } },
});
const peer = path.resolve(String(values["peer"] ?? exitWithUsageError("--peer DIR is required; see --help")));
for (const program of ["etcd", "etcdctl", "etcdutl"]) {
  if (!fs.existsSync(path.join(peer, program))) exitWithUsageError(`${peer} does not contain ${program}`);
}
const data = values["data"] === undefined ? undefined : path.resolve(String(values["data"]));
if (data) fs.mkdirSync(data, { recursive: true });

/** @type {string[]} */
const failures = [];

/** @type {(names: readonly string[]) => string} */
const only = (names) => `--only=^(${names.join("|").replace(/[()]/g, "\\$&")})$`;

/** @type {(flag: string, below?: string) => string[]} */
const dataAs = (flag, below = "") => (data ? [`--${flag}=${path.join(data, below)}`] : []);

/**
 * Shows and returns the output of a benchmark. The later ones still run if it fails.
 * @type {(script: string, ...args: string[]) => Promise<string>}
 */
async function measure(script, ...args) {
  const file = path.join(import.meta.dirname, script);
  const child = spawn(process.execPath, [file, ...args], { stdio: ["ignore", "pipe", "inherit"] });
  let output = "";
  child.stdout.setEncoding("utf8").on("data", (text) => {
    output += text;
    process.stdout.write(text);
  });
  const [status, signal] = await once(child, "close");
  if (status !== 0) failures.push(`bench/${script} ended with ${signal ?? `exit code ${status}`}`);
  return output;
}

/** @type {(missing: readonly string[]) => void} */
const noteMissing = (missing) => void failures.push(...missing.map((name) => `the row "${name}" is missing`));

/** @type {(names: readonly string[], script: string, ...args: string[]) => Promise<void>} */
const measureTables = async (names, script, ...args) =>
  noteMissing(missingFromTables(await measure(script, ...args), names));

/** @type {(names: readonly string[], ...args: string[]) => Promise<void>} */
async function measureServer(names, ...args) {
  const output = await measure("run.mjs", `--peer=${peer}`, only(names), ...args);
  const results = /^results: (.*)\.\{/m.exec(output)?.[1];
  const summaries = results ? JSON.parse(fs.readFileSync(`${results}.json`, "utf8")).summaries : {};
  noteMissing(missingFromSummaries(summaries, names));
}

ensure();
await measureTables(TOOL_ROWS, "offline/run.mjs", `--real=${peer}`, only(TOOL_ROWS), ...dataAs("dir"));
await measureTables(BACKUP_ROWS, "backup/run.mjs", `--peer=${peer}`);
await measureServer(SERVER_ROWS, "--seconds=3", ...dataAs("fixtures"));
await measureServer(EVERYDAY_ROWS, "--rounds=1");
await measureServer(LATENCY_ROWS);
await measureTables(CLUSTER_ROWS, "cluster/run.ts", `--peer=${peer}`, ...dataAs("data"));
// Its own folder, because its aged.db is not that of the tools' rows.
await measureTables(COLD_ROWS, "cold/run.mjs", `--peer=${peer}`, ...dataAs("data", "cold"));
for (const failure of failures) console.error(failure);
if (failures.length > 0) process.exitCode = 1;
else console.log("\nEvery row was measured.");
