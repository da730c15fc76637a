// `npm run cluster`: runs a cluster of three members on free ports of this machine. Prints the endpoints, and stops all
// members on Ctrl-C. Installs and builds first if necessary.
//
//   npm run cluster -- [--members N] [--data DIR] [-- ETCD FLAGS]
//
//   --members N   1 to 7 members (default 3)
//   --data DIR    keep the data there and reuse it next time; without it the data is deleted when the members stop
//   ETCD FLAGS    flags for every member, for example: npm run cluster -- -- --snapshot-count 1000
//
// Each member logs to DIR/NAME.log. Exit codes: 0 after Ctrl-C or SIGTERM, 1 if a member cannot run, 2 for invalid
// options.
import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { parseCommandLine } from "./command-line.mjs";
import { ensure, root } from "./ensure.mjs";
import { freePorts } from "./free-ports.mjs";

const READY_LIMIT_MS = 120_000;
const STOP_LIMIT_MS = 20_000;
const HOST = "127.0.0.1";

class UsageError extends Error {}

function readArguments() {
  const words = process.argv.slice(2);
  const split = words.indexOf("--");
  const own = split === -1 ? words : words.slice(0, split);
  const { values } = parseCommandLine(import.meta.url, {
    args: own,
    options: { members: { type: "string", default: "3" }, data: { type: "string" } },
  });
  if (!/^[1-7]$/.test(values.members)) throw new UsageError(`--members must be 1 to 7, not ${values.members}`);
  const flags = split === -1 ? [] : words.slice(split + 1);
  return { members: Number(values.members), data: values.data, flags };
}

/** Returns the members' names and ports: those of the last run in this folder, or new ones. */
async function planMembers(folder, count) {
  const file = path.join(folder, "cluster.json");
  if (fs.existsSync(file)) {
    const plan = JSON.parse(fs.readFileSync(file, "utf8"));
    if (plan.length !== count) {
      throw new Error(`${folder} holds a cluster of ${plan.length} members: pass --members ${plan.length}`);
    }
    return plan;
  }
  const ports = await freePorts(2 * count);
  const plan = Array.from({ length: count }, (_, i) => ({
    name: `m${i + 1}`,
    clientPort: ports[2 * i],
    peerPort: ports[2 * i + 1],
  }));
  fs.writeFileSync(file, `${JSON.stringify(plan, undefined, 2)}\n`);
  return plan;
}

function isHealthy(port) {
  return fetch(`http://${HOST}:${port}/health`, { headers: { connection: "close" }, signal: AbortSignal.timeout(2000) })
    .then(async (response) => (await response.json()).health === "true")
    .catch(() => false);
}

/** Returns the reason why a member could not start, from the end of its log. */
function failureReason(logFile) {
  const lines = fs.readFileSync(logFile, "utf8").trim().split("\n");
  for (const line of lines.reverse()) {
    try {
      const { level, msg, error } = JSON.parse(line);
      // The server logs `discovery failed` for many unrelated reasons, so show only the error of that line.
      if (level === "fatal" || (level === "warn" && error))
        return msg === "discovery failed" ? error : `${msg}: ${error}`;
    } catch {
      if (line !== "") return line;
    }
  }
  return "its log is empty";
}

class Cluster {
  #folder;
  #isTemporary;
  #members = [];
  #isReady = false;
  #stopping;

  constructor(folder, isTemporary) {
    this.#folder = folder;
    this.#isTemporary = isTemporary;
  }

  start(plan, flags) {
    const initial = plan.map(({ name, peerPort }) => `${name}=http://${HOST}:${peerPort}`).join(",");
    for (const { name, clientPort, peerPort } of plan) {
      const logFile = path.join(this.#folder, `${name}.log`);
      const log = fs.openSync(logFile, "a");
      const child = spawn(
        process.execPath,
        [
          path.join(root, "bin", "etcd"),
          ...["--name", name, "--data-dir", path.join(this.#folder, `${name}.etcd`)],
          ...["--listen-client-urls", `http://${HOST}:${clientPort}`],
          ...["--advertise-client-urls", `http://${HOST}:${clientPort}`],
          ...["--listen-peer-urls", `http://${HOST}:${peerPort}`],
          ...["--initial-advertise-peer-urls", `http://${HOST}:${peerPort}`],
          ...["--initial-cluster", initial, "--initial-cluster-token", "npm-run-cluster"],
          ...flags,
        ],
        // Each member gets its own process group, so Ctrl-C reaches only this script, which stops the members in
        // order.
        { stdio: ["ignore", log, log], detached: true },
      );
      fs.closeSync(log);
      const member = { name, clientPort, logFile, child, isEnded: false };
      member.ended = once(child, "exit")
        .catch((error) => fs.appendFileSync(logFile, `${error.message}\n`))
        .then(() => {
          member.isEnded = true;
        });
      this.#members.push(member);
    }
  }

  /** Resolves when all members are healthy; rejects with the error of the first member that ends. */
  async ready() {
    const deadline = Date.now() + READY_LIMIT_MS;
    for (const member of this.#members) {
      while (!(await isHealthy(member.clientPort))) {
        if (this.#stopping) return;
        const ended = this.#members.find(({ isEnded }) => isEnded);
        if (ended) throw this.#failure(ended);
        if (Date.now() > deadline)
          throw new Error(`${member.name} is not ready after two minutes; see ${member.logFile}`);
        await new Promise((resolve) => setTimeout(resolve, 50));
      }
    }
    this.#isReady = true;
  }

  get isStopping() {
    return this.#stopping !== undefined;
  }

  #failure({ name, logFile, child }) {
    if (child.signalCode) return new Error(`${name} was killed by ${child.signalCode}`);
    const reason = failureReason(logFile);
    return new Error(`${name} ended: ${reason}${this.#isTemporary ? "" : ` (${logFile})`}`);
  }

  /** Resolves when the members were stopped on purpose; rejects if all of them ended for another reason. */
  async run() {
    for (const member of this.#members) {
      member.ended.then(() => {
        if (this.#isReady && !this.#stopping) process.stderr.write(`${this.#failure(member).message}\n`);
      });
    }
    await Promise.all(this.#members.map(({ ended }) => ended));
    if (!this.#stopping) throw new Error("all members have exited");
    await this.#stopping;
  }

  /** Stops all members gracefully, and deletes their data if it is temporary. */
  stop() {
    this.#stopping ??= this.#stop();
    return this.#stopping;
  }

  async #stop() {
    // One at a time, because a leader transfers leadership before it stops, which requires a remaining member.
    for (const member of this.#members) {
      if (member.isEnded) continue;
      member.child.kill("SIGTERM");
      const timer = setTimeout(() => member.child.kill("SIGKILL"), STOP_LIMIT_MS);
      await member.ended;
      clearTimeout(timer);
    }
    if (this.#isTemporary) fs.rmSync(this.#folder, { recursive: true, force: true });
  }
}

async function main() {
  const options = readArguments();
  ensure();
  const isTemporary = options.data === undefined;
  const folder = isTemporary ? fs.mkdtempSync(path.join(os.tmpdir(), "etcd-ts-cluster-")) : path.resolve(options.data);
  fs.mkdirSync(folder, { recursive: true });
  const cluster = new Cluster(folder, isTemporary);
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => void cluster.stop());
  try {
    const plan = await planMembers(folder, options.members);
    cluster.start(plan, options.flags);
    const running = cluster.run();
    running.catch(() => {});
    await cluster.ready();
    if (cluster.isStopping) return;
    const endpoints = plan.map(({ clientPort }) => `http://${HOST}:${clientPort}`).join(",");
    const members = plan.map(
      ({ name, clientPort, peerPort }) => `  ${name}  http://${HOST}:${clientPort}  (peers: ${peerPort})`,
    );
    process.stdout.write(`The ${plan.length}-member cluster is ready:

${members.join("\n")}

In another terminal:

  export ETCDCTL_ENDPOINTS=${endpoints}
  bin/etcdctl endpoint status --cluster -w table
  bin/etcdctl put foo bar

Logs are in ${folder}${isTemporary ? ", which is deleted when the cluster stops" : ""}. Ctrl-C stops all members.
`);
    await running;
  } finally {
    await cluster.stop();
  }
}

try {
  await main();
} catch (error) {
  process.stderr.write(`cluster: ${error.message}\n`);
  process.exitCode = error instanceof UsageError ? 2 : 1;
}
