/** Builds and mounts `recording-disk.c`. */
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import readline from "node:readline";
import { repoRoot } from "../harness/processes.ts";

/** In memory if possible: the tests check what is synced, not the speed of a disk. */
export const fastFolder = fs.existsSync("/dev/shm") ? "/dev/shm" : os.tmpdir();

/**
 * Builds the program if its source has changed, and returns its path. Throws if FUSE, a compiler or libfuse is missing.
 */
function program(): string {
  if (process.platform !== "linux") throw new Error("FUSE tests run on Linux only");
  fs.accessSync("/dev/fuse", fs.constants.R_OK | fs.constants.W_OK);
  const source = path.join(repoRoot, "test", "e2e", "power", "recording-disk.c");
  const digest = createHash("sha256").update(fs.readFileSync(source)).digest("hex").slice(0, 16);
  const built = path.join(repoRoot, "node_modules", ".cache", `recording-disk-${digest}`);
  if (fs.existsSync(built)) return built;
  fs.mkdirSync(path.dirname(built), { recursive: true });
  const fuse = spawnSync("pkg-config", ["fuse3", "--cflags", "--libs"], { encoding: "utf8" });
  if (fuse.status !== 0) throw new Error("pkg-config does not find fuse3 (Debian: libfuse3-dev)");
  const temporary = `${built}.${process.pid}`;
  const arguments_ = ["-O2", source, "-o", temporary, ...fuse.stdout.trim().split(/\s+/)];
  const compiler = spawnSync("cc", arguments_, { encoding: "utf8" });
  if (compiler.status !== 0)
    throw new Error(`cc cannot build ${source}: ${compiler.error?.message ?? compiler.stderr}`);
  fs.renameSync(temporary, built);
  return built;
}

/** Returns why this machine does not support recorded mounts; undefined if it does. */
export function mountUnsupportedReason(): string | undefined {
  try {
    program();
    return undefined;
  } catch (error) {
    return (error as Error).message;
  }
}

export interface Fault {
  /** Letters of `enum operation` in recording-disk.c. */
  readonly operations: string;
  readonly errno: number;
  /** First failing operation among the matching ones, counted from 1. */
  readonly first: number;
  readonly count: number;
  readonly pathPart: string;
}

/** Active mounts and their folders, which are unmounted and deleted if the process exits early. */
const mounted = new Set<string>();
const folders = new Set<string>();
process.on("exit", () => {
  for (const mount of mounted) spawnSync("fusermount3", ["-u", "-z", mount]);
  for (const folder of folders) fs.rmSync(folder, { recursive: true, force: true });
});

/** Prevents the deletion of `folder` when this process exits. */
export function keepFolder(folder: string): void {
  folders.delete(folder);
}

export class RecordedMount implements AsyncDisposable {
  readonly path: string;
  readonly log: string;
  /** Operations that failed because of a fault, as `letter path`. */
  readonly failed: string[] = [];
  readonly #process: ChildProcess;
  readonly #lines: AsyncIterator<string>;
  readonly #ended: Promise<unknown>;

  private constructor(folder: string) {
    this.path = path.join(folder, "mount");
    folders.add(folder);
    mounted.add(this.path);
    this.log = path.join(folder, "log");
    const backing = path.join(folder, "backing");
    for (const one of [this.path, backing]) fs.mkdirSync(one);
    this.#process = spawn(program(), [backing, this.log, this.path], { stdio: ["pipe", "pipe", "ignore"] });
    this.#ended = once(this.#process, "close");
    const lines = readline.createInterface({ input: this.#process.stdout as NodeJS.ReadableStream });
    lines.on("line", (line) => {
      if (line.startsWith("failed ")) this.failed.push(line.slice("failed ".length));
    });
    this.#lines = lines[Symbol.asyncIterator]();
  }

  /** `folder` must exist and be empty; the log remains in it. */
  static async open(folder: string): Promise<RecordedMount> {
    const mount = new RecordedMount(folder);
    await mount.#waitForLine("mounted");
    return mount;
  }

  async #waitForLine(expected: string): Promise<void> {
    for (;;) {
      const { value, done } = await this.#lines.next();
      if (done) throw new Error(`cannot mount ${this.path}`);
      if (value === expected) return;
    }
  }

  /** Replaces the previous fault; undefined disables faults. */
  async setFault(fault: Fault | undefined): Promise<void> {
    const { operations, errno, first, count, pathPart } = fault ?? {
      operations: "-",
      errno: 0,
      first: 0,
      count: 0,
      pathPart: "/",
    };
    this.#process.stdin?.write(`fail ${operations} ${errno} ${first} ${count} ${pathPart}\n`);
    await this.#waitForLine("set");
  }

  /** Replaces the previous fault by a delay of each sync, which includes the writes with O_DSYNC. */
  async slowDown(ms: number): Promise<void> {
    this.#process.stdin?.write(`slow ${ms * 1000}\n`);
    await this.#waitForLine("set");
  }

  /** Unmounts and completes the log. All users of the mount must have ended. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#process.stdin?.end();
    await this.#ended;
    mounted.delete(this.path);
  }
}
