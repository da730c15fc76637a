// The content of a frame: a compressed sequence of records, each a byte for its kind, a length, and its bytes.
import { promisify } from "node:util";
import { constants, gzip, gzipSync } from "node:zlib";
import { ByteStream, type Pieces } from "@etcd-ts/cli";
import { RECORD_BYTES_MAX } from "./limits.ts";

const REVISION = 1;
const PUT = 2;
const DELETION = 3;
const LEASES = 4;
const RECORD_START_BYTES = 5;
const REVISION_BYTES = 16;
const CHUNK_BYTES = 256 * 1024;
/** Only a very large revision takes a frame beyond this. Its records are then compressed as they are added. */
const UNPACKED_BYTES_MAX = 12 * 2 ** 20;
const GZIP_OPTIONS = { level: constants.Z_BEST_SPEED };

/** Changes of one revision. A large revision is read in several parts. */
export interface Change {
  readonly kind: "change";
  readonly revision: number;
  /** When the writer received it. */
  readonly timeMs: number;
  /** How many changes of the revision came in earlier parts. */
  readonly skipped: number;
  /** `stored` is an encoded KeyValue as etcd stores it: for a deletion, only the key. */
  readonly events: { readonly isDeletion: boolean; readonly stored: Uint8Array }[];
}

/** What the writer has learned about leases by the end of a frame. IDs are in decimal. */
export interface LeaseRecord {
  readonly kind: "leases";
  readonly timeMs: number;
  /** Time to live in seconds by ID. */
  readonly granted: Readonly<Record<string, number>>;
  readonly ended: readonly string[];
  /** All leases that exist; written when a writer starts, because it cannot tell which have ended. */
  readonly all?: readonly string[] | undefined;
}

export type Recorded = Change | LeaseRecord;

/** Collects records. They are copied, so that a million small ones take no more memory than their bytes. */
export class ContentWriter {
  /** Gzip members with the records before those of `#full`. */
  readonly #packed: Buffer[] = [];
  readonly #full: Buffer[] = [];
  #chunk = Buffer.alloc(0);
  #used = 0;
  bytes = 0;

  #add(kind: number, bytes: Uint8Array): void {
    const size = RECORD_START_BYTES + bytes.length;
    if (this.#used + size > this.#chunk.length) {
      if (this.#used > 0) this.#full.push(this.#chunk.subarray(0, this.#used));
      if (this.bytes > UNPACKED_BYTES_MAX) this.#packFull();
      this.#chunk = Buffer.allocUnsafe(Math.max(size, CHUNK_BYTES));
      this.#used = 0;
    }
    this.#chunk[this.#used] = kind;
    this.#chunk.writeUInt32BE(bytes.length, this.#used + 1);
    this.#chunk.set(bytes, this.#used + RECORD_START_BYTES);
    this.#used += size;
    this.bytes += size;
  }

  #packFull(): void {
    // The copy releases the unused rest of zlib's buffer.
    for (const chunk of this.#full.splice(0)) this.#packed.push(Buffer.from(gzipSync(chunk, GZIP_OPTIONS)));
  }

  /** Begins a revision; its changes follow. */
  addRevision(revision: number, timeMs: number): void {
    const numbers = Buffer.allocUnsafe(REVISION_BYTES);
    numbers.writeBigUInt64BE(BigInt(revision));
    numbers.writeBigUInt64BE(BigInt(timeMs), 8);
    this.#add(REVISION, numbers);
  }

  addChange({ isDeletion, stored }: Change["events"][number]): void {
    this.#add(isDeletion ? DELETION : PUT, stored);
  }

  addLeases({ kind: _, ...leases }: LeaseRecord): void {
    this.#add(LEASES, Buffer.from(JSON.stringify(leases)));
  }

  /** Returns the records in gzip. */
  async pack(): Promise<Buffer> {
    const rest = Buffer.concat([...this.#full, this.#chunk.subarray(0, this.#used)]);
    return Buffer.concat([...this.#packed, await promisify(gzip)(rest, GZIP_OPTIONS)]);
  }
}

/** Yields the records of unpacked content, as many at a time as the stream delivers. @throws RangeError */
export async function* decodeContent(pieces: Pieces): AsyncGenerator<Recorded[]> {
  await using reader = new ByteStream(pieces);
  let change: Change | undefined;
  for (let needed = RECORD_START_BYTES; await reader.fill(needed);) {
    const content = reader.buffered;
    const numberAt = (at: number): number => content.readUInt32BE(at) * 2 ** 32 + content.readUInt32BE(at + 4);
    const recorded: Recorded[] = [];
    // The next record may continue the revision of the last piece.
    let isListed = false;
    let at = 0;
    for (needed = RECORD_START_BYTES; at + needed <= content.length; needed = RECORD_START_BYTES) {
      const [kind = 0, bytes, start] = [content[at], content.readUInt32BE(at + 1), at + RECORD_START_BYTES];
      if (kind < REVISION || kind > LEASES) throw new RangeError(`unknown kind of record ${kind}`);
      if (bytes > RECORD_BYTES_MAX) throw new RangeError(`a record has ${bytes} bytes, more than ${RECORD_BYTES_MAX}`);
      needed += bytes;
      if (at + needed > content.length) break;
      at += needed;
      if (kind === LEASES) {
        recorded.push({ ...JSON.parse(content.toString("utf8", start, at)), kind: "leases" });
      } else if (kind === REVISION) {
        change = { kind: "change", revision: numberAt(start), timeMs: numberAt(start + 8), skipped: 0, events: [] };
        isListed = false;
      } else if (change) {
        if (!isListed) {
          change = { ...change, skipped: change.skipped + change.events.length, events: [] };
          recorded.push(change);
          isListed = true;
        }
        change.events.push({ isDeletion: kind === DELETION, stored: content.subarray(start, at) });
      } else throw new RangeError("a change has no revision");
    }
    reader.take(at);
    yield recorded;
  }
  if (reader.buffered.length > 0) throw new RangeError("its last record is cut off");
}
