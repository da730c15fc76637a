/** A disk of its own with the limits of AWS's standard volume, and the measuring of one program on it. */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { text } from "node:stream/consumers";
import { cleanEnvironment, SHARED_CACHE } from "../../test/e2e/harness/processes.ts";

const REQUESTS_PER_SECOND = 3_000;
const BYTES_PER_SECOND = 125e6;
const REQUEST_KB_MAX = 256;
/** Linux's default of 128 kB. */
const READ_AHEAD_SECTORS = 256;
const TICKS_PER_SECOND = 100;

export const system = (program: string, ...args: string[]): string =>
  execFileSync(program, args, { encoding: "utf8" }).trim();

export interface Cost {
  readonly seconds: number;
  readonly cpuSeconds: number;
  readonly peakBytes: number;
  readonly requests: number;
  readonly readBytes: number;
}

export interface Limits {
  /** The files are not in memory, and the disk has its limits. */
  readonly isCold?: boolean | undefined;
  /** Includes the page cache, as a container's limit does. */
  readonly memoryBytes?: number | undefined;
}

/** Returns the CPU time of the children that have ended, with that of their own children. */
export function childCpuSeconds(): number {
  const fields = fs.readFileSync("/proc/self/stat", "utf8").split(") ")[1]!.split(" ");
  return (Number(fields[13]) + Number(fields[14])) / TICKS_PER_SECOND;
}

function peakBytesOf(pid: number | undefined): number {
  try {
    return 1024 * Number(/VmHWM:\s+(\d+)/.exec(fs.readFileSync(`/proc/${pid}/status`, "utf8"))?.[1] ?? 0);
  } catch {
    // The process has just ended.
    return 0;
  }
}

export class Disk implements Disposable {
  readonly path: string;
  readonly #block: string;
  readonly #limitedReads = `/sys/fs/cgroup/blkio/etcd-ts-bench-${process.pid}`;
  readonly #limitedMemory = `/sys/fs/cgroup/memory/etcd-ts-bench-${process.pid}`;
  readonly #undo: (() => unknown)[] = [];

  constructor(folder: string) {
    // Before the removal of the temporary folders, which hold the mount point.
    process.prependListener("exit", () => this[Symbol.dispose]());
    for (const group of [this.#limitedReads, this.#limitedMemory]) {
      fs.mkdirSync(group);
      this.#undo.unshift(() => fs.rmdirSync(group));
    }

    const image = path.join(folder, "disk.img");
    system("truncate", "--size=6G", image);
    system("mkfs.ext4", "-q", image);
    const device = system("losetup", "--find", "--show", image);
    this.#undo.unshift(() => system("losetup", "--detach", device));
    this.#block = `/sys/block/${path.basename(device)}`;
    system("blockdev", "--setra", `${READ_AHEAD_SECTORS}`, device);
    fs.writeFileSync(`${this.#block}/queue/max_sectors_kb`, `${REQUEST_KB_MAX}`);

    const number = fs.readFileSync(`${this.#block}/dev`, "utf8").trim();
    fs.writeFileSync(`${this.#limitedReads}/blkio.throttle.read_iops_device`, `${number} ${REQUESTS_PER_SECOND}`);
    fs.writeFileSync(`${this.#limitedReads}/blkio.throttle.read_bps_device`, `${number} ${BYTES_PER_SECOND}`);

    this.path = path.join(folder, "disk");
    fs.mkdirSync(this.path);
    system("mount", device, this.path);
    this.#undo.unshift(() => system("umount", "--lazy", this.path));
  }

  #counters(): { readonly requests: number; readonly bytes: number } {
    const [requests, , sectors] = fs.readFileSync(`${this.#block}/stat`, "utf8").trim().split(/\s+/).map(Number);
    return { requests: requests!, bytes: 512 * sectors! };
  }

  /** Runs a program in the root of the disk. */
  async measure(words: readonly string[], { isCold, memoryBytes }: Limits = {}): Promise<Cost> {
    system("sync", "--file-system", this.path);
    const forget = ["dd", "if={}", "iflag=nocache", "count=0", "status=none"];
    if (isCold) system("find", this.path, "-type", "f", "-exec", ...forget, ";");
    if (memoryBytes) fs.writeFileSync(`${this.#limitedMemory}/memory.limit_in_bytes`, `${memoryBytes}`);
    const groups = [...(isCold ? [this.#limitedReads] : []), ...(memoryBytes ? [this.#limitedMemory] : [])];
    const script = `${groups.map((group) => `echo $$ >${group}/cgroup.procs && `).join("")}exec "$@"`;

    const before = this.#counters();
    const startCpuSeconds = childCpuSeconds();
    const startMs = performance.now();
    const child = spawn("sh", ["-c", script, "sh", ...words], {
      cwd: this.path,
      env: cleanEnvironment(SHARED_CACHE),
      stdio: ["ignore", "ignore", "pipe"],
    });
    let peakBytes = 0;
    const sampling = setInterval(() => {
      peakBytes = Math.max(peakBytes, peakBytesOf(child.pid));
    }, 20);
    const [errors, [code]] = await Promise.all([text(child.stderr), once(child, "close")]);
    clearInterval(sampling);
    if (code !== 0) throw new Error(`${words.join(" ")}: exit code ${code}\n${errors}`);

    const after = this.#counters();
    return {
      seconds: (performance.now() - startMs) / 1000,
      cpuSeconds: childCpuSeconds() - startCpuSeconds,
      peakBytes,
      requests: after.requests - before.requests,
      readBytes: after.bytes - before.bytes,
    };
  }

  [Symbol.dispose](): void {
    for (const step of this.#undo.splice(0)) step();
  }
}
