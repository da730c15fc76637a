/**
 * Databases received with the leader's snapshots, converted to this member's backend format.
 *
 * A database is converted when it arrives, before raft handles the snapshot, so that a damaged one is rejected while
 * this member still has its own state. Once the snapshot is in the log, the old state is lost, and a member that cannot
 * read the database never starts again.
 */
import path from "node:path";
import { freeBytesOf } from "@etcd-ts/formats/disk-space";
import type { Clock } from "../../lib/clock.ts";
import { humanBytes } from "../../lib/go-format.ts";
import { importBolt, importBoltInWorker, type SnapStore, systemFiles } from "../../storage/index.ts";

/** Left free for the log. */
export const RESERVE_BYTES = 1024 * 1024;
/** After a database did not fit, the next one is not read for this long, unless space is freed. */
const SHORTAGE_PAUSE_MS = 60_000;
const SHORTAGE_POLL_MS = 500;

export class ReceivedDatabases {
  readonly #snaps: SnapStore;
  readonly #clock: Clock;
  readonly #isInline: boolean;
  /** Newest converted database; kept until it is taken, replaced, or removed at the next start. */
  #converted: { readonly index: number; readonly file: string } | undefined;
  #count = 0;
  /** The free space into which the last database did not fit. */
  #shortage = { freeBytes: 0, untilMs: Number.NEGATIVE_INFINITY };
  /** Queue for one conversion at a time, because any client that reaches the peer port can request them. */
  #last: Promise<unknown> = Promise.resolve();

  /** `isInline`: convert in this thread, for tests. */
  constructor(snaps: SnapStore, clock: Clock, isInline: boolean) {
    this.#clock = clock;
    this.#snaps = snaps;
    this.#isInline = isInline;
  }

  /** Resolves with the size when the database is durable and converted. If it is damaged, rejects and keeps nothing. */
  async save(source: AsyncIterable<Uint8Array>, index: number): Promise<number> {
    // A leader sends its database again at once.
    const isPaused = (): boolean =>
      this.#clock.monotonicMs() < this.#shortage.untilMs &&
      this.#freeBytes() <= this.#shortage.freeBytes + RESERVE_BYTES;
    while (isPaused()) await new Promise<void>((wake) => this.#clock.after(SHORTAGE_POLL_MS, wake, { unref: true }));
    const freeBytes = this.#freeBytes();
    try {
      return await this.#saveAndConvert(this.#whileSpaceLasts(source), index);
    } catch (error) {
      if (/no space left/.test(String(error)))
        this.#shortage = { freeBytes, untilMs: this.#clock.monotonicMs() + SHORTAGE_PAUSE_MS };
      throw error;
    }
  }

  #freeBytes(): number {
    return freeBytesOf(this.#snaps.dir);
  }

  /** Throws as soon as the conversion would no longer fit. A full disk would end the member at its next log entry. */
  async *#whileSpaceLasts(source: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
    let bytes = 0;
    for await (const piece of source) {
      bytes += piece.length;
      if (this.#freeBytes() < piece.length + bytes + RESERVE_BYTES)
        throw new Error(`no space left on device for a database of more than ${humanBytes(bytes)} and its conversion`);
      yield piece;
    }
  }

  #saveAndConvert(source: AsyncIterable<Uint8Array>, index: number): Promise<number> {
    return this.#snaps.saveDatabase(source, index, (boltPath) => {
      const converting = this.#last.then(async () => {
        const file = await this.#convert(boltPath);
        const replaced = this.#converted;
        this.#converted = { index, file };
        if (replaced) await systemFiles.removeTree(replaced.file);
      });
      this.#last = converting.catch(() => {});
      return converting;
    });
  }

  /** Returns the converted database of the snapshot at `index`; the caller owns the file. */
  async take(index: number): Promise<string> {
    const converted = this.#converted;
    if (converted?.index !== index) return this.#convert(await this.#snaps.findDatabase(index));
    this.#converted = undefined;
    return converted.file;
  }

  /** Deletes the received databases of snapshots before `index`. */
  release(index: number): Promise<void> {
    return this.#snaps.releaseDatabases(index);
  }

  async #convert(boltPath: string): Promise<string> {
    const backendPath = path.join(this.#snaps.dir, `tmp-incoming-${++this.#count}.lmdb`);
    await systemFiles.removeTree(backendPath);
    await (this.#isInline ? importBolt : importBoltInWorker)({ boltPath, backendPath });
    return backendPath;
  }
}
