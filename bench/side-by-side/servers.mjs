// Starts and stops the measured servers, on free ports and with new data directories, and reads their resource usage
// from /proc.
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { freePorts } from "../../scripts/free-ports.mjs";
import { outputOf, start } from "./processes.mjs";
import { median } from "./report.mjs";

const generatorFile = path.join(import.meta.dirname, "../generator/main.mjs");
const START_LIMIT_MS = 180_000;

/** Runs the load generator with a job against a kind of server, and returns its results. */
export async function generate(kind, job) {
  return JSON.parse(await outputOf(kind, process.execPath, [generatorFile, JSON.stringify(job)]));
}

/** Returns the memory of processes in bytes: anonymous, and file-backed, which the kernel can reclaim. */
export function memoryOf(pids) {
  let anonymous = 0;
  let mapped = 0;
  for (const pid of pids) {
    const text = fs.readFileSync(`/proc/${pid}/smaps_rollup`, "latin1");
    const kilobytes = (name) => Number(new RegExp(`^${name}:\\s+(\\d+) kB`, "m").exec(text)?.[1] ?? 0);
    const own = kilobytes("Anonymous");
    anonymous += own * 1024;
    mapped += (kilobytes("Rss") - own) * 1024;
  }
  return { anonymous, mapped };
}

/** Creates a certificate like those of kubeadm, for use as server, client and CA certificate. */
export function makeCertificate(dir) {
  const tls = { certFile: path.join(dir, "tls.crt"), keyFile: path.join(dir, "tls.key") };
  const subject = ["-subj", "/CN=etcd", "-addext", "subjectAltName=IP:127.0.0.1"];
  const files = ["-keyout", tls.keyFile, "-out", tls.certFile];
  execFileSync("openssl", ["req", "-x509", "-newkey", "rsa:2048", "-nodes", ...subject, ...files], { stdio: "ignore" });
  return tls;
}

/** A cluster of one or more members of the same kind of server. */
export class Cluster {
  /**
   * `nodeFlags`: if set, the server is started through node with these flags. `hasTls`: clients use TLS and identify
   * themselves with a certificate. `hasPeerTls`: so do the members. `flags` are added for each member.
   */
  constructor({ kind, dir, size = 1, nodeFlags, hasTls = false, hasPeerTls = false, flags = [] }) {
    this.kind = kind;
    this.dir = dir;
    this.size = size;
    this.nodeFlags = nodeFlags;
    this.tls = hasTls ? makeCertificate(dir) : undefined;
    this.peerTls = hasPeerTls ? (this.tls ?? makeCertificate(dir)) : undefined;
    this.flags = flags;
    this.env = process.env;
    this.members = [];
  }

  get pids() {
    return this.members.filter(({ child }) => child.signalCode === null).map(({ child }) => child.pid);
  }

  get endpoints() {
    return this.members.map((member) => ({ host: "127.0.0.1", port: member.port, tls: this.tls }));
  }

  /** Starts the members; returns the start time in ns on the machine's monotonic clock. */
  async launch() {
    const ports = await freePorts(2 * this.size);
    const peerUrls = ports.slice(this.size).map((port) => `${this.peerTls ? "https" : "http"}://127.0.0.1:${port}`);
    const startedAt = process.hrtime.bigint();
    this.members = peerUrls.map((_, i) => this.#launchMember(i, ports[i], peerUrls, "new"));
    return startedAt;
  }

  /** Adds a learner to a cluster without TLS, and starts it. Returns the start time, like `launch`. */
  async addLearner() {
    const [port, peerPort] = await freePorts(2);
    const i = this.members.length;
    const peerUrls = [...this.members.map((member) => member.peerUrl), `http://127.0.0.1:${peerPort}`];
    const flags = ["--learner", `--endpoints=127.0.0.1:${this.members[0].port}`, `--peer-urls=${peerUrls[i]}`];
    await outputOf(this.kind, path.join(this.kind.bin, "etcdctl"), ["member", "add", `m${i}`, ...flags]);
    const startedAt = process.hrtime.bigint();
    this.members.push(this.#launchMember(i, port, peerUrls, "existing"));
    return startedAt;
  }

  #launchMember(i, port, peerUrls, state) {
    const peerUrl = peerUrls[i];
    const initial = peerUrls.map((url, at) => `m${at}=${url}`).join(",");
    const url = `${this.tls ? "https" : "http"}://127.0.0.1:${port}`;
    const log = fs.openSync(path.join(this.dir, `member-${i}.log`), "a");
    const program = path.join(this.kind.bin, "etcd");
    const child = start(
      this.kind,
      this.nodeFlags ? process.execPath : program,
      [
        ...(this.nodeFlags ? [...this.nodeFlags, program] : []),
        ...["--name", `m${i}`, "--data-dir", path.join(this.dir, `member-${i}`), "--log-level", "error"],
        ...["--listen-client-urls", url, "--advertise-client-urls", url],
        ...["--listen-peer-urls", peerUrl, "--initial-advertise-peer-urls", peerUrl],
        ...["--initial-cluster", initial, "--initial-cluster-state", state],
        ...["--quota-backend-bytes", String(8 * 2 ** 30)],
        ...(this.tls ? ["--cert-file", this.tls.certFile, "--key-file", this.tls.keyFile] : []),
        ...(this.tls ? ["--client-cert-auth", "--trusted-ca-file", this.tls.certFile] : []),
        ...(this.peerTls ? ["--peer-cert-file", this.peerTls.certFile, "--peer-key-file", this.peerTls.keyFile] : []),
        ...(this.peerTls ? ["--peer-trusted-ca-file", this.peerTls.certFile] : []),
        ...this.flags,
        ...(this.kind.flags ?? []),
      ],
      log,
      this.env,
    );
    fs.closeSync(log);
    return { child, port, peerUrl, ended: once(child, "close") };
  }

  /** Starts the members and waits until each of them serves a read. */
  async start() {
    await this.launch();
    const ready = Promise.all(
      this.endpoints.map((endpoint) =>
        generate(this.kind, { kind: "firstRead", endpoints: [endpoint], mustFind: false, limitMs: START_LIMIT_MS }),
      ),
    );
    const exits = this.members.map((member, i) =>
      member.ended.then(() => {
        const log = fs.readFileSync(path.join(this.dir, `member-${i}.log`), "utf8").slice(-2000);
        throw new Error(`${this.kind.name}: member ${i} ended early: ${log}`);
      }),
    );
    await Promise.race([ready, ...exits]);
  }

  /** Runs this kind's etcdctl against the first member repeatedly for `seconds`; returns the median time of a run. */
  async timeEtcdctl(args, seconds) {
    const { certFile, keyFile } = this.tls;
    const endpoint = `--endpoints=https://127.0.0.1:${this.members[0].port}`;
    const flags = [endpoint, `--cacert=${certFile}`, `--cert=${certFile}`, `--key=${keyFile}`];
    const times = [];
    for (const endMs = performance.now() + seconds * 1000; performance.now() < endMs;) {
      const startMs = performance.now();
      await outputOf(this.kind, path.join(this.kind.bin, "etcdctl"), [...flags, ...args]);
      times.push(performance.now() - startMs);
    }
    return { ms: median(times) };
  }

  async stop(signal = "SIGTERM") {
    for (const { child } of this.members) child.kill(signal);
    await Promise.all(this.members.map((member) => member.ended));
    this.members = [];
  }
}
