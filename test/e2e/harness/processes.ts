/**
 * Processes for the end-to-end tests: our programs from bin/, or the real ones from ETCD_REAL_BIN. Everything listens
 * on free ports of 127.0.0.1, uses a temporary folder, and is ended by its pid.
 */
import { type ChildProcess, spawn } from "node:child_process";
import dgram from "node:dgram";
import { once } from "node:events";
import fs from "node:fs";
import http from "node:http";
import net from "node:net";
import os from "node:os";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { Output } from "./output.ts";

export const repoRoot = path.dirname(path.dirname(path.dirname(path.dirname(fileURLToPath(import.meta.url)))));
/** The programs under test. ETCD_TEST_BIN names another folder, for example the real programs to validate a test. */
export const ourBin = process.env["ETCD_TEST_BIN"] ?? path.join(repoRoot, "bin");

/** A folder with the real etcd, etcdctl and etcdutl for comparison tests; undefined if not set. */
export const realBin = process.env["ETCD_REAL_BIN"];
/** The same for 3.5.16, the release of the recordings. Later ones log other fields, and may draw other tables. */
export const recordedBin = process.env["ETCD_REAL_3516_BIN"];

export type Program = "etcd" | "etcdctl" | "etcdutl";

/** Maximum time to wait for a condition, also on a busy machine. */
export const WAIT_LIMIT_MS = 120_000;

/** Temporary folders to delete if the process exits early. */
const folders = new Set<string>();

function removeFolder(folder: string): void {
  fs.rmSync(folder, { recursive: true, force: true, maxRetries: 10, retryDelay: 100 });
  folders.delete(folder);
}

export function temporaryFolder(name: string): { path: string; [Symbol.dispose](): void } {
  const folder = fs.realpathSync(fs.mkdtempSync(path.join(os.tmpdir(), `etcd-ts-${name}-`)));
  folders.add(folder);
  return { path: folder, [Symbol.dispose]: () => removeFolder(folder) };
}

/**
 * A port is unbound before its server starts and while it restarts, so tests use a range that nothing else picks from:
 * the operating system uses higher ports for outgoing connections.
 */
const FIRST_PORT = 30_000;
const PORTS = 2_768;
/** More ports than a test uses at the same time. */
const RESERVATIONS_MAX = 200;
let portOffset = Math.floor(Math.random() * PORTS);
/** Test processes reserve a TCP port by binding the UDP port with the same number. Oldest first. */
const reservations: dgram.Socket[] = [];

/** Returns a free port, which other test processes will not choose. */
export async function freePort(): Promise<number> {
  for (let tried = 0; tried < PORTS; tried++) {
    const port = FIRST_PORT + (portOffset++ % PORTS);
    const reservation = dgram.createSocket("udp4").unref();
    try {
      await once(reservation.bind(port, "127.0.0.1"), "listening");
      const server = net.createServer().listen(port, "127.0.0.1");
      await once(server, "listening");
      await once(server.close(), "close");
    } catch {
      reservation.close();
      continue;
    }
    if (reservations.push(reservation) > RESERVATIONS_MAX) reservations.shift()?.close();
    return port;
  }
  throw new Error(`no free port from ${FIRST_PORT} to ${FIRST_PORT + PORTS - 1}`);
}

/** Repeats `condition` until it returns something other than undefined or false; throws after the time limit. */
export async function until<T>(
  what: string,
  condition: () => Promise<T | undefined | false> | T | undefined | false,
  limitMs = WAIT_LIMIT_MS,
): Promise<T> {
  const deadline = Date.now() + limitMs;
  let last: unknown;
  for (;;) {
    try {
      const value = await condition();
      if (value !== undefined && value !== false) return value;
    } catch (error) {
      last = error;
    }
    if (Date.now() > deadline) throw new Error(`timed out waiting until ${what}`, { cause: last });
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
}

/** With NODE_EXTRA_CA_CERTS, which no test inherits, each start of Node parses those certificates. */
export function cleanEnvironment(extra: Record<string, string>): NodeJS.ProcessEnv {
  const kept = Object.entries(process.env).filter(([name]) => !/^(ETCD|NODE_EXTRA_CA_CERTS$)/.test(name));
  return { ...Object.fromEntries(kept), ...extra };
}

/** Lets a program with another HOME, or none, use the cache of bytecode. */
export const SHARED_CACHE = { XDG_CACHE_HOME: process.env["XDG_CACHE_HOME"] ?? path.join(os.homedir(), ".cache") };

/** `npm test -- --slow-disk` sets this, to expose tests that assume a write or a snapshot is on disk at once. */
const slowDiskMs = process.env["ETCD_TS_SLOW_DISK_MS"];

/** Returns the variables with which each sync of our server takes longer. The real etcd ignores them. */
export const slowDisk = (delayMs: number, env: Record<string, string> = {}): Record<string, string> => ({
  SLOW_DISK_MS: String(delayMs),
  ...env,
  NODE_OPTIONS: `${env["NODE_OPTIONS"] ?? ""} --require="${path.join(repoRoot, "test/e2e/harness/slow-disk.cjs")}"`,
});

export interface Ended {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
  readonly stdout: string;
  readonly stderr: string;
}

export interface RunOptions {
  bin?: string;
  cwd?: string;
  stdin?: string | Uint8Array;
  env?: Record<string, string>;
  /** Interrupts the program once its standard error matches. */
  interruptAt?: RegExp;
}

/** Runs a program to its end. Does not throw for a non-zero exit code. */
export const run = (
  program: Program | `${Program}-ts`,
  args: readonly string[],
  options: RunOptions = {},
): Promise<Ended> => runFile(path.join(options.bin ?? ourBin, program), args, options);

/** Windows ignores the first line of a script, so Node has to be named there. */
function launchWords(file: string, args: readonly string[]): [program: string, args: readonly string[]] {
  const isScript = process.platform === "win32" && path.extname(file) === "" && fs.existsSync(file);
  return isScript ? [process.execPath, [file, ...args]] : [file, args];
}

/** Like {@link run}, for any executable file. */
export async function runFile(file: string, args: readonly string[], options: RunOptions = {}): Promise<Ended> {
  const child = spawn(...launchWords(file, args), {
    cwd: options.cwd ?? os.tmpdir(),
    env: cleanEnvironment(options.env ?? {}),
    stdio: "pipe",
  });
  const out: Buffer[] = [];
  const err: Buffer[] = [];
  child.stdout.on("data", (chunk: Buffer) => out.push(chunk));
  child.stderr.on("data", (chunk: Buffer) => {
    err.push(chunk);
    if (!child.killed && options.interruptAt?.test(Buffer.concat(err).toString())) child.kill("SIGINT");
  });
  // Ignore the error of writing to a program that exits without reading its input.
  child.stdin.on("error", () => {});
  child.stdin.end(options.stdin ?? "");
  const [code, signal] = (await once(child, "close")) as [number | null, NodeJS.Signals | null];
  return { code, signal, stdout: Buffer.concat(out).toString(), stderr: Buffer.concat(err).toString() };
}

/** Runs a program that must succeed, and returns its standard output. */
export async function must(
  program: Program | `${Program}-ts`,
  args: readonly string[],
  options: Parameters<typeof run>[2] = {},
) {
  const ended = await run(program, args, options);
  if (ended.code !== 0) {
    throw new Error(
      `${program} ${args.join(" ").slice(0, 300)} ended with ${ended.code ?? ended.signal}: ${ended.stderr || ended.stdout}`,
    );
  }
  return ended.stdout;
}

export interface MemberOptions {
  readonly dataDir: string;
  readonly bin?: string;
  readonly name?: string;
  readonly clientPort?: number;
  readonly peerPort?: number;
  readonly flags?: readonly string[];
  readonly env?: Record<string, string>;
}

/** Running servers, to be killed at exit: a test that exceeds its time limit does not stop them itself. */
const running = new Set<ChildProcess>();
export function removeLeftovers(): void {
  for (const child of running) child.kill("SIGKILL");
  for (const folder of folders) removeFolder(folder);
}
process.on("exit", removeLeftovers);

/** One running server process. */
export class Member implements AsyncDisposable {
  readonly endpoint: string;
  readonly clientUrl: string;
  readonly peerUrl: string;
  readonly dataDir: string;
  readonly process: ChildProcess;
  readonly #ended: Promise<void>;
  readonly #output: Output;

  private constructor(options: MemberOptions, clientPort: number, peerPort: number) {
    this.endpoint = `127.0.0.1:${clientPort}`;
    this.clientUrl = `http://${this.endpoint}`;
    this.peerUrl = `http://127.0.0.1:${peerPort}`;
    this.dataDir = options.dataDir;
    const name = options.name ?? "default";
    this.process = spawn(
      ...launchWords(path.join(options.bin ?? ourBin, "etcd"), [
        ...["--name", name, "--data-dir", options.dataDir],
        ...["--listen-client-urls", this.clientUrl, "--advertise-client-urls", this.clientUrl],
        ...["--listen-peer-urls", this.peerUrl],
        ...(options.flags ?? []),
      ]),
      {
        env: cleanEnvironment(slowDiskMs ? slowDisk(Number(slowDiskMs), options.env) : (options.env ?? {})),
        stdio: ["ignore", "pipe", "pipe"],
        cwd: path.dirname(options.dataDir),
      },
    );
    this.#output = new Output(this.process.stdout, this.process.stderr);
    this.#output.recordAs(name, this.process);
    running.add(this.process);
    this.#ended = new Promise((resolve) => {
      this.process.once("close", () => {
        running.delete(this.process);
        resolve();
      });
      this.process.once("error", (error) => {
        this.#output.add(`${error}\n`);
        resolve();
      });
    });
  }

  /** Starts the server without waiting until it serves. */
  static async launch(options: MemberOptions): Promise<Member> {
    return new Member(options, options.clientPort ?? (await freePort()), options.peerPort ?? (await freePort()));
  }

  /** Starts the server and waits until it answers a linearizable read. */
  static async start(options: MemberOptions): Promise<Member> {
    const member = await Member.launch(options);
    try {
      await member.ready();
      return member;
    } catch (error) {
      await member.kill();
      throw error;
    }
  }

  /** The server's output so far (the last megabyte). */
  get log(): string {
    return this.#output.text;
  }

  get isRunning(): boolean {
    return this.process.exitCode === null && this.process.signalCode === null && this.process.pid !== undefined;
  }

  /** Returns whether the server answers a linearizable read. */
  async isHealthy(): Promise<boolean> {
    const health = await httpGet(`${this.clientUrl}/health?exclude=NOSPACE`).catch(() => "");
    return health.includes('"health":"true"');
  }

  async ready(limitMs = WAIT_LIMIT_MS): Promise<void> {
    await until(`server on ${this.endpoint} is healthy`, () => !this.isRunning || this.isHealthy(), limitMs).catch(
      ({ message }: Error) => Promise.reject(new Error(`${message}:\n${this.log.slice(-3000)}`)),
    );
    if (!this.isRunning) throw new Error(`the server ended early:\n${this.log.slice(-3000)}`);
  }

  /** Waits for a raft snapshot, which the server saves in the background after the write that caused it. */
  async untilSnapshot(): Promise<void> {
    await until("a snapshot is saved", () => this.log.includes("saved snapshot"));
  }

  async #end(signal: NodeJS.Signals): Promise<void> {
    if (this.isRunning) this.process.kill(signal);
    await this.#ended;
  }

  /** Sends SIGKILL and waits until the process has ended. */
  kill(): Promise<void> {
    return this.#end("SIGKILL");
  }

  /** Sends SIGTERM and waits until the process has ended. */
  stop(): Promise<void> {
    return this.#end("SIGTERM");
  }

  /** Waits until the process ends by itself. */
  ended(): Promise<void> {
    return this.#ended;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.kill();
  }
}

/** Sends an HTTP request; by default it must be answered within 2 s. */
export function httpRequest(
  url: string,
  options: http.RequestOptions = {},
  body?: string,
): Promise<{ status: number; text: string }> {
  return new Promise((resolve, reject) => {
    const request = http.request(url, { timeout: 2_000, ...options }, (response) => {
      let text = "";
      response.setEncoding("utf8");
      response.on("data", (chunk: string) => {
        text += chunk;
      });
      response.on("end", () => resolve({ status: response.statusCode ?? 0, text }));
      response.on("error", reject);
    });
    request.on("timeout", () => request.destroy(new Error("the HTTP request timed out")));
    request.on("error", reject);
    request.end(body);
  });
}

export const httpGet = async (url: string): Promise<string> => (await httpRequest(url)).text;

/**
 * Waits until the writes that have reached the cluster are applied, such as the last one of a killed client. A read would
 * overtake a write that awaits its sync. This deletion of an absent key does not, and leaves the revision as it is.
 */
export async function writeBarrier(client: { delete(key: string): Promise<unknown> }): Promise<void> {
  await client.delete("\0write barrier");
}

/** The value of `etcdctl endpoint hashkv` at the current revision. */
export async function hashKv(member: Member, bin = ourBin): Promise<number> {
  const text = await must("etcdctl", ["--endpoints", member.endpoint, "endpoint", "hashkv", "-w", "json"], { bin });
  const parsed = JSON.parse(text) as { HashKV: { hash: number } }[];
  return parsed[0]?.HashKV.hash ?? Number.NaN;
}
