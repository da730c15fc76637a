/// <reference lib="esnext.disposable" preserve="true" />
import type { ChildProcess } from "node:child_process";
import { randomBytes } from "node:crypto";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { reservePorts } from "./ports.ts";
import { disconnect, type Flags, ServerProcess, startWatchdog, unrefChild } from "./process.ts";

export interface TestEtcdOptions {
  /** Number of members, 1 to 7. Default: 1. */
  readonly members?: number | undefined;
  /** Flags of `etcd` for each member, named without leading dashes, such as `{ "max-txn-ops": 1000 }`. */
  readonly flags?: Readonly<Record<string, string | number | boolean>> | undefined;
}

/** One server of a test cluster. Its data stays while it is not running. */
export interface TestMember {
  readonly name: string;
  readonly endpoint: string;
  /** Shuts down the server; a leader transfers its leadership first. */
  stop(): Promise<void>;
  /** Ends the server at once, like a crash. */
  kill(): Promise<void>;
  /** Starts the server again after `stop()` or `kill()`, and resolves when it serves clients. */
  start(): Promise<void>;
  /** Freezes the server: connections stay open, but nothing is answered. Not on Windows. */
  pause(): void;
  resume(): void;
}

/** A running cluster with temporary data. */
export interface TestEtcd extends AsyncDisposable {
  /** URL of the first member. */
  readonly endpoint: string;
  /** URLs of all members. */
  readonly endpoints: string[];
  readonly members: readonly TestMember[];
  /** Ends all members and deletes their data. */
  close(): Promise<void>;
}

/** Minimum free space in /dev/shm for storing the data there. */
const MEMORY_BYTES_MIN = 2 ** 30;

/** Returns the folder for temporary data: in memory if possible, because a busy disk can delay a server by seconds. */
function temporaryRoot(): string {
  if (process.env["TMPDIR"] === undefined && process.platform === "linux") {
    try {
      const { bavail, bsize } = fs.statfsSync("/dev/shm");
      if (bavail * bsize >= MEMORY_BYTES_MIN) return "/dev/shm";
    } catch {
      // There is no /dev/shm.
    }
  }
  return os.tmpdir();
}

class Member implements TestMember {
  readonly name: string;
  readonly endpoint: string;
  readonly #flags: Flags;
  readonly #folder: string;
  #server: ServerProcess | undefined;
  /** Deletes the data if this process ends while the server cannot do so. */
  #watchdog: ChildProcess | undefined;
  #isPaused = false;
  #isClosed = false;

  constructor(name: string, endpoint: string, flags: Flags) {
    this.name = name;
    this.endpoint = endpoint;
    this.#folder = path.join(temporaryRoot(), `etcd-ts-${randomBytes(6).toString("hex")}`);
    this.#flags = {
      name,
      "data-dir": path.join(this.#folder, "data"),
      "log-outputs": path.join(this.#folder, "log"),
      "log-level": "warn",
      "unsafe-no-fsync": true,
      ...flags,
    };
  }

  async start(): Promise<void> {
    if (this.#server) throw new Error(`${this.name} is already running`);
    const server = new ServerProcess(this.#flags, this.#folder);
    this.#server = server;
    void server.exited.then(() => {
      this.#server = undefined;
      if (!this.#isClosed) this.#watchdog ??= startWatchdog(this.#folder);
    });
    this.#stopWatchdog();
    await server.ready;
    unrefChild(server.child);
  }

  stop(): Promise<void> {
    return this.#end("SIGTERM");
  }

  kill(): Promise<void> {
    return this.#end("SIGKILL");
  }

  async #end(signal: "SIGTERM" | "SIGKILL"): Promise<void> {
    const { child, exited } = this.#running();
    this.resume();
    this.#watchdog = startWatchdog(this.#folder);
    child.ref();
    child.kill(signal);
    await exited;
  }

  pause(): void {
    const { child } = this.#running();
    if (process.platform === "win32") throw new Error("Windows cannot pause a process");
    if (this.#isPaused) return;
    this.#isPaused = true;
    this.#watchdog = startWatchdog(this.#folder, child.pid);
    child.kill("SIGSTOP");
  }

  resume(): void {
    const { child } = this.#running();
    if (!this.#isPaused) return;
    this.#isPaused = false;
    child.kill("SIGCONT");
    this.#stopWatchdog();
  }

  /** Ends the server and deletes its data. */
  async close(): Promise<void> {
    this.#isClosed = true;
    const children = [this.#watchdog, this.#server?.child].filter((child) => child !== undefined);
    await Promise.all(children.map(disconnect));
    if (!fs.existsSync(this.#folder)) return;
    // On Windows, the server cannot delete its own open files.
    await fs.promises.rm(this.#folder, { recursive: true, force: true, maxRetries: 10 });
  }

  #running(): ServerProcess {
    if (!this.#server) throw new Error(`${this.name} is not running`);
    return this.#server;
  }

  #stopWatchdog(): void {
    this.#watchdog?.kill("SIGKILL");
    this.#watchdog = undefined;
  }
}

/**
 * Starts an etcd for tests: in child processes on free ports, with temporary data and without fsync. Resolves when it
 * serves clients. When this process ends, even by `kill -9`, the members end and delete their data.
 */
export async function startTestEtcd(options: TestEtcdOptions = {}): Promise<TestEtcd> {
  const count = options.members ?? 1;
  if (!Number.isInteger(count) || count < 1 || count > 7) throw new RangeError(`members must be 1 to 7, not ${count}`);
  const ports = await reservePorts(2 * count);
  const addresses = Array.from({ length: count }, (_, i) => ({
    name: `m${i + 1}`,
    client: `http://127.0.0.1:${ports.numbers[2 * i]}`,
    peer: `http://127.0.0.1:${ports.numbers[2 * i + 1]}`,
  }));
  const cluster = addresses.map(({ name, peer }) => `${name}=${peer}`).join(",");
  const members = addresses.map(
    ({ name, client, peer }) =>
      new Member(name, client, {
        "listen-client-urls": client,
        "advertise-client-urls": client,
        "listen-peer-urls": peer,
        "initial-advertise-peer-urls": peer,
        "initial-cluster": cluster,
        ...options.flags,
      }),
  );
  const close = async () => {
    await Promise.all(members.map((member) => member.close()));
    ports.release();
  };
  try {
    await Promise.all(members.map((member) => member.start()));
  } catch (error) {
    await close();
    throw error;
  }
  const endpoints = members.map(({ endpoint }) => endpoint);
  return { endpoint: endpoints[0] as string, endpoints, members, close, [Symbol.asyncDispose]: close };
}
