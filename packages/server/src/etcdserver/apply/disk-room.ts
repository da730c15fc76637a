/** Tells when the disk is too full for further writes, while there is still room to recover. */
import fs from "node:fs";
import { diskSpaceOf } from "@etcd-ts/formats/disk-space";
import { humanBytes } from "../../lib/go-format.ts";
import type { Backend } from "../../storage/index.ts";
import type { Environment } from "../environment.ts";

/** The database may take this share of its file and the free space. The rest is for a compaction and a copy. */
const DATABASE_SHARE_MAX = 3 / 4;
/** Left free for the log: one of its segments, or this share of a small disk. */
const LOG_RESERVE_BYTES = 64 * 1024 * 1024;
const LOG_RESERVE_SHARE = 1 / 16;
/** The disk is read again after this time, or after writes of this size. */
const LOOK_INTERVAL_MS = 100;
const LOOK_INTERVAL_BYTES = 256 * 1024;
const LOG_INTERVAL_MS = 60_000;

interface Disk {
  readonly freeBytes: number;
  readonly hasLogReserve: boolean;
}

/** A disk that reports no size, as some network file systems do, never counts as full. */
function diskOf(path: string): Disk {
  const { freeBytes = Number.POSITIVE_INFINITY, totalBytes = 0 } = diskSpaceOf(path) ?? {};
  return { freeBytes, hasLogReserve: freeBytes >= Math.min(LOG_RESERVE_BYTES, totalBytes * LOG_RESERVE_SHARE) };
}

export class DiskRoom {
  readonly #backend: Pick<Backend, "path" | "usage">;
  readonly #walDir: string;
  readonly #env: Pick<Environment, "clock" | "logger">;
  #lookedAtMs = Number.NEGATIVE_INFINITY;
  #bytesSinceLook = 0;
  #freeBytes = 0;
  /** The file and the free space beside it. */
  #capacityBytes = 0;
  #hasLogReserve = true;
  #loggedAtMs = Number.NEGATIVE_INFINITY;

  constructor(backend: Pick<Backend, "path" | "usage">, walDir: string, env: Pick<Environment, "clock" | "logger">) {
    this.#backend = backend;
    this.#walDir = walDir;
    this.#env = env;
  }

  /** Free space on the disk of the database. */
  get freeBytes(): number {
    this.#look(0);
    return this.#freeBytes;
  }

  allows(costBytes: number): boolean {
    this.#look(costBytes);
    const { neededBytes, isWaitingForDisk } = this.#backend.usage;
    const fits = neededBytes + costBytes <= this.#capacityBytes * DATABASE_SHARE_MAX && !isWaitingForDisk;
    if (fits && this.#hasLogReserve) return true;
    if (this.#lookedAtMs - this.#loggedAtMs < LOG_INTERVAL_MS) return false;
    this.#loggedAtMs = this.#lookedAtMs;
    const path = fits ? this.#walDir : this.#backend.path;
    this.#env.logger.warn("the disk is too full for further writes", {
      path,
      free: humanBytes(diskOf(path).freeBytes),
    });
    return false;
  }

  #look(costBytes: number): void {
    const nowMs = this.#env.clock.monotonicMs();
    this.#bytesSinceLook += costBytes;
    if (nowMs - this.#lookedAtMs < LOOK_INTERVAL_MS && this.#bytesSinceLook < LOOK_INTERVAL_BYTES) return;
    this.#lookedAtMs = nowMs;
    this.#bytesSinceLook = 0;
    const { path, usage } = this.#backend;
    this.#freeBytes = diskOf(path).freeBytes;
    this.#hasLogReserve = diskOf(this.#walDir).hasLogReserve;
    const capacityBytes = this.#freeBytes + (fs.statSync(path, { throwIfNoEntry: false })?.size ?? 0);
    // A defragmentation gives back what its copy takes.
    this.#capacityBytes = usage.isDefragmenting ? Math.max(this.#capacityBytes, capacityBytes) : capacityBytes;
  }
}
