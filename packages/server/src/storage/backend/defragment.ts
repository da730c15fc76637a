/**
 * Defragmentation: fills a new file from a snapshot while batches are still committed to the old one. Every batch
 * frozen since the snapshot is also written to the new file, which then replaces the old one. Writing a batch that the
 * snapshot already contains is idempotent, as long as all later batches follow.
 */
import fs from "node:fs";
import { failpoint } from "../../lib/failpoint.ts";
import { replaceDatabaseFile } from "../data-dir/replacement.ts";
import { logDefragmentation } from "../defrag-log.ts";
import { systemFiles } from "../file-system.ts";
import type { LmdbBackend } from "./backend.ts";
import type { Committer } from "./committer.ts";
import { type DatabaseFile, NO_SPACE, openDatabaseFile, writeFailureReason } from "./database-file.ts";
import type { Layer } from "./layer.ts";
import { prepareEnvironmentFiles } from "./prepare.ts";
import type { BackendOptions, Defragmented } from "./types.ts";

/** Writes each frozen layer to the new file. */
export class Replay {
  /** Size of the layers that are not written yet. */
  bytes = 0;
  readonly #committer: Committer;
  readonly #onWritten: () => void;
  #last: Promise<void> = Promise.resolve();
  #failure: Error | undefined;

  constructor(committer: Committer, onWritten: () => void) {
    this.#committer = committer;
    this.#onWritten = onWritten;
  }

  /** Never rejects; see {@link settled}. */
  commit(layer: Layer): Promise<void> {
    this.#last = this.#write(layer);
    return this.#last;
  }

  async #write(layer: Layer): Promise<void> {
    this.bytes += layer.bytes;
    await this.#committer.commit(layer).catch((error: Error) => {
      this.#failure ??= error;
    });
    this.bytes -= layer.bytes;
    this.#onWritten();
  }

  /** Resolves when all layers are written; rejects if one could not be. */
  async settled(): Promise<void> {
    for (let last: Promise<void> | undefined; last !== this.#last;) {
      last = this.#last;
      await last;
    }
    if (this.#failure) throw this.#failure;
  }
}

/** `number` distinguishes the temporary files of one process. */
export async function defragment(backend: LmdbBackend, options: BackendOptions, number: number): Promise<Defragmented> {
  if (process.platform === "win32") {
    throw new Error("Windows cannot replace a database that is open: stop this member, and run `etcdutl defrag`");
  }
  const { clock, observer } = options;
  const start = clock.monotonicMs();
  const sizes = () => ({ fileBytes: backend.sizeBytes(), inUseBytes: backend.sizeInUseBytes() });
  const beforeBytes = backend.sizeBytes();
  const finished = logDefragmentation(backend.path, sizes(), options);
  const temporary = `${backend.path}.tmp.${number}`;
  removeEnvironmentFiles(temporary);
  let fresh: DatabaseFile | undefined;
  observer?.defragmenting?.(true);
  try {
    if (backend.usage.isWaitingForDisk) throw new Error(NO_SPACE);
    failpoint("defragOpenFileError");
    prepareEnvironmentFiles(temporary);
    failpoint("defragBeforeCopy");
    fresh = await openDatabaseFile(temporary, options);
    await copyWhileServing(backend, fresh);
    failpoint("defragBeforeRename");
    await backend.rename(temporary, () =>
      replaceDatabaseFile({ from: temporary, database: backend.path }, systemFiles),
    );
  } catch (error) {
    // The old file is still in use. If it has lost its name, the backend has failed, and the next start takes the new one.
    backend.resume();
    const reason = writeFailureReason(error as Error, backend.path);
    await fresh?.close();
    removeEnvironmentFiles(temporary);
    throw new Error(`write ${temporary}: ${reason}`, { cause: error });
  } finally {
    observer?.defragmenting?.(false);
  }
  const oldClosed = backend.adopt(fresh);
  backend.resume();
  await oldClosed;
  observer?.defragmented?.(clock.monotonicMs() - start);
  finished(sizes());
  return { beforeBytes, afterBytes: backend.sizeBytes() };
}

/** Fills the new file while commits continue. Afterwards, commits are paused and both files have the same content. */
async function copyWhileServing(backend: LmdbBackend, fresh: DatabaseFile): Promise<void> {
  const replay = new Replay(fresh.committer, () => backend.releaseBackpressure());
  // Buffered writes may be both copied and replayed, and would then take their space twice.
  await backend.flush();
  // Everything frozen before this point is in the snapshot that is copied; everything after it is replayed.
  await backend.pause();
  const copied = backend.copyTo(fresh);
  backend.resume(replay);
  await copied;
  // Catch up while commits continue, then pause them and replay the remaining layers.
  await replay.settled();
  await backend.pause();
  await replay.settled();
  if (backend.failure) throw backend.failure;
}

function removeEnvironmentFiles(file: string): void {
  fs.rmSync(file, { force: true });
  fs.rmSync(`${file}-lock`, { force: true });
}
