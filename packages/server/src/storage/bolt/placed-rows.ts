/**
 * Reads rows of the `key` bucket from the places at which a cursor has passed them, which saves a search of the tree
 * for each. A row is returned only if its revision is still in front of it, so a file that has changed gives no other row.
 */
import type { KeyValue } from "@etcd-ts/client/wire";
import { GatheredRanges } from "../pages/gathered-ranges.ts";
import type { PageFile } from "../pages/page-file.ts";
import type { RowCursor } from "../pages/rows.ts";
import { readKeyValueAt } from "../schema/key-value.ts";
import { REVISION_BYTES, writeRevisionKey } from "../schema/revision.ts";
import { BoltCursor } from "./walk.ts";

/** A caller that has read this many rows of a list in a row gets the next ones read together. */
const RUN_ROWS_MIN = 64;
/** How many rows are read ahead for each one that the caller has read, because it may stop at any row. */
const GROWTH = 16;
/** A longer row is worth a read of its own. */
const GATHERED_ROW_BYTES_MAX = 2048;

/** A put in the `key` bucket. */
export interface RowPlace {
  readonly revision: number;
  readonly sub: number;
  /** Where the encoded KeyValue is in the file. */
  readonly position: number;
  readonly length: number;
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
    const bytes = gathered
      ? copyOf(gathered)
      : this.#file.copy(place.position - REVISION_BYTES, REVISION_BYTES + place.length);
    return this.#isRow(place, bytes) ? readKeyValueAt(bytes, REVISION_BYTES) : undefined;
  }

  /** Returns the row after its revision, if it was read with others. The bytes are valid until the next call. */
  #gather(list: PlaceList, index: number): Uint8Array | undefined {
    if (list !== this.#list && this.#gathered) this.#gathered.count = 0;
    this.#runRows = list === this.#list && index === this.#nextIndex ? this.#runRows + 1 : 0;
    this.#list = list;
    this.#nextIndex = index + 1;

    const isGathered = index >= this.#firstIndex && index < this.#firstIndex + (this.#gathered?.count ?? 0);
    if (!isGathered && this.#runRows < RUN_ROWS_MIN) return undefined;
    this.#gathered ??= new GatheredRanges(this.#file, list.length);
    if (!isGathered) this.#gatherFrom(this.#gathered, list, index);
    const bytes = this.#gathered.count > 0 ? this.#gathered.bytesOf(index - this.#firstIndex) : undefined;
    return bytes?.length === 0 ? undefined : bytes;
  }

  #gatherFrom(gathered: GatheredRanges, list: PlaceList, first: number): void {
    gathered.count = 0;
    this.#firstIndex = first;
    const end = Math.min(list.length, first + GROWTH * this.#runRows);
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

  /** Returns whether the bytes are the revision of a row, and as many more as the row has. */
  #isRow({ revision, sub, length }: RowPlace, bytes: Uint8Array): boolean {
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
