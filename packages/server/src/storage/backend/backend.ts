/**
 * Backend: stores etcd's buckets and our index tables in one LMDB file behind a write buffer.
 *
 *     write() -> open layer --freeze--> committing layer --worker--> LMDB
 *     read()  -> open layer, else committing layer, else LMDB
 *
 * The raft log makes writes durable, so the backend may lag behind it. Writes go into a layer in memory. After
 * `batchIntervalMs` or `batchOperationsMax`, the layer is frozen and passed to a worker thread, which writes it in one
 * durable LMDB transaction. In the meantime, a new layer accepts writes. There are never more than two layers. After
 * each commit the worker pauses for 30 intervals (3 s by default) before the next commit: see PAUSE_INTERVALS.
 *
 * Guarantees:
 * - A batch ends between two calls of `write`, never inside one, so the changes of one call (an entry's effects and its
 *   consistent index) are committed atomically. `holdBatch` extends this to several calls.
 * - Batches become durable in order.
 * - A written row is visible to every later read: its layer is dropped only after the commit, once the main thread has
 *   renewed its read transaction.
 * - A failed commit is reported once to `onFatal`; nothing is reported as durable afterwards. After
 *   `waitForDiskUntil`, a commit that meets a full disk is repeated instead.
 */
import fs from "node:fs";
import path from "node:path";
import { lastCopyOf, renameSafely } from "@etcd-ts/formats/publish";
import { removeWorkFiles } from "../convert/leftovers.ts";
import { assert } from "../../lib/assert.ts";
import { copyBytes, copyInto, EMPTY_BYTES } from "../../lib/bytes.ts";
import type { Timer } from "../../lib/clock.ts";
import { DamageError } from "../../lib/damage.ts";
import { failpoint } from "../../lib/failpoint.ts";
import { budgetBytes } from "../../lib/scheduling/memory-budget.ts";
import { systemFiles } from "../file-system.ts";
import { type Committed, InlineCommitter, WorkerCommitter } from "./committer.ts";
import {
  countedInUse,
  countedRowBytes,
  countedSize,
  type FileSizes,
  fileBytesOfRow,
  freshBytesOf,
  reportedSize,
  type Sizes,
} from "./counted-size.ts";
import { DatabaseFile, NO_SPACE, openDatabaseFile, writeFailureReason, settingsOf } from "./database-file.ts";
import { defragment, type Replay } from "./defragment.ts";
import { Environment } from "./environment.ts";
import { KeyFilter } from "./key-filter.ts";
import { ChunkPool, Layer, type ReservedSpace } from "./layer.ts";
import { createDatabaseAtomically, prepareEnvironmentFiles } from "./prepare.ts";
import { indexOf, TableReader } from "./reader.ts";
import type {
  Backend,
  BackendOptions,
  BackendSnapshot,
  BackendTxn,
  BackendUsage,
  Defragmented,
  RowSpace,
  ScanOptions,
  ScanVisitor,
  Table,
} from "./types.ts";
import { verifyBackendFile } from "./verify.ts";

const BATCH_INTERVAL_MS = 100;
const BATCH_OPERATIONS_MAX = 10_000;
/** Limits for buffered data; above them, `pressure()` asks writers to wait. */
const BUFFERED_OPERATIONS_MAX = 200_000;
const BUFFERED_BYTES_MAX = budgetBytes(64 * 1024 * 1024);
/**
 * The worker pauses between commits for this many intervals, and at least for the duration of the last commit. The
 * pause ends early on `flush()`, on backpressure, or if the open layer reaches either limit below. Fewer and larger
 * commits cost much less: rows on the same page are written once, and each commit's sync delays those of the WAL.
 * Buffered data is safe in the WAL.
 */
const PAUSE_INTERVALS = 30;
const UNPAUSED_OPERATIONS_MIN = 90_000;
const UNPAUSED_BYTES_MIN = budgetBytes(24 * 1024 * 1024);
/** Limit for data waiting to be written to the new file of a defragmentation. */
const REPLAY_BYTES_MAX = budgetBytes(128 * 1024 * 1024);
const FULL_DISK_RETRY_MS = 1000;
const OPEN_SNAPSHOTS_MAX = 512;
const LIVE = indexOf("live");
const KEY = indexOf("key");
const LEASE = indexOf("lease");
const AUTH_TABLES: readonly Table[] = ["auth", "authRoles", "authUsers"];

interface FlushWaiter {
  /** Number of the layer that must be durable. */
  readonly layer: number;
  resolve(): void;
  reject(error: Error): void;
}

export class LmdbBackend extends TableReader implements Backend, BackendTxn {
  readonly path: string;
  readonly #options: BackendOptions;
  readonly #batchIntervalMs: number;
  readonly #batchOperationsMax: number;
  readonly #pool = new ChunkPool();
  readonly #liveKeys: KeyFilter;
  /** Reused result of `reserve`. */
  readonly #space: ReservedSpace = { bytes: EMPTY_BYTES, keyAt: 0, valueAt: 0 };

  #file: DatabaseFile;
  #open: Layer;
  #committing: Layer | undefined;
  /** Layers are numbered in the order they are frozen; the open one is `#frozen + 1`. */
  #frozen = 0;
  #durable = 0;

  #timer: Timer | undefined;
  #isDue = false;
  /** Pause of the worker between commits: see PAUSE_INTERVALS. */
  #commitDelay: Timer | undefined;
  #isPaused = false;
  #isHeld = false;
  #isWriting = false;
  /** Index of the table that is being scanned; -1: none. */
  #scanning = -1;
  #openSnapshots = 0;
  #waiters: FlushWaiter[] = [];
  #pressure: { promise: Promise<void>; resolve: () => void } | undefined;
  #failure: Error | undefined;
  #hasCommitFailed = false;
  /** Damage that the running write has met. */
  #damageInWrite: DamageError | undefined;
  /** Resolves when the newest commit has succeeded or failed. */
  #lastCommit: Promise<void> = Promise.resolve();
  #closing: Promise<void> | undefined;
  #isClosed = false;
  #sizes: Sizes;
  /** Counted size of the keys and leases in the open layer, and in the one that is being committed. */
  #openRowBytes = 0;
  #committingRowBytes = 0;
  /** What those rows will take in the file. */
  #openFileBytes = 0;
  #committingFileBytes = 0;
  /** The last commit has enlarged the file. */
  #hasGrown = false;
  #waitsForDiskUntil: AbortSignal | undefined;
  #isWaitingForDisk = false;
  #defragmenting: Promise<Defragmented> | undefined;
  #defragmentations = 0;
  /** Resolves when the last queued replacement of the file has succeeded or failed. */
  #replacing: Promise<void> = Promise.resolve();
  /** Resolves when the old files have been closed. */
  #closingOldFiles: Promise<void> = Promise.resolve();
  /** Set during {@link replaceWithNext}, and settles like it. */
  #withoutKeys: Promise<void> | undefined;
  /** The sizes to report meanwhile, in place of those of the empty database. */
  #formerSizes: FileSizes | undefined;
  /** During a defragmentation: also receives each frozen layer. */
  #replay: Replay | undefined;

  constructor(options: BackendOptions, file: DatabaseFile) {
    super(file.environment.stores, (damage) => this.reportDamage(damage));
    this.path = options.path;
    this.#options = options;
    this.#batchIntervalMs = options.batchIntervalMs ?? BATCH_INTERVAL_MS;
    this.#batchOperationsMax = options.batchOperationsMax ?? BATCH_OPERATIONS_MAX;
    this.#file = file;
    this.#open = new Layer(this.#pool);
    this.layers = [this.#open];
    this.#sizes = file.environment.sizes();
    this.#liveKeys = new KeyFilter(this, options.clock, () => this.#file.environment.countRows(LIVE));
  }

  reportDamage(damage: DamageError): void {
    if (this.#isWriting) this.#damageInWrite = damage;
    this.#options.onDamage?.(damage);
  }

  /** Throws if a write has ended at damage: the buffer then has a part of its changes. */
  #requireWholeWrites(): void {
    if (this.#damageInWrite) throw this.#damageInWrite;
  }

  override peek(table: Table, key: Uint8Array): Uint8Array | undefined {
    this.#requireWholeWrites();
    return super.peek(table, key);
  }

  protected override peekFile(table: number, key: Uint8Array): Uint8Array | undefined {
    if (table !== LIVE) return super.peekFile(table, key);
    if (this.#liveKeys.isAbsent(key)) return undefined;
    const value = super.peekFile(table, key);
    if (!value) this.#liveKeys.missed();
    return value;
  }

  override count(table: Table, range: Pick<ScanOptions, "start" | "end">): number {
    this.#requireWholeWrites();
    return super.count(table, range);
  }

  override scan(table: Table, options: ScanOptions, visit: ScanVisitor): void {
    this.#requireWholeWrites();
    const outer = this.#scanning;
    this.#scanning = indexOf(table);
    try {
      super.scan(table, options, visit);
    } finally {
      this.#scanning = outer;
    }
  }

  // ---- writes

  write<T>(fn: (tx: BackendTxn) => T): T {
    assert(!this.#isWriting, "backend.write inside backend.write");
    assert(!this.#closing, "backend.write after close");
    this.#isWriting = true;
    let result: T;
    try {
      result = fn(this);
      // Even if `fn` has caught the error, it has not done what the other members do.
      this.#requireWholeWrites();
      failpoint("beforeWritebackBuf");
    } catch (error) {
      // A partial change must never be committed, so disable all further commits.
      this.refuseCommits(error);
      throw error;
    } finally {
      this.#isWriting = false;
    }
    if (this.#open.operations >= this.#batchOperationsMax) this.#commitUnlessDelayed();
    else if (this.#open.operations > 0) this.#armTimer();
    failpoint("afterWritebackBuf");
    return result;
  }

  holdBatch(): () => void {
    assert(this.#isWriting && !this.#isHeld, "holdBatch() must be called within a write, and only once");
    this.#isHeld = true;
    return () => {
      this.#isHeld = false;
      this.#continueCommits();
    };
  }

  isInOpenBatch(table: Table, key: Uint8Array): boolean {
    return this.#open.find(indexOf(table), key) !== undefined;
  }

  put(table: Table, key: Uint8Array, value: Uint8Array): void {
    const space = this.reserve(table, key.length, value.length);
    copyInto(space.bytes, space.keyAt, key);
    copyInto(space.bytes, space.valueAt, value);
  }

  delete(table: Table, key: Uint8Array): void {
    const space = this.reserve(table, key.length, undefined);
    copyInto(space.bytes, space.keyAt, key);
  }

  /** Reserves a deletion if `valueBytes` is undefined. */
  reserve(table: Table, keyBytes: number, valueBytes: number | undefined): RowSpace {
    assert(this.#isWriting, "a backend transaction was used outside of its write");
    const index = indexOf(table);
    assert(this.#scanning !== index, "cannot write to a table that is being scanned");
    this.#open.reserve(index, keyBytes, valueBytes, this.#space);
    if ((index === KEY || index === LEASE) && valueBytes !== undefined) {
      this.#openRowBytes += countedRowBytes(keyBytes, valueBytes);
      this.#openFileBytes += fileBytesOfRow(keyBytes, valueBytes, this.#file.environment.pageBytes);
    }
    return this.#space;
  }

  #armTimer(): void {
    if (this.#timer || this.#isDue) return;
    this.#timer = this.#options.clock.after(this.#batchIntervalMs, () => {
      this.#timer = undefined;
      this.#isDue = true;
      this.#commitUnlessDelayed();
    });
  }

  #commitUnlessDelayed(): void {
    const { operations, bytes } = this.#open;
    if (!this.#commitDelay || operations >= UNPAUSED_OPERATIONS_MIN || bytes >= UNPAUSED_BYTES_MIN) this.#startCommit();
  }

  #delayNextCommit(durationMs: number): void {
    this.#commitDelay = this.#options.clock.after(
      durationMs,
      () => {
        this.#commitDelay = undefined;
        this.#pool.shrink();
        if (this.#isDue || this.#open.operations >= this.#batchOperationsMax) this.#startCommit();
      },
      { unref: true },
    );
  }

  /** Freezes the open layer and commits it, unless a commit is running; that commit triggers the next when it ends. */
  #startCommit(): void {
    if (this.#committing || this.#isPaused || this.#isHeld || this.#failure || this.#open.operations === 0) return;
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#commitDelay?.cancel();
    this.#commitDelay = undefined;
    this.#isDue = false;
    const layer = this.#open;
    const number = ++this.#frozen;
    failpoint("commitBeforePreCommitHook");
    layer.freeze();
    failpoint("commitAfterPreCommitHook");
    this.#committing = layer;
    this.#committingRowBytes = this.#openRowBytes;
    this.#committingFileBytes = this.#openFileBytes;
    this.#openRowBytes = 0;
    this.#openFileBytes = 0;
    this.#open = new Layer(this.#pool);
    this.layers = [this.#open, layer];
    const replayed = this.#replay?.commit(layer);
    this.#options.observer?.committing?.();
    this.#lastCommit = this.#commit(layer).then(
      ({ sizes, durationMs }) => {
        this.#options.observer?.committed?.({ operations: layer.operations, durationMs });
        // From now on, reads of these rows go to LMDB, so they must see the worker's commit.
        this.#file.environment.renew();
        this.readFrom(this.#file.environment.stores);
        this.#hasGrown = sizes.fileBytes > this.#sizes.fileBytes;
        this.#sizes = sizes;
        this.#committingRowBytes = 0;
        this.#committingFileBytes = 0;
        this.#durable = number;
        this.#liveKeys.add(layer.hashes(LIVE));
        this.#committing = undefined;
        this.layers = [this.#open];
        this.#delayNextCommit(Math.max(durationMs, PAUSE_INTERVALS * this.#batchIntervalMs));
        if (replayed) void replayed.finally(() => layer.release());
        else layer.release();
        this.#continueCommits();
      },
      (error: Error) =>
        this.#fail(
          new Error(`failed to commit to ${this.path}: ${writeFailureReason(error, this.path)}`, { cause: error }),
        ),
    );
  }

  waitForDiskUntil(stop: AbortSignal): void {
    this.#waitsForDiskUntil = stop;
  }

  /** A transaction that does not fit changes nothing, and its rows stay readable in their layer. */
  async #commit(layer: Layer): Promise<Committed> {
    const { clock, logger } = this.#options;
    for (;;) {
      try {
        const committed = await this.#file.committer.commit(layer);
        this.#isWaitingForDisk = false;
        return committed;
      } catch (error) {
        const stop = this.#waitsForDiskUntil;
        if (!stop || stop.aborted || writeFailureReason(error as Error, this.path) !== NO_SPACE) throw error;
        if (!this.#isWaitingForDisk)
          logger.error("waiting for free space to commit", { path: this.path, error: NO_SPACE });
        this.#isWaitingForDisk = true;
        await clock.sleep(FULL_DISK_RETRY_MS, stop).catch(() => {});
      }
    }
  }

  #continueCommits(): void {
    const waiters = this.#waiters;
    this.#waiters = waiters.filter((waiter) => waiter.layer > this.#durable);
    for (const waiter of waiters) if (waiter.layer <= this.#durable) waiter.resolve();
    if (this.#waiters.length > 0) this.#startCommit();
    else if (this.#isDue || this.#open.operations >= this.#batchOperationsMax) this.#commitUnlessDelayed();
    this.releaseBackpressure();
  }

  refuseCommits(cause: unknown): void {
    if (this.#failure) return;
    const error = cause instanceof Error ? cause : new Error(String(cause));
    this.#failure = error;
    this.#timer?.cancel();
    this.#commitDelay?.cancel();
    for (const waiter of this.#waiters) waiter.reject(error);
    this.#waiters = [];
    this.releaseBackpressure();
  }

  #fail(error: Error): void {
    if (this.#hasCommitFailed) return;
    this.#hasCommitFailed = true;
    this.refuseCommits(error);
    // Reads fail after a failed commit, so a write may have thrown before this error arrived. Keep the root cause.
    this.#failure = error;
    this.#options.logger.error("failed to commit backend transaction", { path: this.path, error });
    this.#options.onFatal(error);
  }

  get failure(): Error | undefined {
    return this.#failure;
  }

  flush(): Promise<void> {
    if (this.#failure) return this.#lastCommit.then(() => Promise.reject(this.#failure));
    const layer = this.#open.operations > 0 ? this.#frozen + 1 : this.#frozen;
    if (layer <= this.#durable) return Promise.resolve();
    return new Promise((resolve, reject) => {
      this.#waiters.push({ layer, resolve, reject });
      this.#startCommit();
    });
  }

  // ---- backpressure

  #isOverBufferLimit(): boolean {
    if (this.#failure) return false;
    const open = this.#open;
    if (open.operations >= Math.max(BUFFERED_OPERATIONS_MAX, 2 * this.#batchOperationsMax)) return true;
    if (open.bytes + (this.#committing?.bytes ?? 0) >= BUFFERED_BYTES_MAX) return true;
    return (this.#replay?.bytes ?? 0) >= REPLAY_BYTES_MAX;
  }

  pressure(): Promise<void> | undefined {
    if (!this.#isOverBufferLimit()) return undefined;
    this.#startCommit();
    if (!this.#isOverBufferLimit()) return undefined;
    this.#pressure ??= Promise.withResolvers<void>();
    return this.#pressure.promise;
  }

  /** Wakes the writers that wait in {@link pressure}, if the buffered data is below the limits again. */
  releaseBackpressure(): void {
    if (!this.#pressure || this.#isOverBufferLimit()) return;
    const { resolve } = this.#pressure;
    this.#pressure = undefined;
    resolve();
  }

  // ---- snapshots

  async openSnapshot(): Promise<BackendSnapshot> {
    assert(!this.#closing, "backend.openSnapshot after close");
    const start = this.#options.clock.monotonicMs();
    await this.flush();
    while (this.#withoutKeys) await this.#withoutKeys;
    if (this.#isClosed) throw new Error("backend closed");
    if (this.#openSnapshots >= OPEN_SNAPSHOTS_MAX) throw new Error("too many open backend snapshots");
    this.#openSnapshots++;
    const snapshot = this.#file.openSnapshot(this.path, this.#sizes.fileBytes, {
      closed: () => this.#openSnapshots--,
      damaged: (damage) => this.reportDamage(damage),
    });
    this.#options.observer?.snapshotted?.(this.#options.clock.monotonicMs() - start);
    return snapshot;
  }

  // ---- defragmentation

  defragment(): Promise<Defragmented> {
    assert(!this.#closing, "backend.defragment after close");
    this.#defragmenting ??= this.#replace(() => defragment(this, this.#options, ++this.#defragmentations)).finally(
      () => {
        this.#defragmenting = undefined;
      },
    );
    return this.#defragmenting;
  }

  /** Serializes replacements of the file: a defragmentation during `replaceWith` would restore the old rows. */
  async #replace<T>(work: () => Promise<T>): Promise<T> {
    const before = this.#replacing;
    const turn = Promise.withResolvers<void>();
    this.#replacing = turn.promise;
    await before;
    try {
      return await work();
    } finally {
      turn.resolve();
    }
  }

  /** Resolves when no commit is running; none starts until {@link resume}. */
  async pause(): Promise<void> {
    this.#isPaused = true;
    // A failed commit never becomes durable, so waiting for it would take forever.
    if (this.#failure) throw this.#failure;
    if (!this.#committing) return;
    await new Promise<void>((resolve, reject) => {
      this.#waiters.push({ layer: this.#frozen, resolve, reject });
    });
  }

  /** Copies the current file. Commits must be paused during the call, but may resume before its promise resolves. */
  copyTo(fresh: DatabaseFile): Promise<unknown> {
    fresh.environment.requireSpace(freshBytesOf(this.#sizes));
    return fresh.committer.copyFrom(this.path, this.#file.environment).catch((error: unknown) => {
      if (error instanceof DamageError) this.reportDamage(error);
      throw error;
    });
  }

  /** Resumes commits. During a defragmentation, `replay` receives them as well. */
  resume(replay?: Replay): void {
    this.#replay = replay;
    this.#isPaused = false;
    if (this.#waiters.length > 0 || this.#isDue || this.#open.operations >= this.#batchOperationsMax) {
      this.#startCommit();
    }
    this.releaseBackpressure();
  }

  /**
   * Renames the new file over the old one. Commits must be paused. The caller must {@link adopt} the new file in the
   * same turn in which this resolves.
   * @param move renames the database file itself
   */
  async rename(name: string, move = () => renameSafely(name, this.path, { files: systemFiles })): Promise<void> {
    assert(!this.#committing, "cannot replace the file during a commit");
    await move().catch((error: unknown) => {
      // The open file has lost its name, so that no further commit would last.
      const lost = lastCopyOf(error);
      if (lost) this.#fail(lost);
      throw error;
    });
    try {
      // The lock file must be renamed together with its environment, because LMDB finds it by name.
      await renameSafely(`${name}-lock`, `${this.path}-lock`, { files: systemFiles });
      // Until the rename is durable, no batch may be reported as durable: a crash could leave the new file unlinked.
      await systemFiles.syncDirectory(path.dirname(this.path));
    } catch (error) {
      this.#fail(error as Error);
    }
  }

  /** Switches reads and commits to the new file. The promise resolves when the old one is closed. */
  adopt(fresh: DatabaseFile): Promise<void> {
    const old = this.#file;
    fresh.environment.renew();
    this.#file = fresh;
    this.readFrom(fresh.environment.stores);
    this.#sizes = fresh.environment.sizes();
    this.#closingOldFiles = Promise.all([this.#closingOldFiles, old.close()]).then(() => {});
    return this.#closingOldFiles;
  }

  replaceWith(file: string): Promise<void> {
    assert(!this.#closing, "backend.replaceWith after close");
    return this.#replace(() => this.#replaceWith(file));
  }

  replaceWithNext(create: () => Promise<string>): Promise<void> {
    assert(!this.#closing, "backend.replaceWithNext after close");
    return this.#replace(() => {
      this.#withoutKeys = this.#replaceWithNext(create);
      return this.#withoutKeys;
    });
  }

  async #replaceWithNext(create: () => Promise<string>): Promise<void> {
    const empty = `${this.path}.tmp.empty`;
    this.#formerSizes = { fileBytes: this.sizeBytes(), inUseBytes: this.sizeInUseBytes() };
    try {
      createDatabaseAtomically(empty);
      await this.#switchTo(empty, AUTH_TABLES);
      await this.#closingOldFiles;
      await this.#switchTo(await create());
    } catch (error) {
      this.refuseCommits(error);
      throw error;
    }
    this.#withoutKeys = undefined;
    this.#formerSizes = undefined;
    this.#resumeAfterSwitch();
  }

  async #replaceWith(name: string): Promise<void> {
    try {
      await this.#switchTo(name);
    } catch (error) {
      this.resume();
      throw error;
    }
    this.#resumeAfterSwitch();
  }

  /** Leaves commits paused. The rows of the `kept` tables move to the open layer. */
  async #switchTo(name: string, kept: readonly Table[] = []): Promise<void> {
    if (this.#failure) throw this.#failure;
    let fresh: DatabaseFile | undefined;
    const rows: [Table, Uint8Array, Uint8Array][] = [];
    try {
      if (!fs.existsSync(name)) throw new Error(`open ${name}: no such file or directory`);
      prepareEnvironmentFiles(name);
      fresh = await openDatabaseFile(name, this.#options);
      await this.pause();
      for (const table of kept) {
        try {
          this.scan(table, {}, (key, value) => void rows.push([table, copyBytes(key), copyBytes(value)]));
        } catch (error) {
          // The new file ends the damage.
          if (!(error instanceof DamageError)) throw error;
        }
      }
      await this.rename(name);
    } catch (error) {
      await fresh?.close();
      throw error;
    }
    void this.adopt(fresh);
    this.#liveKeys.reset();
    this.#open.release();
    this.#openRowBytes = 0;
    this.#openFileBytes = 0;
    this.#open = new Layer(this.#pool);
    this.layers = [this.#open];
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#isDue = false;
    if (rows.length === 0) return;
    this.write((tx) => {
      for (const row of rows) tx.put(...row);
    });
  }

  #resumeAfterSwitch(): void {
    // The layers that these callers wait for have been discarded.
    this.#durable = ++this.#frozen;
    for (const waiter of this.#waiters.splice(0)) waiter.resolve();
    this.resume();
  }

  // ---- sizes, close

  sizeBytes(): number {
    return this.#formerSizes?.fileBytes ?? Math.max(reportedSize(this.#sizes), this.sizeInUseBytes());
  }

  sizeInUseBytes(): number {
    if (this.#formerSizes) return this.#formerSizes.inUseBytes;
    return countedInUse(this.#sizes.rowBytes + this.#openRowBytes + this.#committingRowBytes);
  }

  get usage(): BackendUsage {
    const sizes = this.#sizes;
    // A file that grows beside a snapshot has no free pages left but those that the snapshot holds.
    const takenBytes = this.#openSnapshots > 0 && this.#hasGrown ? sizes.fileBytes : sizes.inUseBytes;
    return {
      countedBytes: Math.max(countedSize(sizes), this.sizeInUseBytes()),
      neededBytes: takenBytes + this.#openFileBytes + this.#committingFileBytes,
      isDefragmenting: this.#defragmenting !== undefined,
      isWaitingForDisk: this.#isWaitingForDisk,
      hasOpenSnapshot: this.#openSnapshots > 0,
    };
  }

  fileSizes(): FileSizes {
    const { fileBytes } = this.#sizes;
    return { fileBytes, inUseBytes: freshBytesOf(this.#sizes) + this.#open.bytes + (this.#committing?.bytes ?? 0) };
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    await this.#replacing;
    let failure: unknown;
    try {
      await this.flush();
    } catch (error) {
      failure = error;
    }
    this.#isClosed = true;
    this.#liveKeys.reset();
    this.#timer?.cancel();
    this.#commitDelay?.cancel();
    await this.#file.close();
    await this.#closingOldFiles;
    if (failure) throw failure;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

/** Opens the backend, creating file and tables if needed; removes the files of an interrupted defragmentation. */
export async function openBackend(options: BackendOptions): Promise<Backend> {
  verifyBackendFile(options.path);
  const folder = path.dirname(options.path);
  await removeWorkFiles(options.path, systemFiles, options.logger);
  createDatabaseAtomically(options.path);
  prepareEnvironmentFiles(options.path, options.logger);
  const settings = settingsOf(options.path, options);
  const environment = new Environment(settings);
  try {
    environment.discardOlderIndex(options.discardsIndex ?? false);
    // Make the directory entry durable even if the file existed: its creator may have been killed before syncing.
    if (!settings.noSync) await systemFiles.syncDirectory(folder);
    const committer =
      options.commits === "inline"
        ? new InlineCommitter(environment, () => options.clock.monotonicMs())
        : WorkerCommitter.begin(settings);
    return new LmdbBackend(options, new DatabaseFile(environment, committer));
  } catch (error) {
    await environment.close();
    throw error;
  }
}
