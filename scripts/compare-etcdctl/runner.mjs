// Runs the steps of one scenario with one etcdctl and servers of its own.
import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { freePorts } from "../free-ports.mjs";
import { writeCertificates } from "./certificates.mjs";
import { normalize } from "./normalize.mjs";
import { splitWords } from "./scenario.mjs";

const TIMEOUT_MS = 60_000;
/** Matches the ID of a new lease or member in the output of a command. */
const NEW_ID = /(?:lease|Member) ([0-9a-f]+) (?:granted|added)/;
const CERTS = await writeCertificates();
const tlsFlags = (name) => `--cacert=${CERTS}/ca.crt --cert=${CERTS}/${name}.crt --key=${CERTS}/${name}.key`;

const usedPorts = new Set();

/** Returns a new port with five digits, so that tables always have the same width. */
async function freePort() {
  for (;;) {
    const [port] = await freePorts(1);
    if (port < 10_000 || usedPorts.has(port)) continue;
    usedPorts.add(port);
    return port;
  }
}

/** Starts a program. @param stdin its standard input, which stays open if undefined */
function start(file, words, { env = {}, stdin, cwd, timeoutMs = TIMEOUT_MS }) {
  const child = spawn(file, words, { cwd, env: { PATH: process.env.PATH, HOME: cwd, ...env } });
  const output = { out: "", err: "" };
  child.stdout.setEncoding("latin1").on("data", (text) => (output.out += text));
  child.stderr.setEncoding("latin1").on("data", (text) => (output.err += text));
  child.stdin.on("error", () => {});
  if (stdin !== undefined) child.stdin.end(stdin);
  let isTimedOut = false;
  const timer = setTimeout(() => {
    isTimedOut = true;
    child.kill("SIGKILL");
  }, timeoutMs);
  const done = new Promise((resolve) => {
    child.on("error", (error) => resolve({ exit: `not started: ${error.message}`, ...output }));
    child.on("close", (code, signal) => {
      clearTimeout(timer);
      resolve({ exit: isTimedOut ? "timed out" : (signal ?? code), ...output });
    });
  });
  return { child, done, output };
}

export class Runner {
  #dir = fs.mkdtempSync(path.join(os.tmpdir(), "compare-"));
  /** Values of `{{name}}` in steps. */
  #vars = {
    tmp: this.#dir,
    few: "--command-timeout=1s --dial-timeout=1s",
    certs: CERTS,
    client: tlsFlags("client"),
    alice: tlsFlags("alice"),
  };
  #servers = [];
  /** Commands in the background, by name. */
  #jobs = new Map();
  /** Replacements of ports and IDs, which differ between two runs. */
  #names = [];
  /** Replacements set by the `replace` directive. */
  #replacements = [];

  /** @param programs paths: `etcdctl` (under test), `etcd` (the server), `probe` (etcdctl for readiness checks) */
  static async open(programs) {
    const runner = new Runner();
    runner.programs = programs;
    await runner.#addPort("dead");
    return runner;
  }

  /** Runs a step. @returns `{ exit, out, err }` to compare; undefined for most directives */
  step({ directive, ...command }) {
    if (directive === undefined) return this.run(command);
    const [name, ...words] = splitWords(this.#fill(directive));
    return this[name](...words);
  }

  /**
   * Runs etcdctl. Options:
   *  - `background=NAME`: do not wait for it to exit; standard input stays open unless the step gives input
   *  - `timeout=MS`: kill it after this time
   *  - `bare`: do not add --endpoints
   *  - `sort`: compare the lines regardless of their order
   *  - `capture=NAME`: store the new lease or member ID that it prints as `{{NAME}}`
   *  - `known`: a known difference, which is not reported
   */
  async run({ command, stdin, options }) {
    const words = splitWords(this.#fill(command));
    const env = {};
    while (/^ETCD\w*=/.test(words[0])) {
      const [, name, value] = /^(\w+)=(.*)$/.exec(words.shift());
      env[name] = value;
    }
    const hasEndpoints = words.some((word) => word.startsWith("--endpoints")) || "ETCDCTL_ENDPOINTS" in env;
    if (!hasEndpoints && !options.bare) words.unshift(`--endpoints=${this.#vars.ep ?? this.#vars.dead}`);
    const isOpen = options.background && stdin === undefined;
    const job = start(this.programs.etcdctl, words, {
      env,
      stdin: isOpen ? undefined : splitWords(this.#fill(stdin ?? "")).join(""),
      cwd: this.#dir,
      timeoutMs: options.timeout && Number(options.timeout),
    });
    if (options.background) {
      this.#jobs.set(options.background, job);
      return undefined;
    }
    const end = await job.done;
    if (options.capture) {
      const [, id] = NEW_ID.exec(end.out) ?? [];
      if (id === undefined) return { ...end, exit: `no ${options.capture}` };
      this.#vars[options.capture] = id;
      this.#name(id, options.capture);
      this.#name(BigInt(`0x${id}`), `${options.capture} dec`);
    }
    return this.#comparable(end, options.sort);
  }

  // ------------------------------------------------------------------------------------------------------------------
  // Directives

  /** Starts a server; with a certificate it serves TLS. */
  async server(name, ...flags) {
    const isTls = flags.some((flag) => flag.startsWith("--cert-file"));
    const url = `${isTls ? "https" : "http"}://${await this.#addPort(name)}`;
    const log = fs.openSync(path.join(this.#dir, `${name}.log`), "w");
    const args = [
      `--data-dir=${path.join(this.#dir, `${name}.etcd`)}`,
      "--log-level=error",
      `--listen-client-urls=${url}`,
      `--advertise-client-urls=${url}`,
      `--listen-peer-urls=http://${await this.#addPort(`${name}.peer`)}`,
      ...flags,
    ];
    const child = spawn(this.programs.etcd, args, { stdio: ["ignore", log, log], env: { PATH: process.env.PATH } });
    this.#servers.push(child);
    const tls = isTls ? splitWords(this.#vars.client) : [];
    const probe = [`--endpoints=${url}`, "get", "x", "--command-timeout=1s", ...tls];
    for (let i = 0; i < 600; i++) {
      if (child.exitCode !== null) throw new Error("the server ended");
      if ((await start(this.programs.probe, probe, { cwd: this.#dir, stdin: "" }).done).exit === 0) return;
      await delay(100);
    }
    throw new Error("the server does not answer");
  }

  /** Sets the replacements for the output of later steps; the arguments are pairs of pattern and replacement. */
  replace(...pairs) {
    this.#replacements = pairs.flatMap((pattern, i) => (i % 2 === 0 ? [[new RegExp(pattern, "g"), pairs[i + 1]]] : []));
  }

  sleep(ms) {
    return delay(Number(ms));
  }

  file(name, text) {
    fs.writeFileSync(name, text);
  }

  /** Writes to the standard input of a command in the background. */
  write(name, text) {
    this.#jobs.get(name).child.stdin.write(text);
  }

  close(name) {
    this.#jobs.get(name).child.stdin.end();
  }

  /** Waits until a command in the background prints a text. */
  async wait(name, text) {
    const { output } = this.#jobs.get(name);
    for (let i = 0; i < 200; i++) {
      if ((output.out + output.err).includes(text)) return undefined;
      await delay(50);
    }
    return this.#comparable({ exit: `never printed ${text}`, ...output });
  }

  async finish(name) {
    return this.#comparable(await this.#jobs.get(name).done);
  }

  signal(name, signal = "SIGINT") {
    this.#jobs.get(name).child.kill(signal);
    return this.finish(name);
  }

  // ------------------------------------------------------------------------------------------------------------------

  async #addPort(name) {
    const port = await freePort();
    this.#vars[`${name}.port`] = port;
    this.#name(port, name);
    const address = `127.0.0.1:${port}`;
    this.#vars[name] = address;
    return address;
  }

  #name(value, name) {
    this.#names.push([new RegExp(`\\b${value}\\b`, "g"), `<${name}>`]);
  }

  #fill(text) {
    return text.replace(/\{\{([\w.]+)\}\}/g, (all, name) => {
      if (this.#vars[name] === undefined) throw new Error(`unknown ${all}`);
      return this.#vars[name];
    });
  }

  #comparable({ exit, out, err }, isSorted = false) {
    const clean = (text) => {
      const named = this.#names.reduce(
        (all, [pattern, name]) => all.replace(pattern, name),
        text.replaceAll(this.#dir, "<tmp>"),
      );
      const replaced = this.#replacements.reduce((all, [pattern, by]) => all.replace(pattern, by), normalize(named));
      return isSorted ? replaced.split("\n").sort().join("\n") : replaced;
    };
    return { exit, out: clean(out), err: clean(err) };
  }

  async [Symbol.asyncDispose]() {
    const children = [...this.#servers, ...[...this.#jobs.values()].map(({ child }) => child)];
    await Promise.all(
      children.map(async (child) => {
        if (child.exitCode !== null || child.signalCode !== null) return;
        child.kill("SIGKILL");
        await once(child, "exit");
      }),
    );
    fs.rmSync(this.#dir, { recursive: true, force: true });
  }
}
