// Measures every row of docs/performance.md, beside the real etcd. Needs a quiet Linux machine with 8 GB of memory,
// 20 GB of disk, `script` and `gzip`. It builds the standalone programs, as `npm run release -- --archives` does.
//
//   node bench/manual.mjs --peer DIR    DIR contains the real etcd, etcdctl and etcdutl
//     --data DIR                        keeps the data sets for later runs; empty it after a change of the storage
// @ts-check
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { exitWithUsageError, parseCommandLine } from "../scripts/bundled.mjs";
import { ensure } from "../scripts/ensure.mjs";

const TOOL_ROWS = [
  "save (plain)",
  "save (gzip)",
  "status",
  "restore (bbolt)",
  "restore --replace",
  "restore --replace on a terminal",
  "restore --replace, small keys",
  "defrag (bbolt)",
  "migrate --to lmdb",
];
const SERVER_ROWS = [
  "put-1000",
  "range-linearizable",
  "objects-list",
  "watch-1",
  "tls-connect",
  "apiserver-three-warm",
  "apiserver-three-1",
  "failover-three",
  "defrag-stall",
  "compact-time",
  "restart-10m",
  "shell-get",
  "shell-npm-get",
];
/** One round of these takes four minutes. */
const EVERYDAY_ROWS = ["everyday-40-fresh", "everyday-40", "everyday-memory-fresh", "everyday-memory"];

const { values } = parseCommandLine(import.meta.url, {
  options: { peer: { type: "string" }, data: { type: "string" } },
});
const peer = path.resolve(String(values["peer"] ?? exitWithUsageError("--peer DIR is required; see --help")));
for (const program of ["etcd", "etcdctl", "etcdutl"]) {
  if (!fs.existsSync(path.join(peer, program))) exitWithUsageError(`${peer} does not contain ${program}`);
}
const data = values["data"] === undefined ? undefined : path.resolve(String(values["data"]));
if (data) fs.mkdirSync(data, { recursive: true });

/** @type {(names: readonly string[]) => string} */
const only = (names) => `--only=^(${names.join("|").replace(/[()]/g, "\\$&")})$`;

/** @type {(script: string, ...args: string[]) => void} */
function measure(script, ...args) {
  const file = path.join(import.meta.dirname, script);
  const { status, signal } = spawnSync(process.execPath, [file, ...args], { stdio: "inherit" });
  if (status === 0) return;
  console.error(`bench/${script} ended with ${signal ?? `exit code ${status}`}`);
  process.exit(1);
}

ensure();
measure("offline/run.mjs", `--real=${peer}`, only(TOOL_ROWS), ...(data ? [`--dir=${data}`] : []));
measure("backup/run.mjs", `--peer=${peer}`);
measure("run.mjs", `--peer=${peer}`, only(SERVER_ROWS), "--seconds=3", ...(data ? [`--fixtures=${data}`] : []));
measure("run.mjs", `--peer=${peer}`, only(EVERYDAY_ROWS), "--rounds=1");
