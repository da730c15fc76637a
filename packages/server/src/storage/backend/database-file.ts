/** An open LMDB file with its writer. */
import path from "node:path";
import { freeBytesOf } from "@etcd-ts/formats/disk-space";
import type { DamageError } from "../../lib/damage.ts";
import { type Committer, InlineCommitter, WorkerCommitter, type WorkerSettings } from "./committer.ts";
import { Environment } from "./environment.ts";
import { TableReader } from "./reader.ts";
import type { BackendOptions, BackendSnapshot } from "./types.ts";

/** If less disk space than this is left, a failed write is attributed to a full disk. */
const FULL_DISK_BYTES = 1024 * 1024;

export const NO_SPACE = "no space left on device";

interface SnapshotListener {
  closed(): void;
  damaged(damage: DamageError): void;
}

export class DatabaseFile {
  readonly environment: Environment;
  readonly committer: Committer;
  /** Reference count: one for the backend and one for each open snapshot. */
  #holders = 1;

  constructor(environment: Environment, committer: Committer) {
    this.environment = environment;
    this.committer = committer;
  }

  openSnapshot(file: string, sizeBytes: number, { closed, damaged }: SnapshotListener): BackendSnapshot {
    const { root, stores, descriptor } = this.environment;
    this.environment.renew();
    const transaction = root.useReadTransaction();
    this.#holders++;
    let isOpen = true;
    const close = (): void => {
      if (!isOpen) return;
      isOpen = false;
      transaction.done();
      closed();
      void this.#release();
    };
    return Object.assign(new TableReader(stores, damaged, transaction), {
      sizeBytes,
      file: { path: file, descriptor },
      close,
      [Symbol.asyncDispose]: async () => close(),
    });
  }

  async #release(): Promise<void> {
    if (--this.#holders === 0) await this.environment.close();
  }

  /**
   * Open snapshots remain readable. This thread releases the file before the worker does: the last close of a deleted
   * file frees its disk space, which is slow for a large file and should not block this thread.
   */
  async close(): Promise<void> {
    await this.#release();
    await this.committer.close();
  }
}

export function settingsOf(file: string, { unsafeNoFsync, mapSizeBytes }: BackendOptions): WorkerSettings {
  return { path: file, noSync: unsafeNoFsync ?? false, mapSizeBytes };
}

/** Opens a file that is to replace the current one. A worker opens it first, so that this thread does not wait. */
export async function openDatabaseFile(file: string, options: BackendOptions): Promise<DatabaseFile> {
  const settings = settingsOf(file, options);
  if (options.commits === "inline") {
    const environment = new Environment(settings);
    return new DatabaseFile(environment, new InlineCommitter(environment, () => options.clock.monotonicMs()));
  }
  const committer = await WorkerCommitter.start(settings);
  try {
    return new DatabaseFile(new Environment(settings), committer);
  } catch (error) {
    await committer.close();
    throw error;
  }
}

/** Returns the reason of a failed write. LMDB reports most disk errors as "Input/output error", even a full disk. */
export function writeFailureReason(error: Error, file: string): string {
  return freeBytesOf(path.dirname(file)) < FULL_DISK_BYTES ? NO_SPACE : error.message;
}
