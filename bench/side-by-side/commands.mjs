// Rows for the time of one command at the shell, from the start of its process to its end: with the standalone
// etcdctl, and with the programs of the npm package. Both are built for the first row that needs them.
// @ts-check
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { assemble, buildBundles, hostPlatform } from "../../scripts/archives/build.mjs";
import { root } from "../../scripts/ensure.mjs";
import { median } from "./report.mjs";

/** @typedef {{ cluster: import("./servers.mjs").Cluster, scratch: string, seconds: number }} Run */
/** @typedef {readonly [file: string, ...args: string[]]} Words */

const PAST_NODE_MS = 45;
const packageBin = path.join(root, "packages/etcd-ts/bin");
let areBundlesBuilt = false;
/** @type {string | undefined} */
let archive;

function packaged() {
  if (!areBundlesBuilt) buildBundles();
  areBundlesBuilt = true;
  return packageBin;
}

async function standalone() {
  if (archive) return archive;
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "etcd-bench-archive-"));
  process.on("exit", () => fs.rmSync(folder, { recursive: true, force: true }));
  packaged();
  await assemble(hostPlatform, folder);
  archive = folder;
  return folder;
}

/**
 * Runs the commands in turn, and returns the median time of each.
 * @param {Run} run
 * @param {readonly Words[]} commands
 */
function timeEach({ scratch, seconds }, commands) {
  // Without the caller's variables: NODE_EXTRA_CA_CERTS makes each start of Node parse certificates.
  const env = { PATH: path.dirname(process.execPath), HOME: scratch };
  /** @param {Words} words */
  const once = ([file, ...args]) => {
    const startMs = performance.now();
    const { status, stderr } = spawnSync(file, args, { env, stdio: ["ignore", "ignore", "pipe"] });
    if (status !== 0) throw new Error(`${file} ${args.join(" ")}: ${stderr}`);
    return performance.now() - startMs;
  };
  // The first run fills the caches.
  commands.map(once);
  /** @type {number[][]} */
  const rounds = [];
  for (const endMs = performance.now() + seconds * 1000; performance.now() < endMs;) rounds.push(commands.map(once));
  return commands.map((_, i) => Number(median(rounds.map((times) => times[i]))));
}

/**
 * @param {Run} run
 * @param {string} bin
 * @param {readonly string[]} args
 * @returns {Words}
 */
function etcdctl({ cluster: { tls, members } }, bin, args) {
  const flags = tls ? [`--cacert=${tls.certFile}`, `--cert=${tls.certFile}`, `--key=${tls.keyFile}`] : [];
  return [
    path.join(bin, "etcdctl"),
    `--endpoints=${tls ? "https" : "http"}://127.0.0.1:${members[0].port}`,
    ...flags,
    ...args,
  ];
}

const duration = { unit: " ms", better: "less", figure: (/** @type {{ ms?: number }} */ { ms }) => ms };

/**
 * A row for the time of a program of the npm package, less that of `node -e 0`. etcd has no such figure.
 * @param {(run: Run, bin: string) => Words} wordsOf
 */
const pastNode = (wordsOf) => ({
  ...duration,
  run(/** @type {Run} */ run) {
    if (run.cluster.kind.name !== "ours") return {};
    const [ms = 0, nodeMs = 0] = timeEach(run, [wordsOf(run, packaged()), [process.execPath, "-e", "0"]]);
    return { ms: ms - nodeMs };
  },
  goal: PAST_NODE_MS,
  goalIs: "limit",
});

const COMMANDS = { get: ["get", "key"], put: ["put", "key", "value"], health: ["endpoint", "health"] };

/** @type {Record<string, object>} */
export const commandRows = {};
for (const hasTls of [false, true]) {
  for (const [name, args] of Object.entries(COMMANDS)) {
    const ending = `${name}${hasTls ? "-tls" : ""}`;
    const title = `${hasTls ? "TLS: " : ""}one \`etcdctl ${args.join(" ")}\``;
    commandRows[`shell-${ending}`] = {
      ...duration,
      title: `${title}, standalone`,
      hasTls,
      async run(/** @type {Run} */ run) {
        const { kind } = run.cluster;
        const [ms] = timeEach(run, [etcdctl(run, kind.name === "ours" ? await standalone() : kind.bin, args)]);
        return { ms };
      },
      goal: 1,
    };
    commandRows[`shell-npm-${ending}`] = {
      ...duration,
      title: `${title} from npm`,
      hasTls,
      run(/** @type {Run} */ run) {
        const { kind } = run.cluster;
        const [ms] = timeEach(run, [etcdctl(run, kind.name === "ours" ? packaged() : kind.bin, args)]);
        return { ms };
      },
    };
  }
}

/** @type {(run: Run, bin: string) => string} */
function smallSnapshot(run, bin) {
  const file = path.join(run.scratch, "snapshot.db");
  const [program, ...args] = etcdctl(run, bin, ["snapshot", "save", file]);
  spawnSync(program, args, { stdio: "ignore" });
  return file;
}

commandRows["shell-npm-status"] = {
  ...pastNode((run, bin) => [path.join(bin, "etcdutl"), "snapshot", "status", smallSnapshot(run, bin)]),
  title: "one `etcdutl snapshot status` of a small file from npm, less `node -e 0`",
};
commandRows["shell-npm-etcdctl-status"] = {
  ...duration,
  title: "one `etcdctl snapshot status` of a small file from npm",
  run(/** @type {Run} */ run) {
    const { kind } = run.cluster;
    const bin = kind.name === "ours" ? packaged() : kind.bin;
    const [ms] = timeEach(run, [[path.join(bin, "etcdctl"), "snapshot", "status", smallSnapshot(run, bin)]]);
    return { ms };
  },
};
