/**
 * Reads rows of the `key` bucket from the places at which a cursor has passed them, which saves a search of the tree
 * for each. A row is returned only if its revision is still in front of it, so a file that has changed gives no other row.
 */
import type { KeyValue } from "@etcd-ts/client/wire";
import { EMPTY_BYTES } from "../../lib/bytes.ts";
import { isMalformed } from "../../pb/malformed.ts";
import { VarintCursor } from "../../pb/varint.ts";
import { GatheredRanges } from "../pages/gathered-ranges.ts";
import type { PageFile } from "../pages/page-file.ts";
import type { RowCursor } from "../pages/rows.ts";
import { readKeyValue, readKeyValueAt, TAG_KEY, TAG_LEASE, TAG_VALUE } from "../schema/key-value.ts";
import { REVISION_BYTES, writeRevisionKey } from "../schema/revision.ts";
import { BoltCursor } from "./walk.ts";

/** A caller that has read this many rows of a list in a row gets the next ones read together. */
const RUN_ROWS_MIN = 64;
/** A longer row is worth a read of its own. */
const GATHERED_ROW_BYTES_MAX = 2048;
/** Up to this size, reading a whole row costs less than reading its two ends. */
const SHORT_ROW_BYTES = 8 * 1024;
/** Holds the fields before the value, unless the key is unusually long. */
const HEAD_BYTES = 1024;
const LEASE_BYTES_MAX = 11;

/** A put in the `key` bucket. */
export interface RowPlace {
  readonly revision: number;
  readonly sub: number;
  /** Where the encoded KeyValue is in the file. */
  readonly position: number;
  readonly length: number;
}

export interface SizedKeyValue extends KeyValue {
  readonly valueBytes: number;
}

/** Returns the `position` of a cursor's current row, if it can be read from there later. */
export const positionOfRow = (rows: RowCursor): number | undefined =>
  rows instanceof BoltCursor ? rows.valuePosition : undefined;

/** Rows in the order in which a caller is likely to read them. */
export interface PlaceList {
  readonly length: number;
  /** Returns undefined for a row without a known place. */
  placeAt(index: number): RowPlace | undefined;
}

export class PlacedRows {
  readonly #file: PageFile;
  readonly #rowKey = Buffer.alloc(REVISION_BYTES);
  #gathered: GatheredRanges | undefined;
  /** The list that was read last, the index that would continue its run, and the length of that run. */
  #list: PlaceList | undefined;
  #nextIndex = 0;
  #runRows = 0;
  /** Index in that list of the first gathered row. */
  #firstIndex = 0;

  constructor(file: PageFile) {
    this.#file = file;
  }

  /** Returns undefined if the row has no place, or is not at it. */
  read(list: PlaceList, index: number): KeyValue | undefined {
    const place = list.placeAt(index);
    const gathered = this.#gather(list, index);
    if (!place) return undefined;
    const bytes = gathered ? copyOf(gathered) : this.#start(place, place.length);
    return this.#isRow(place, bytes, place.length) ? readKeyValueAt(bytes, REVISION_BYTES) : undefined;
  }

  /** Like {@link read}, but leaves out the value, and does not read a long one. */
  readWithoutValue(list: PlaceList, index: number): SizedKeyValue | undefined {
    const place = list.placeAt(index);
    const gathered = this.#gather(list, index);
    if (!place) return undefined;
    const ends = place.length > SHORT_ROW_BYTES ? this.#readEnds(place) : undefined;
    if (ends) return withoutValue(ends.stored, ends.valueBytes);
    const bytes = gathered ?? this.#start(place, place.length);
    if (!this.#isRow(place, bytes, place.length)) return undefined;
    const stored = readKeyValueAt(bytes, REVISION_BYTES);
    return withoutValue(stored, stored.value.length);
  }

  /** Returns the row after its revision, if it was read with others. The bytes are valid until the next call. */
  #gather(list: PlaceList, index: number): Uint8Array | undefined {
    if (list !== this.#list && this.#gathered) this.#gathered.count = 0;
    this.#runRows = list === this.#list && index === this.#nextIndex ? this.#runRows + 1 : 0;
    this.#list = list;
    this.#nextIndex = index + 1;

    const isGathered = index >= this.#firstIndex && index < this.#firstIndex + (this.#gathered?.count ?? 0);
    if (!isGathered && this.#runRows < RUN_ROWS_MIN) return undefined;
    this.#gathered ??= new GatheredRanges(this.#file);
    if (!isGathered) this.#gatherFrom(this.#gathered, list, index);
    const bytes = this.#gathered.count > 0 ? this.#gathered.bytesOf(index - this.#firstIndex) : undefined;
    return bytes?.length === 0 ? undefined : bytes;
  }

  /** Reads at most a few times what the caller has read so far, because it may stop at any row. */
  #gatherFrom(gathered: GatheredRanges, list: PlaceList, first: number): void {
    gathered.count = 0;
    this.#firstIndex = first;
    const end = Math.min(list.length, first + 4 * this.#runRows);
    for (let index = first, hasRoom = true; index < end && hasRoom; index++) {
      const place = list.placeAt(index);
      hasRoom =
        place && place.length <= GATHERED_ROW_BYTES_MAX
          ? gathered.add(place.position - REVISION_BYTES, REVISION_BYTES + place.length)
          : gathered.add(0, 0);
    }
    gathered.read();
    // After a failure, the rows of a further run are read one by one.
    if (gathered.count === 0) this.#runRows = 0;
  }

  /** Returns undefined unless the fields are in the order in which etcd writes them. */
  #readEnds(place: RowPlace): { readonly stored: KeyValue; readonly valueBytes: number } | undefined {
    const start = this.#start(place, HEAD_BYTES);
    const head = start.subarray(REVISION_BYTES);
    if (!this.#isRow(place, start, HEAD_BYTES) || head[0] !== TAG_KEY) return undefined;
    try {
      const cursor = new VarintCursor(head, 1);
      cursor.skip(cursor.next());
      let fieldsEnd = cursor.at;
      for (let tag = cursor.next(); tag !== TAG_VALUE; tag = cursor.next()) {
        if ((tag & 7) !== 0) return undefined;
        cursor.next();
        fieldsEnd = cursor.at;
      }

      const valueBytes = cursor.next();
      const tailAt = cursor.at + valueBytes;
      const tailBytes = place.length - tailAt;
      if (tailBytes < 0 || tailBytes > LEASE_BYTES_MAX) return undefined;
      const tail = tailBytes === 0 ? EMPTY_BYTES : this.#file.copy(place.position + tailAt, tailBytes);
      if (tail.length < tailBytes || (tailBytes > 0 && tail[0] !== TAG_LEASE)) return undefined;
      return { stored: readKeyValue(Buffer.concat([head.subarray(0, fieldsEnd), tail])), valueBytes };
    } catch (error) {
      if (isMalformed(error)) return undefined;
      throw error;
    }
  }

  /** Reads the revision of a row, and the first `length` bytes after it. */
  #start({ position }: RowPlace, length: number): Buffer {
    return this.#file.copy(position - REVISION_BYTES, REVISION_BYTES + length);
  }

  /** Returns whether the bytes are the revision of a row, and `length` more. */
  #isRow({ revision, sub }: RowPlace, bytes: Uint8Array, length: number): boolean {
    const rowKey = this.#rowKey;
    writeRevisionKey(rowKey, revision, sub);
    for (let i = 0; i < REVISION_BYTES; i++) if (bytes[i] !== rowKey[i]) return false;
    return bytes.length === REVISION_BYTES + length;
  }
}

function copyOf(bytes: Uint8Array): Buffer {
  const copy = Buffer.allocUnsafe(bytes.length);
  copy.set(bytes);
  return copy;
}

/** Copies the key, which as a view would keep the value in memory. */
function withoutValue(stored: KeyValue, valueBytes: number): SizedKeyValue {
  const { key, createRevision, modRevision, version, lease } = stored;
  return { key: copyOf(key), createRevision, modRevision, version, value: EMPTY_BYTES, lease, valueBytes };
}
