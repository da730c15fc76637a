/** Finds the entries of a log in its segments. A WAL has millions of them, so only the start of each run is in memory. */
import { EMPTY_BYTES } from "../../lib/bytes.ts";
import { countUpTo } from "../../lib/sort.ts";
import { Entry } from "../../pb/raftpb.ts";
import { Record } from "../../pb/walpb.ts";
import { readFully } from "../pages/page-file.ts";
import { padOf } from "../wal/reader.ts";
import { FRAME_HEADER_BYTES, RecordType } from "../wal/record-buffer.ts";

/** A run is read as a whole. Only one with a single entry may be larger. */
const RUN_BYTES_MAX = 16 * 1024;

/** The bytes of a segment that one record takes, or several. */
export interface Place {
  readonly descriptor: number;
  readonly from: number;
  readonly to: number;
}

/** Entries of one term with consecutive indexes. No damage and no other entry is between their records. */
interface Run extends Place {
  to: number;
  count: number;
  readonly term: number;
}

function encodedEntriesOf({ descriptor, from, to, count }: Run): Uint8Array[] {
  const bytes = Buffer.allocUnsafe(to - from);
  readFully(descriptor, bytes, 0, bytes.length, from);
  const entries: Uint8Array[] = [];
  for (let at = 0; entries.length < count;) {
    const end = at + FRAME_HEADER_BYTES + bytes.readUInt32LE(at);
    const { type, data = EMPTY_BYTES } = Record.decode(bytes.subarray(at + FRAME_HEADER_BYTES, end));
    if (type === RecordType.entry) entries.push(data);
    at = end + padOf(bytes.readUInt32LE(at + 4));
  }
  return entries;
}

/** The indexes ascend, and may have gaps. An entry's position is the number of those before it. */
export class EntryPlaces {
  count = 0;
  lastIndex = 0;
  readonly #runs: Run[] = [];
  /** Of the first entry of each run. */
  readonly #indexes: number[] = [];
  readonly #positions: number[] = [];
  /** The offset at which a record continues the last run. */
  #nextOffset: number | undefined;
  #cached: { readonly run: Run; readonly entries: readonly Uint8Array[] } | undefined;

  get firstIndex(): number | undefined {
    return this.#indexes[0];
  }

  get lastTerm(): number {
    return this.#runs.at(-1)?.term ?? 0;
  }

  /** Includes the other records within runs. */
  get bytes(): number {
    return this.#runs.reduce((sum, { from, to }) => sum + to - from, 0);
  }

  /** @param entry has a higher index than all so far */
  add({ index, term }: Entry, { descriptor, from, to }: Place): void {
    const run = this.#runs.at(-1);
    const isAdjacent = run?.descriptor === descriptor && from === this.#nextOffset && to - run.from <= RUN_BYTES_MAX;
    if (isAdjacent && run.term === term && index === this.lastIndex + 1) {
      run.to = to;
      run.count++;
    } else {
      this.#runs.push({ descriptor, from, to, term, count: 1 });
      this.#indexes.push(index);
      this.#positions.push(this.count);
    }
    this.count++;
    this.lastIndex = index;
    this.#nextOffset = to;
  }

  /** Notes an intact record that is no entry. */
  skip({ from, to }: Place): void {
    if (from === this.#nextOffset) this.#nextOffset = to;
  }

  dropAfter(index: number): void {
    if (index >= this.lastIndex) return;
    this.count = this.countUpTo(index);
    const runCount = countUpTo(this.#indexes, index);
    for (const list of [this.#runs, this.#indexes, this.#positions]) list.length = runCount;

    const last = this.#runs.at(-1);
    if (last) last.count = this.count - (this.#positions.at(-1) as number);
    this.lastIndex = last ? this.indexAt(this.count - 1) : 0;
    this.#nextOffset = undefined;
  }

  countUpTo(index: number): number {
    const i = countUpTo(this.#indexes, index) - 1;
    const run = this.#runs[i];
    return run ? (this.#positions[i] as number) + Math.min(run.count, index - (this.#indexes[i] as number) + 1) : 0;
  }

  termOf(index: number): number | undefined {
    const i = countUpTo(this.#indexes, index) - 1;
    const run = this.#runs[i];
    return run && index < (this.#indexes[i] as number) + run.count ? run.term : undefined;
  }

  /** @param position below `count` */
  indexAt(position: number): number {
    const i = countUpTo(this.#positions, position) - 1;
    return (this.#indexes[i] as number) + position - (this.#positions[i] as number);
  }

  /** @param position below `count` */
  entryAt(position: number): Entry {
    const i = countUpTo(this.#positions, position) - 1;
    const run = this.#runs[i] as Run;
    if (this.#cached?.run !== run) this.#cached = { run, entries: encodedEntriesOf(run) };
    return Entry.decode(this.#cached.entries[position - (this.#positions[i] as number)] as Uint8Array);
  }
}
