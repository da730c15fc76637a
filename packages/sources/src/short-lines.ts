// Builds the lines of `export` for short keys and values in ASCII, byte by byte. For those, the calls that `exportLine`
// makes cost several times as much as the bytes. All text and escapes come from that function, so the lines are the same.
import { exportLine } from "@etcd-ts/cli";
import type { StoredKey } from "./source.ts";

const ROW_BYTES_MAX = 1024;
/** Room for the longest line: an escape has up to six characters, and the rest of a line fewer than 128. */
const LINE_BYTES_MAX = 6 * ROW_BYTES_MAX + 128;
const NOTHING = new Uint8Array(0);
const START = Buffer.from('{"key":"');
const MIDDLE = Buffer.from('","value":"');

/** Returns what follows the text of a value. */
const endOf = (lease: bigint, ttl: number | undefined): Buffer =>
  Buffer.from(exportLine({ key: NOTHING, value: NOTHING, lease }, ttl)).subarray(START.length + MIDDLE.length);

/** For each ASCII character: its escape, if it needs one. */
function escapeTable(): (Buffer | undefined)[] {
  const afterBytes = MIDDLE.length + endOf(0n, undefined).length;
  return Array.from({ length: 128 }, (_, byte) => {
    const line = exportLine({ key: Uint8Array.of(byte), value: NOTHING, lease: 0n }, undefined);
    const text = line.slice(START.length, -afterBytes);
    return text.length > 1 ? Buffer.from(text) : undefined;
  });
}

export class ShortLines {
  /** Size of the lines that were added since {@link take}. */
  length = 0;
  readonly #bytes: Buffer;
  readonly #escapes = escapeTable();
  /** 1 for each byte that stands for itself. */
  readonly #isPlain = new Uint8Array(256).map((_, byte) => Number(byte < 128 && !this.#escapes[byte]));
  #lease = 0n;
  #ttl: number | undefined;
  #end = endOf(0n, undefined);

  /** @param bytesMax the caller adds no line once `length` has reached it */
  constructor(bytesMax: number) {
    this.#bytes = Buffer.allocUnsafe(bytesMax + LINE_BYTES_MAX);
  }

  /** Returns false, and adds nothing, if the key and its value are long or not ASCII. */
  add({ key, value, lease }: StoredKey, ttl: number | undefined): boolean {
    if (key.length + value.length > ROW_BYTES_MAX) return false;
    const keyEnd = this.#escape(key, this.#copy(START, this.length));
    const valueEnd = keyEnd < 0 ? -1 : this.#escape(value, this.#copy(MIDDLE, keyEnd));
    if (valueEnd < 0) return false;

    if (lease !== this.#lease || ttl !== this.#ttl) {
      this.#lease = lease;
      this.#ttl = ttl;
      this.#end = endOf(lease, ttl);
    }
    this.length = this.#copy(this.#end, valueEnd);
    return true;
  }

  take(): string {
    const text = this.length === 0 ? "" : this.#bytes.toString("latin1", 0, this.length);
    this.length = 0;
    return text;
  }

  #copy(text: Uint8Array, start: number): number {
    const bytes = this.#bytes;
    for (let i = 0; i < text.length; i++) bytes[start + i] = text[i]!;
    return start + text.length;
  }

  /** Returns the end of the escaped text; -1 if it is not ASCII. */
  #escape(text: Uint8Array, start: number): number {
    const bytes = this.#bytes;
    const isPlain = this.#isPlain;
    let at = start;
    for (let i = 0, end = text.length; i < end; i++) {
      const byte = text[i]!;
      if (isPlain[byte] === 1) bytes[at++] = byte;
      else if (byte < 128) at = this.#copy(this.#escapes[byte]!, at);
      else return -1;
    }
    return at;
  }
}
