/** Decodes text as editors and shells save it: UTF-8 or UTF-16, with or without a byte order mark. */

/** The input is not text in a supported encoding, or a line is too long. The message starts with `line N: `. */
export class TextError extends Error {
  override readonly name = "TextError";
  /** Counted from 1. */
  readonly line: number;

  constructor(line: number, reason: string) {
    super(`line ${line}: ${reason}`);
    this.line = line;
  }
}

/** One line, without its LF or CRLF. */
export interface TextLine {
  /** Counted from 1. */
  readonly number: number;
  readonly text: string;
}

type Encoding = "utf-8" | "utf-16le" | "utf-16be";

/** Number of leading bytes that decide the encoding. */
const HEAD_BYTES = 4;
const LINE_FEED = 0x0a;

/** Without a byte order mark, a zero byte in the first character means UTF-16. */
function encodingOf([a, b, c, d]: Uint8Array): Encoding {
  if ((a === 0xff && b === 0xfe && c === 0 && d === 0) || (a === 0 && b === 0 && c === 0xfe && d === 0xff)) {
    throw new TextError(1, "the text is UTF-32; save it as UTF-8");
  }
  if ((a === 0xff && b === 0xfe) || (a !== 0 && b === 0)) return "utf-16le";
  if ((a === 0xfe && b === 0xff) || (a === 0 && b !== undefined && b !== 0)) return "utf-16be";
  return "utf-8";
}

/** Returns the offset of the first byte of the first invalid sequence. */
function firstInvalidUtf8(bytes: Uint8Array): number {
  const repaired = Buffer.from(new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes));
  let at = 0;
  while (at < bytes.length && bytes[at] === repaired[at]) at++;
  // The invalid sequence may begin like the replacement character.
  while (at > 0 && ((repaired[at] ?? 0) & 0xc0) === 0x80) at--;
  return at;
}

/** Splits at line feeds before it decodes, so that an error has a line number and a line's size is known in time. */
class LineDecoder {
  readonly #encoding: Encoding;
  readonly #decoder: InstanceType<typeof TextDecoder>;
  readonly #lineBytesMax: number;
  #pieces: Uint8Array[] = [];
  #bytes = 0;
  #number = 1;
  /** The first half of a UTF-16 code unit that the last chunk ended with. */
  #odd: Uint8Array | undefined;

  constructor(head: Uint8Array, lineBytesMax: number) {
    this.#encoding = encodingOf(head);
    // Removes a byte order mark from each line: concatenated files have several.
    this.#decoder = new TextDecoder(this.#encoding === "utf-8" ? "utf-8" : "utf-16le", { fatal: true });
    this.#lineBytesMax = lineBytesMax;
  }

  *push(given: Uint8Array): Generator<TextLine> {
    const unit = this.#encoding === "utf-8" ? 1 : 2;
    const chunk = unit === 1 ? given : this.#littleEndianUnits(given);
    let start = 0;
    for (let at = chunk.indexOf(LINE_FEED); at >= 0; at = chunk.indexOf(LINE_FEED, at + 1)) {
      if (unit === 2 && (at % 2 !== 0 || chunk[at + 1] !== 0)) continue;
      this.#add(chunk.subarray(start, at));
      start = at + unit;
      yield this.#take();
    }
    this.#add(chunk.subarray(start));
  }

  /** Returns the text after the last line feed, which may be empty. */
  end(): TextLine {
    if (this.#odd) this.#add(this.#odd);
    return this.#take();
  }

  #littleEndianUnits(chunk: Uint8Array): Uint8Array {
    const all = Buffer.concat(this.#odd ? [this.#odd, chunk] : [chunk]);
    const even = all.subarray(0, all.length & ~1);
    this.#odd = even.length < all.length ? all.subarray(-1) : undefined;
    return this.#encoding === "utf-16be" ? even.swap16() : even;
  }

  #add(piece: Uint8Array): void {
    this.#bytes += piece.length;
    if (this.#bytes > this.#lineBytesMax) {
      throw new TextError(this.#number, `longer than the limit of ${this.#lineBytesMax} bytes`);
    }
    if (piece.length > 0) this.#pieces.push(piece);
  }

  #take(): TextLine {
    const [first, second] = this.#pieces;
    const bytes = first && !second ? first : Buffer.concat(this.#pieces);
    this.#pieces = [];
    this.#bytes = 0;
    const number = this.#number++;
    try {
      const text = this.#decoder.decode(bytes);
      return { number, text: text.endsWith("\r") ? text.slice(0, -1) : text };
    } catch {
      if (this.#encoding !== "utf-8") throw new TextError(number, "invalid UTF-16; the text is cut off or damaged");
      const at = firstInvalidUtf8(bytes);
      const byte = `byte ${at + 1} (0x${bytes[at]?.toString(16)})`;
      throw new TextError(number, `${byte} is not UTF-8; save the text as UTF-8`);
    }
  }
}

/** Returns the text with LF as line end and without byte order marks. Never substitutes U+FFFD. @throws TextError */
export function decodeText(bytes: Uint8Array): string {
  const decoder = new LineDecoder(bytes, Number.POSITIVE_INFINITY);
  return [...Array.from(decoder.push(bytes), ({ text }) => text), decoder.end().text].join("\n");
}

/**
 * Decodes a stream like {@link decodeText}, holding one line at a time. Yields no empty line after the last line feed.
 * @throws TextError also as soon as a line has more than `lineBytesMax` bytes
 */
export async function* decodeLines(
  stream: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  lineBytesMax: number,
): AsyncGenerator<TextLine> {
  let decoder: LineDecoder | undefined;
  let head: Uint8Array = new Uint8Array();
  for await (let chunk of stream) {
    if (!decoder) {
      head = chunk = Buffer.concat([head, chunk]);
      if (head.length < HEAD_BYTES) continue;
      decoder = new LineDecoder(head, lineBytesMax);
    }
    for (const line of decoder.push(chunk)) yield line;
  }
  if (!decoder) {
    decoder = new LineDecoder(head, lineBytesMax);
    yield* decoder.push(head);
  }
  const last = decoder.end();
  if (last.text !== "") yield last;
}
