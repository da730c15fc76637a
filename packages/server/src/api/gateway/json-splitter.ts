import { PIECE_COST_BYTES } from "../../lib/scheduling/memory-budget.ts";

/** Splits text that arrives in pieces into whole JSON values. Scans each character once. */
export class JsonSplitter {
  /** Pieces of the incomplete value. */
  #parts: string[] = [];
  #pendingBytes = 0;
  #depth = 0;
  #isInString = false;
  /** The last piece ended with a backslash inside a string. */
  #isEscaped = false;

  /** Size of the incomplete value in UTF-8. */
  get pendingBytes(): number {
    return this.#pendingBytes;
  }

  /** Memory that the incomplete value may use; V8 needs up to two bytes for a character. */
  get memoryBytes(): number {
    return 2 * this.#pendingBytes + this.#parts.length * PIECE_COST_BYTES;
  }

  /** Returns the values that this piece completes. Only objects and arrays are recognized as complete. */
  push(piece: string): string[] {
    const values: string[] = [];
    let start = 0;
    let at = 0;
    if (this.#isEscaped && piece !== "") {
      this.#isEscaped = false;
      at = 1;
    }
    while (at < piece.length) {
      const next = this.#isInString ? /["\\]/g : /["{}[\]]/g;
      next.lastIndex = at;
      const char = next.exec(piece)?.[0];
      if (char === undefined) break;
      at = next.lastIndex;
      if (char === "\\") {
        this.#isEscaped = at === piece.length;
        at++;
      } else if (char === '"') this.#isInString = !this.#isInString;
      else if (char === "{" || char === "[") this.#depth++;
      else if (--this.#depth <= 0) {
        this.#depth = 0;
        this.#parts.push(piece.substring(start, at));
        values.push(this.#take());
        start = at;
      }
    }
    if (start < piece.length) {
      this.#parts.push(piece.substring(start));
      this.#pendingBytes += Buffer.byteLength(piece.substring(start));
    }
    return values;
  }

  /** Returns the incomplete value at the end of the input, or an empty string. */
  rest(): string {
    return this.#take().replace(/^[ \t\r\n]+/, "");
  }

  #take(): string {
    const text = this.#parts.join("");
    this.#parts = [];
    this.#pendingBytes = 0;
    return text;
  }
}
