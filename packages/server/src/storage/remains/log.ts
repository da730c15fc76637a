/**
 * Reads what is left of a log: every entry that can be decoded, also after damage. The entries stay on the disk.
 */
import fs from "node:fs";
import path from "node:path";
import { countUpTo } from "../../lib/sort.ts";
import { Metadata } from "../../pb/etcdserverpb.ts";
import { Entry, HardState } from "../../pb/raftpb.ts";
import { type Record, Snapshot } from "../../pb/walpb.ts";
import type { Job } from "../convert/job.ts";
import { hasCode, systemFiles } from "../file-system.ts";
import { fitsItsType } from "../wal/record-fields.ts";
import { parseSegmentName, type SegmentName } from "../wal/names.ts";
import { RecordReader } from "../wal/reader.ts";
import { RecordType } from "../wal/record-buffer.ts";
import { FULL_LAST_SEGMENT, SEGMENT_BYTES, WalError } from "../wal/types.ts";
import { EntryPlaces, type Place } from "./entry-places.ts";
import type { SegmentFacts } from "./log-parts.ts";

const PROBLEMS_MAX = 5;
/** A frame is larger than this, so that damaged bytes bound the number of entries that they had. */
const FRAME_BYTES_MIN = 16;

/** Returns the segments of a log in order, or the copies of segments whose names have an ending. */
export function segmentsIn(dir: string, ending = ""): string[] {
  try {
    const isSegment = (name: string) =>
      name.endsWith(ending) && parseSegmentName(name.slice(0, name.length - ending.length));
    return fs
      .readdirSync(dir)
      .filter(isSegment)
      .sort()
      .map((name) => path.join(dir, name));
  } catch (error) {
    if (hasCode(error, "ENOENT")) return [];
    throw error;
  }
}

export interface CutSegment {
  readonly file: string;
  /** False if the entries may be those of a last, torn write, which etcd marks as committed before it syncs them. */
  readonly wasSynced: boolean;
}

/**
 * Returns the `.wal.broken` files with committed entries that the log lacks. A start that takes damage for a torn end
 * makes such a copy of the segment, and cuts the log.
 * @param known the log, if it has been read
 */
export async function findCutSegments(dir: string, job: Job, known?: LogRemains): Promise<CutSegment[]> {
  const copies = segmentsIn(dir, ".broken");
  if (copies.length === 0) return [];
  using read = known ? undefined : await LogRemains.read(segmentsIn(dir), job);
  const log = known ?? (read as LogRemains);
  const cut: CutSegment[] = [];
  for (const file of copies) {
    using copy = await LogRemains.read([file], job);
    const isOfOtherMember = copy.memberId !== undefined && copy.memberId !== (log.memberId ?? copy.memberId);
    if (isOfOtherMember) continue;
    const isCut = (index: number): boolean =>
      index <= copy.commit && index >= (log.firstIndex ?? 0) && copy.termOf(index) !== log.termOf(index);
    const first = copy.indexes().find(isCut);
    if (first !== undefined) cut.push({ file, wasSynced: first <= copy.commitBeforeLastEntry });
  }
  return cut;
}

export class LogRemains implements Disposable {
  readonly problems: string[] = [];
  readonly files: SegmentFacts[] = [];
  /** The terms of the raft snapshots that the log records, by their index. */
  readonly snapshots = new Map<number, number>();
  memberId: bigint | undefined;
  /** The highest index that is known to have been committed. */
  commit = 0;
  /** One write has its entries first, so an earlier write has had this commit index. */
  commitBeforeLastEntry = 0;
  /** Whether damage after the last entry may have had further entries: `one`, or `any` number. */
  lostAtEnd: "none" | "one" | "any" = "none";
  /** Whether the log begins with an empty database, and not with a restored one. */
  isFromEmpty = false;
  /** Whether the log has the record with which a restore begins it. */
  isRestored = false;
  readonly #places = new EntryPlaces();
  readonly #descriptors: number[] = [];
  /** Indexes of the entries that directly follow damage, which has taken the start of their CRC with it. */
  #unverified: number[] = [];
  #mayBeRestored = false;
  /** etcd begins the next segment with the write that fills one. */
  #isSegmentFull = false;
  #damagedBytes = 0;
  #bytes: number | undefined;

  static async read(files: readonly string[], job: Job): Promise<LogRemains> {
    const log = new LogRemains();
    try {
      const totalBytes = files.reduce((sum, file) => sum + fs.statSync(file).size, 0);
      let doneBytes = 0;
      for (const file of files) {
        doneBytes += await log.#readSegment(file, (offset) => {
          job.signal?.throwIfAborted();
          job.progress("reading the WAL", doneBytes + offset, totalBytes);
        });
      }
      if (log.#isSegmentFull) {
        log.problems.push(`${files.at(-1)}: ${FULL_LAST_SEGMENT}`);
        log.lostAtEnd = "any";
      }
      log.isFromEmpty = log.firstIndex === 1 && !log.isRestored && !log.#mayBeRestored;
      return log;
    } catch (error) {
      log[Symbol.dispose]();
      throw error;
    }
  }

  /** The number of entries. */
  get count(): number {
    return this.#places.count;
  }

  get firstIndex(): number | undefined {
    return this.#places.firstIndex;
  }

  get lastIndex(): number {
    return this.#places.lastIndex;
  }

  /** Returns the number of entries up to an index, which is the position of the next one. */
  countUpTo(index: number): number {
    return this.#places.countUpTo(index);
  }

  /** Returns undefined if the position is beyond the entries. */
  indexAt(at: number): number | undefined {
    return at >= 0 && at < this.count ? this.#places.indexAt(at) : undefined;
  }

  /** Yields them in ascending order. */
  *indexes(): Generator<number> {
    for (let at = 0; at < this.count; at++) yield this.#places.indexAt(at);
  }

  /** Returns whether the log has each entry after `after` and up to `last`, with a verified CRC. */
  isUnbroken(after: number, last: number): boolean {
    if (last <= after) return true;
    if (countUpTo(this.#unverified, last) > countUpTo(this.#unverified, after)) return false;
    return this.countUpTo(last) - this.countUpTo(after) === last - after;
  }

  /** Size of the entries, for progress. */
  get bytes(): number {
    this.#bytes ??= this.#places.bytes;
    return this.#bytes;
  }

  /** Estimates the size of the entries before a position, for progress. */
  bytesUpTo(at: number): number {
    return Math.round((this.bytes * at) / this.count);
  }

  termOf(index: number): number | undefined {
    return this.#places.termOf(index);
  }

  /** Reads the entry at a position. */
  entryAt(at: number): Entry {
    return this.#places.entryAt(at);
  }

  /** Returns the size of the segment. */
  async #readSegment(name: string, onProgress: (offset: number) => void): Promise<number> {
    this.#descriptors.push(fs.openSync(name, "r"));
    const file = await systemFiles.open(name, "read");
    try {
      const size = await file.size();
      const reader = new RecordReader([{ file, size }], { reusesMemory: true });
      const named = parseSegmentName(path.basename(name, ".broken")) as SegmentName;
      const facts: SegmentFacts = { ...named, file: name, sizeBytes: size, lastIndex: 0, commit: 0 };
      this.files.push(facts);
      const lose = (from: number, to: number, count: "one" | "any"): void => {
        if (this.problems.length <= PROBLEMS_MAX && this.#damagedBytes === 0) {
          this.problems.push(`${name}: the record at byte ${from} is damaged`);
        }
        if (this.problems.length === PROBLEMS_MAX + 1)
          this.problems[PROBLEMS_MAX] = `${name}: more records are damaged`;
        this.#damagedBytes += Math.max(1, to - from);
        this.lostAtEnd = this.lostAtEnd === "none" ? count : "any";
        // A restore marks the log with a snapshot record, before the first entry of an elected leader.
        if (this.#places.lastTerm < 2) this.#mayBeRestored = true;
      };
      for (let verifiedBytes = 0; ;) {
        const { offset: at, crc } = reader;
        onProgress(at);
        let record: Record | undefined;
        try {
          const next = reader.next();
          record = next instanceof Promise ? await next : next;
        } catch (error) {
          if (!(error instanceof WalError)) throw error;
        }
        if (record) {
          if (!this.#add(record, at, reader.offset, true)) lose(at, reader.offset, "one");
          else if (record.type === RecordType.metadata && at === verifiedBytes) {
            const { nodeId: memberId, clusterId } = Metadata.decode(record.data ?? new Uint8Array(0));
            facts.start ??= { memberId, clusterId, crc };
          }
          verifiedBytes = reader.offset;
          continue;
        }
        this.#isSegmentFull = at >= SEGMENT_BYTES;
        const found = await reader.skipDamage();
        if (found === "empty") {
          if (at === 0) lose(0, size, "any");
          else if (at === verifiedBytes) facts.end = { offset: at, crc };
          return size;
        }
        if (found === "garbage") {
          lose(at, size, "any");
          return size;
        }
        if (found.offset > at) lose(at, found.offset, "any");
        const isEntry = found.record.type !== RecordType.state || !fitsItsType(found.record);
        const isUsed =
          found.offset > at && !found.isTorn && this.#add(found.record, found.offset, reader.offset, false);
        if (!isUsed && isEntry) lose(found.offset, reader.offset, "one");
      }
    } finally {
      await file.close();
    }
  }

  /** Returns false for a record that is not valid. */
  #add(record: Record, from: number, to: number, isVerified: boolean): boolean {
    const data = record.data ?? new Uint8Array(0);
    if (!fitsItsType(record) || (!isVerified && record.type !== RecordType.entry)) return false;
    const facts = this.files.at(-1) as SegmentFacts;
    const place = { descriptor: this.#descriptors.at(-1) as number, from, to };
    try {
      if (record.type === RecordType.entry) {
        const entry = Entry.decode(data);
        if (isVerified) facts.lastIndex = entry.index;
        return this.#addEntry(entry, place, isVerified);
      }
      if (record.type === RecordType.metadata) this.memberId = Metadata.decode(data).nodeId;
      else if (record.type === RecordType.state) {
        facts.commit = HardState.decode(data).commit;
        this.commit = Math.max(this.commit, facts.commit);
      } else if (record.type === RecordType.snapshot) {
        const { index, term } = Snapshot.decode(data);
        this.snapshots.set(index, term);
        if (index > 0 && term === 1) this.isRestored = true;
        // A snapshot from the leader replaces the entries that were not committed.
        const isReplaced = index > this.lastIndex || this.termOf(index) !== undefined;
        if (index > 0 && this.termOf(index) !== term) this.#dropAfter(Math.max(this.commit, isReplaced ? 0 : index));
        this.commit = Math.max(this.commit, index);
      }
      this.#places.skip(place);
      return true;
    } catch {
      return false;
    }
  }

  #addEntry(entry: Entry, place: Place, isVerified: boolean): boolean {
    const { index, term } = entry;
    const { lastIndex, lastTerm } = this.#places;
    if (index === 0 || (index <= this.commit && index <= lastIndex)) return false;
    if (!isVerified && (index <= lastIndex || index > lastIndex + 1 + this.#damagedBytes / FRAME_BYTES_MIN))
      return false;
    // Among the lost records, a new leader may have replaced entries that were not committed.
    const mayBeReplaced = this.#damagedBytes > 0 && term > lastTerm && isVerified;
    this.#dropAfter(mayBeReplaced ? Math.min(this.commit, index - 1) : index - 1);
    this.commitBeforeLastEntry = this.commit;
    this.#places.add(entry, place);
    if (isVerified) this.#damagedBytes = 0;
    else this.#unverified.push(index);
    this.lostAtEnd = "none";
    return true;
  }

  #dropAfter(index: number): void {
    if (index >= this.lastIndex) return;
    this.#places.dropAfter(index);
    this.#unverified = this.#unverified.filter((each) => each <= index);
  }

  [Symbol.dispose](): void {
    for (const descriptor of this.#descriptors.splice(0)) fs.closeSync(descriptor);
  }
}
