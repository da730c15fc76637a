/**
 * Writer of a WAL.
 *
 * ```
 *   save() -> [ open batch ] -> sealed batches -> one write and one sync a batch -> promises resolve
 * ```
 *
 * `save` encodes immediately into the open batch. A single loop takes the batch, writes it, syncs once
 * and resolves all waiting callers; records saved in the meantime form the next batch. Segment boundaries are chosen
 * during encoding, because the CRC chain continues in the next segment's header. A batch that fills the segment is
 * sealed and is the last one of its file. The new open batch starts with CRC, metadata and state.
 *
 * A batch is written and synced in another thread, with one call, so that the member keeps answering while its disk
 * hangs. That costs two thread switches. If the calling thread has no other work and the disk is fast, it may write and
 * sync a small batch itself.
 *
 * Segments get their full size with ftruncate: a hole is read as zeros, which mark the end for a reader. Measured with
 * 400-byte records (write and fdatasync, 2 vCPU, ext4): growing file 180 us, hole 130 us, file of written zeros 125 us;
 * so writing 64 MB of zeros per segment does not pay off, and Node has no fallocate. But a hole does not reserve space:
 * on a full disk, writing a batch fails, which ends the member before anything is acknowledged.
 *
 * It does pay off to write some zeros ahead of small batches. Syncing data in a hole must allocate blocks, which
 * involves the file system's journal; syncing data over zeros only writes the data. With other load on the same disk,
 * batches of 500, 3,500 and 20,000 bytes took a median of 145, 200 and 300 us in a hole (CPU: 58, 74 and 102 us), and
 * 133, 130 and 175 us on zeros (CPU: 48, 47 and 60 us). From 80,000 bytes on there is no difference.
 */
import path from "node:path";
import { assert } from "../../lib/assert.ts";
import { failpoint } from "../../lib/failpoint.ts";
import { goDuration } from "../../lib/go-format.ts";
import type { Entry, HardState } from "../../pb/raftpb.ts";
import { Snapshot } from "../../pb/walpb.ts";
import { type FileSystem, hasCode, type OpenFile, systemFiles } from "../file-system.ts";
import type { LogEnd } from "./log-end.ts";
import { parseSegmentName, type SegmentName, segmentName } from "./names.ts";
import { RecordBuffer, RecordType } from "./record-buffer.ts";
import { SEGMENT_BYTES, type Wal, type WalOptions, type WalSnapshot, WalWriteError } from "./types.ts";

/** Maximum size of batches written on the calling thread. */
const WRITE_NOW_BYTES_MAX = 256 * 1024;
/** Records that need no sync are written once this many bytes are buffered. */
const UNSYNCED_BYTES_MAX = 128 * 1024;
const SLOW_SYNC_MS = 1000;
/** If a sync has blocked the calling thread for longer than this, syncs are asynchronous for BLOCKING_PAUSE_MS. */
const BLOCKING_SYNC_MS_MAX = 25;
const BLOCKING_PAUSE_MS = 1000;
/** After a batch up to this size, ZEROS_AHEAD_BYTES zeros are written if fewer than ZEROS_LEFT_BYTES remain ahead. */
const ZEROS_BATCH_BYTES_MAX = 32 * 1024;
const ZEROS_AHEAD_BYTES = 512 * 1024;
const ZEROS_LEFT_BYTES = 32 * 1024;

const RESOLVED: Promise<void> = Promise.resolve();

let zeros: Uint8Array | undefined;

interface Batch {
  readonly buffer: RecordBuffer;
  /** Set for the first batch of a new segment: its file is a `.tmp` and gets this name once the batch is durable. */
  readonly newSegment: SegmentName | undefined;
  /** Set when the batch ends the segment: it is the last one of its file. */
  isLast: boolean;
  /** A caller waits for the batch. */
  mustSync: boolean;
  /** The calling thread may block on the sync, because all callers of this batch allow it. */
  mayBlock: boolean;
  readonly done: Promise<void>;
  readonly resolve: () => void;
  readonly reject: (error: Error) => void;
}

function newBatch(buffer: RecordBuffer, newSegment: SegmentName | undefined): Batch {
  const { promise: done, resolve, reject } = Promise.withResolvers<void>();
  // A batch without waiting callers may fail too; the next save reports the error.
  done.catch(() => {});
  return { buffer, newSegment, isLast: false, mustSync: false, mayBlock: true, done, resolve, reject };
}

/** Position at the end of an opened log, from which the writer continues. */
export interface WalPosition {
  readonly dir: string;
  readonly metadata: Uint8Array;
  readonly hardState: HardState;
  /** All segment files that may still be needed, oldest first; the last one is open as `file`. */
  readonly segments: readonly SegmentName[];
  readonly file: OpenFile;
  /** End of the records in the last segment; followed by zeros. */
  readonly offset: number;
  readonly crc: number;
  readonly end: LogEnd;
}

export class WalWriter implements Wal {
  readonly dir: string;
  readonly #options: WalOptions;
  readonly #files: FileSystem;
  readonly #segmentBytes: number;
  readonly #metadata: Uint8Array;

  // State of the encoder, which is ahead of the files.
  #crc: number;
  #state: HardState;
  readonly #end: LogEnd;
  #sequence: number;
  /** Bytes of the current segment that precede the open batch. */
  #takenBytes: number;
  #open: Batch;
  #sealed: Batch[] = [];
  #spare: RecordBuffer | undefined = new RecordBuffer();

  // State of the files; only used by the loop, and by close() after the loop has ended.
  #file: OpenFile | undefined;
  #path: string;
  #offset: number;
  /** End of the synced part of the file. */
  #syncedTo: number;
  /** End of the part written with records or zeros; a hole may follow. */
  #zeroedTo = 0;
  #hasUnsyncedZeros = false;
  /** Batch that the loop is writing. */
  #current: Batch | undefined;
  /** Time before which the calling thread must not block on the disk. */
  #mayBlockFromMs = 0;
  #next: Promise<OpenFile> | undefined;
  #nextNumber = 0;

  /** Oldest first. Invariant: sequences are consecutive, and the last one is the file being written. */
  #segments: SegmentName[];
  #running: Promise<void> | undefined;
  #failure: WalWriteError | undefined;
  #closing: Promise<void> | undefined;

  constructor(at: WalPosition, options: WalOptions) {
    this.dir = at.dir;
    this.#options = options;
    this.#files = options.fileSystem ?? systemFiles;
    this.#segmentBytes = options.segmentBytes ?? SEGMENT_BYTES;
    this.#metadata = at.metadata;
    this.#crc = at.crc;
    this.#state = at.hardState;
    this.#end = at.end;
    this.#segments = [...at.segments];
    const last = at.segments.at(-1);
    assert(last, "the WAL has no segment");
    this.#sequence = last.sequence;
    this.#takenBytes = at.offset;
    this.#open = newBatch(new RecordBuffer(), undefined);
    this.#file = at.file;
    this.#path = path.join(at.dir, last.name);
    this.#offset = at.offset;
    this.#syncedTo = at.offset;
  }

  // ---- encoding

  save(hardState: HardState | undefined, entries: readonly Entry[], mayBlock = false): Promise<void> {
    const hasState =
      hardState !== undefined && (hardState.term !== 0 || hardState.vote !== 0n || hardState.commit !== 0);
    if (!hasState && entries.length === 0) return RESOLVED;
    if (this.#failure) return Promise.reject(this.#failure);
    assert(!this.#closing, "save() on a closed WAL");
    const { buffer } = this.#open;
    const mustSync =
      entries.length > 0 || (hasState && (hardState.term !== this.#state.term || hardState.vote !== this.#state.vote));
    if (mustSync && !mayBlock) this.#open.mayBlock = false;
    for (const entry of entries) {
      this.#crc = buffer.entry(entry, this.#crc);
      this.#end.addEntry(entry.index, entry.term);
    }
    if (hasState) {
      this.#crc = buffer.hardState(hardState, this.#crc);
      this.#state = { term: hardState.term, vote: hardState.vote, commit: hardState.commit };
    }
    return this.#afterEncoding(mustSync);
  }

  saveSnapshot(snapshot: WalSnapshot): Promise<void> {
    if (this.#failure) return Promise.reject(this.#failure);
    assert(!this.#closing, "saveSnapshot() on a closed WAL");
    assert(snapshot.index === 0 || snapshot.confState !== undefined, "a snapshot record needs its conf state");
    // With this name, etcd reads no earlier segment. The segment gets its name only once the record is durable.
    if (this.#end.lastDiscardedAfter(snapshot) !== undefined) this.#cut(this.#open, snapshot.index);
    this.#open.mayBlock = false;
    this.#crc = this.#open.buffer.data(RecordType.snapshot, Snapshot.encode(snapshot), this.#crc);
    this.#end.addSnapshot(snapshot);
    return this.#afterEncoding(true);
  }

  sync(): Promise<void> {
    if (this.#failure) return Promise.reject(this.#failure);
    if (!this.#running && this.#syncedTo === this.#offset && this.#open.buffer.length === 0) return RESOLVED;
    this.#open.mustSync = true;
    this.#open.mayBlock = false;
    this.#start();
    return this.#open.done;
  }

  /** Seals the open batch if its segment is full, and starts the loop if needed. */
  #afterEncoding(mustSync: boolean): Promise<void> {
    const batch = this.#open;
    if (mustSync) batch.mustSync = true;
    const { length } = batch.buffer;
    if (this.#takenBytes + length >= this.#segmentBytes) this.#cut(batch, this.#end.lastIndex + 1);
    else if (!mustSync && length < UNSYNCED_BYTES_MAX) return RESOLVED;
    this.#start();
    return mustSync ? batch.done : RESOLVED;
  }

  /** Begins the next segment. */
  #cut(batch: Batch, firstIndex: number): void {
    batch.isLast = true;
    this.#sealed.push(batch);
    this.#sequence++;
    this.#end.addSegment(firstIndex);
    const next = newBatch(this.#takeBuffer(), segmentName(this.#sequence, firstIndex));
    next.buffer.crc(this.#crc);
    this.#crc = next.buffer.data(RecordType.metadata, this.#metadata, this.#crc);
    const { term, vote, commit } = this.#state;
    if (term !== 0 || vote !== 0n || commit !== 0) this.#crc = next.buffer.hardState(this.#state, this.#crc);
    next.mustSync = true;
    this.#open = next;
    this.#takenBytes = 0;
  }

  #takeBuffer(): RecordBuffer {
    const buffer = this.#spare ?? new RecordBuffer();
    this.#spare = undefined;
    return buffer;
  }

  #recycleBuffer(buffer: RecordBuffer): void {
    buffer.clear();
    this.#spare = buffer;
  }

  // ---- writing

  #start(): void {
    this.#running ??= this.#run();
  }

  async #run(): Promise<void> {
    // Everything saved in the microtasks of this turn shares the first batch.
    await RESOLVED;
    // Let the messages of this turn be sent before blocking the thread.
    let mayBlock = this.#mayBlockFor(this.#open);
    if (mayBlock) await new Promise<void>((resolve) => process.nextTick(resolve));
    try {
      for (let batch = this.#takeBatch(); batch; batch = this.#takeBatch()) {
        this.#current = batch;
        if (mayBlock && this.#mayBlockFor(batch)) this.#writeBlocking(batch);
        else await this.#write(batch);
        // A save during a write shows that the thread has other work, so later batches do not block it.
        mayBlock = false;
        if (this.#needsZeros(batch.buffer.length)) await this.#writeZerosAhead();
        this.#current = undefined;
        this.#recycleBuffer(batch.buffer);
        batch.resolve();
      }
    } catch (error) {
      this.#fail(error);
      await this.#dropUnsynced();
    } finally {
      this.#running = undefined;
    }
    if (!this.#failure && !this.#closing) this.#prepareNext();
  }

  #mayBlockFor({ mayBlock, mustSync, newSegment, isLast, buffer }: Batch): boolean {
    return (
      mayBlock &&
      mustSync &&
      !newSegment &&
      !isLast &&
      buffer.length <= WRITE_NOW_BYTES_MAX &&
      this.#options.clock.monotonicMs() >= this.#mayBlockFromMs
    );
  }

  #takeBatch(): Batch | undefined {
    const sealed = this.#sealed.shift();
    if (sealed) return sealed;
    const batch = this.#open;
    if (!batch.mustSync && batch.buffer.length < UNSYNCED_BYTES_MAX) return undefined;
    this.#takenBytes += batch.buffer.length;
    this.#open = newBatch(this.#takeBuffer(), undefined);
    // Prepare the next segment now, because under constant load there is no idle time.
    if (this.#takenBytes >= this.#segmentBytes / 2) this.#prepareNext();
    return batch;
  }

  async #write(batch: Batch): Promise<void> {
    const { newSegment, buffer } = batch;
    if (newSegment) {
      this.#file = await (this.#next ?? this.#createTemporary());
      this.#next = undefined;
      this.#path = this.#file.path;
      this.#offset = 0;
      this.#syncedTo = 0;
      this.#zeroedTo = 0;
    }
    const file = this.#file;
    assert(file, "no WAL segment is open");
    if (buffer.length > 0) await this.#writeInBackground(file, buffer);
    // A closed segment ends with its last record.
    const endsEarly = batch.isLast && this.#offset < this.#segmentBytes;
    if (endsEarly) await file.truncate(this.#offset);
    if (endsEarly || ((batch.isLast || batch.mustSync) && this.#syncedTo < this.#offset)) {
      await this.#timedSync(() => file.datasync());
      this.#hasUnsyncedZeros = false;
      this.#syncedTo = this.#offset;
    }
    if (newSegment) await this.#install(file, newSegment);
    if (batch.isLast) {
      this.#file = undefined;
      await file.close();
    }
  }

  /** Writes in another thread. Syncs in the same call, unless earlier writes need a sync of the whole file anyway. */
  async #writeInBackground(file: OpenFile, buffer: RecordBuffer): Promise<void> {
    const offset = this.#offset;
    if (this.#syncedTo === offset && !this.#hasUnsyncedZeros && !this.#options.unsafeNoFsync) {
      await this.#timedSync(() => buffer.writeWith((pieces, at) => file.writeDurably(pieces, at), offset));
      this.#syncedTo += buffer.length;
    } else {
      await buffer.writeWith((pieces, at) => file.writePieces(pieces, at), offset);
    }
    this.#written(buffer.length);
  }

  #written(length: number): void {
    this.#offset += length;
    if (length > 0) this.#options.observer?.wrote?.(length);
  }

  /** Writes and syncs a batch on this thread. The batch must neither start nor end a segment. */
  #writeBlocking({ buffer }: Batch): void {
    const file = this.#file;
    assert(file, "no WAL segment is open");
    buffer.writeNowWith((pieces, at) => file.writeNow(pieces, at), this.#offset);
    this.#written(buffer.length);
    const { clock, unsafeNoFsync } = this.#options;
    if (!unsafeNoFsync) {
      const start = clock.monotonicMs();
      failpoint("walBeforeSync");
      try {
        file.datasyncNow();
      } finally {
        const now = clock.monotonicMs();
        this.#observeSync(now - start);
        if (now - start > BLOCKING_SYNC_MS_MAX) this.#mayBlockFromMs = now + BLOCKING_PAUSE_MS;
      }
      failpoint("walAfterSync");
    }
    this.#hasUnsyncedZeros = false;
    this.#syncedTo = this.#offset;
  }

  #needsZeros(batchBytes: number): boolean {
    const isUseful = !this.#options.unsafeNoFsync && batchBytes <= ZEROS_BATCH_BYTES_MAX;
    return isUseful && this.#zeroedTo - this.#offset < ZEROS_LEFT_BYTES;
  }

  /**
   * Writes zeros after all records, where they do no harm. They need no sync of their own, because the next batch then
   * syncs the whole file. A failure here is ignored: writing the records will report it.
   */
  async #writeZerosAhead(): Promise<void> {
    const file = this.#file;
    const from = Math.max(this.#zeroedTo, this.#offset);
    const count = Math.min(ZEROS_AHEAD_BYTES, this.#segmentBytes - from);
    if (!file || count <= 0) return;
    zeros ??= new Uint8Array(ZEROS_AHEAD_BYTES);
    this.#hasUnsyncedZeros = true;
    try {
      this.#zeroedTo = from + (await file.writePieces([zeros.subarray(0, count)], from));
    } catch {
      // Do not retry before the next segment.
      this.#zeroedTo = Number.POSITIVE_INFINITY;
    }
  }

  /** Renames the new segment to its final name, once its header is durable. */
  async #install(file: OpenFile, segment: SegmentName): Promise<void> {
    const target = path.join(this.dir, segment.name);
    await this.#files.rename(file.path, target);
    this.#path = target;
    await this.#timedSync(() => this.#files.syncDirectory(this.dir));
    this.#segments.push(segment);
    this.#options.logger.info("created a new WAL segment", { path: target });
  }

  /** Prepares the file of the next segment in advance: when idle, or when the current one is half full. */
  #prepareNext(): void {
    if (this.#next || this.#closing) return;
    this.#next = this.#createTemporary();
    // If this fails, it fails again when the segment is needed, and is reported then.
    this.#next.catch(() => {
      this.#next = undefined;
    });
  }

  async #createTemporary(): Promise<OpenFile> {
    const file = await this.#files.open(path.join(this.dir, `${this.#nextNumber++ % 2}.tmp`), "create", 0o600);
    await file.truncate(this.#segmentBytes);
    return file;
  }

  async #timedSync(sync: () => Promise<void>): Promise<void> {
    if (this.#options.unsafeNoFsync) return;
    const { clock } = this.#options;
    const start = clock.monotonicMs();
    failpoint("walBeforeSync");
    this.#options.observer?.syncing?.();
    try {
      await sync();
    } finally {
      this.#observeSync(clock.monotonicMs() - start);
    }
    failpoint("walAfterSync");
  }

  #observeSync(tookMs: number): void {
    const { logger, observer } = this.#options;
    observer?.synced?.(tookMs);
    if (tookMs > SLOW_SYNC_MS) {
      logger.warn("slow fdatasync", { took: goDuration(tookMs), "expected-duration": goDuration(SLOW_SYNC_MS) });
    }
  }

  /**
   * Fails the log permanently. After a failed write or fsync, the content of the disk is unknown, and another fsync
   * might succeed without writing the data. So nothing is retried: all waiting and future callers get the error.
   */
  #fail(cause: unknown): void {
    const reason = cause instanceof Error ? cause.message : String(cause);
    const failure = new WalWriteError(`wal: cannot write ${this.#path}: ${reason}`, { cause });
    this.#failure = failure;
    this.#current?.reject(failure);
    for (const batch of this.#sealed) batch.reject(failure);
    this.#open.reject(failure);
  }

  /**
   * Truncates the file to its synced part. After a failed sync, the page cache still has data that the disk may lack
   * and that no later sync writes. A restarted member would rely on entries that disappear at the next power failure.
   * None of these entries has been acknowledged.
   */
  async #dropUnsynced(): Promise<void> {
    if (this.#options.unsafeNoFsync) return;
    try {
      await this.#file?.truncate(this.#syncedTo);
    } catch (error) {
      this.#options.logger.warn("failed to truncate WAL to its synced part", { path: this.#path, error });
    }
  }

  // ---- segments

  releaseTo(index: number): void {
    const firstAtOrAfter = this.#segments.findIndex((segment) => segment.firstIndex >= index);
    const keepFrom = (firstAtOrAfter < 0 ? this.#segments.length : firstAtOrAfter) - 1;
    if (keepFrom > 0) this.#segments.splice(0, keepFrom);
  }

  neededSegments(): string[] {
    return this.#segments.map((segment) => segment.name);
  }

  async purge(keepFiles: number): Promise<string[]> {
    const oldestNeeded = (this.#segments[0] as SegmentName).sequence;
    const names = (await this.#files.list(this.dir)).filter((name) => parseSegmentName(name) !== undefined);
    const purged: string[] = [];
    while (keepFiles > 0 && names.length > keepFiles) {
      const name = names[0] as string;
      if ((parseSegmentName(name) as SegmentName).sequence >= oldestNeeded) break;
      names.shift();
      await this.#files.remove(path.join(this.dir, name));
      this.#options.logger.info("purged", { path: path.join(this.dir, name) });
      purged.push(name);
    }
    return purged;
  }

  // ---- close

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    let failure: unknown = this.#failure;
    if (!failure) {
      this.#open.mustSync = true;
      this.#start();
      await this.#open.done.catch((error: unknown) => {
        failure = error;
      });
    }
    await this.#running;
    const next = await this.#next?.catch(() => undefined);
    this.#next = undefined;
    await next?.close();
    for (const name of ["0.tmp", "1.tmp"]) {
      await this.#files.remove(path.join(this.dir, name)).catch((error: unknown) => {
        if (!hasCode(error, "ENOENT")) failure ??= error;
      });
    }
    const file = this.#file;
    this.#file = undefined;
    await file?.close();
    if (failure) throw failure;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}
