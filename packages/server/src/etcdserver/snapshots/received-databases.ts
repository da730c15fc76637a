/**
 * Databases received with the leader's snapshots, converted to this member's backend format.
 *
 * A database is checked when it arrives, before raft handles the snapshot, so that a damaged or too large one is
 * rejected while this member still has its own state. Once the snapshot is in the log, the old state is lost, and a
 * member that cannot read the database never starts again. The check is a conversion whose result is not stored. The
 * real one follows after the old file is deleted, so the disk never holds three databases.
 */
import fs from "node:fs";
import path from "node:path";
import { freeBytesOf } from "@etcd-ts/formats/disk-space";
import type { Clock } from "../../lib/clock.ts";
import { humanBytes } from "../../lib/go-format.ts";
import { type Backend, importBolt, importBoltInWorker, type SnapStore, systemFiles } from "../../storage/index.ts";
import { tryImport, tryImportInWorker } from "../../storage/internal.ts";

/** Left free for the log. */
export const RESERVE_BYTES = 1024 * 1024;
/** After a database did not fit, the next one is not read for this long, unless space is freed. */
const SHORTAGE_PAUSE_MS = 60_000;
const SHORTAGE_POLL_MS = 500;

const noSpace = (size: string): Error =>
  new Error(`no space left on device for a database of ${size} and its conversion`);

export class ReceivedDatabases {
  readonly #snaps: SnapStore;
  readonly #clock: Clock;
  readonly #isInline: boolean;
  readonly #replacedFile: string | undefined;
  /** Index of the newest database that has passed the check. */
  #checkedIndex: number | undefined;
  #count = 0;
  /** The free space into which the last database did not fit. */
  #shortage = { freeBytes: 0, untilMs: Number.NEGATIVE_INFINITY };
  /** Queue for one check at a time, because any client that reaches the peer port can request them. */
  #last: Promise<unknown> = Promise.resolve();

  /** `isInline`: convert in this thread, for tests. `replacedFile` is deleted before a conversion. */
  constructor(snaps: SnapStore, clock: Clock, isInline: boolean, replacedFile?: string) {
    this.#replacedFile = replacedFile;
    this.#clock = clock;
    this.#snaps = snaps;
    this.#isInline = isInline;
  }

  /** Resolves with the size when the database is durable and checked. If it is damaged, rejects and keeps nothing. */
  async save(source: AsyncIterable<Uint8Array>, index: number): Promise<number> {
    // A leader sends its database again at once.
    const isPaused = (): boolean =>
      this.#clock.monotonicMs() < this.#shortage.untilMs &&
      this.#freeBytes() <= this.#shortage.freeBytes + RESERVE_BYTES;
    while (isPaused()) await new Promise<void>((wake) => this.#clock.after(SHORTAGE_POLL_MS, wake, { unref: true }));
    const freeBytes = this.#freeBytes();
    try {
      return await this.#snaps.saveDatabase(this.#whileSpaceLasts(source), index, (file) => this.#check(file, index));
    } catch (error) {
      if (/no space left/.test(String(error)))
        this.#shortage = { freeBytes, untilMs: this.#clock.monotonicMs() + SHORTAGE_PAUSE_MS };
      throw error;
    }
  }

  #freeBytes(): number {
    return freeBytesOf(this.#snaps.dir);
  }

  /** Returns the disk space that a conversion may take. */
  #roomBytes(): number {
    const replaced = this.#replacedFile && fs.statSync(this.#replacedFile, { throwIfNoEntry: false });
    return this.#freeBytes() + (replaced ? Math.min(replaced.size, replaced.blocks * 512) : 0) - RESERVE_BYTES;
  }

  /** Throws as soon as the conversion would no longer fit. A full disk would end the member at its next log entry. */
  async *#whileSpaceLasts(source: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
    let bytes = 0;
    for await (const piece of source) {
      bytes += piece.length;
      if (this.#freeBytes() < piece.length + RESERVE_BYTES || this.#roomBytes() < piece.length + bytes)
        throw noSpace(`more than ${humanBytes(bytes)}`);
      yield piece;
    }
  }

  #check(boltPath: string, index: number): Promise<void> {
    const checking = this.#last.then(async () => {
      const paths = { boltPath, backendPath: this.#nextPath() };
      const neededBytes = await (this.#isInline ? tryImport : tryImportInWorker)(paths);
      if (this.#roomBytes() < neededBytes) throw noSpace(humanBytes(fs.statSync(boltPath).size));
      this.#checkedIndex = index;
    });
    this.#last = checking.catch(() => {});
    return checking;
  }

  /** Replaces the backend's content with the database of the snapshot at `index`. After a crash, call it again. */
  async install(index: number, backend: Pick<Backend, "replaceWithNext">): Promise<void> {
    if (this.#checkedIndex !== index) await this.#check(await this.#snaps.findDatabase(index), index);
    await backend.replaceWithNext(() => this.convert(index));
  }

  /** Returns the converted database of the snapshot at `index`; the caller owns the file. */
  async convert(index: number): Promise<string> {
    const paths = { boltPath: await this.#snaps.findDatabase(index), backendPath: this.#nextPath() };
    await systemFiles.removeTree(paths.backendPath);
    await (this.#isInline ? importBolt : importBoltInWorker)(paths);
    return paths.backendPath;
  }

  /** Deletes the received databases of snapshots before `index`. */
  release(index: number): Promise<void> {
    return this.#snaps.releaseDatabases(index);
  }

  #nextPath(): string {
    return path.join(this.#snaps.dir, `tmp-incoming-${++this.#count}.lmdb`);
  }
}
