// Splits standard input into lines that may hold any bytes.
import { ERROR, ExitError } from "./exit.ts";
import { fromBytes } from "@etcd-ts/formats/go/bytes";
import { INPUT_LINE_BYTES_MAX } from "./limits.ts";

export const inputTooLong = (what: string, bytesMax: number): ExitError =>
  new ExitError(ERROR, `${what} is longer than the limit of ${bytesMax} bytes`);

/** Yields lines without their newline; text after the last newline is dropped. @throws ExitError for a long line */
export async function* inputLines(chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>): AsyncGenerator<string> {
  let pieces: Uint8Array[] = [];
  let bytes = 0;
  let number = 1;
  const add = (piece: Uint8Array): void => {
    pieces.push(piece);
    bytes += piece.length;
    if (bytes > INPUT_LINE_BYTES_MAX) throw inputTooLong(`line ${number} of standard input`, INPUT_LINE_BYTES_MAX);
  };
  for await (const chunk of chunks) {
    let start = 0;
    for (let end = chunk.indexOf(10); end >= 0; end = chunk.indexOf(10, start)) {
      add(chunk.subarray(start, end));
      yield fromBytes(Buffer.concat(pieces));
      [pieces, bytes, start] = [[], 0, end + 1];
      number++;
    }
    add(chunk.subarray(start));
  }
}
