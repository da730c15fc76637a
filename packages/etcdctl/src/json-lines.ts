// The format of `etcdctl export`: one JSON object per line for each key. Keys and values are strings if they are UTF-8,
// else {"base64": "..."}, so that all bytes survive.
import { isUtf8 } from "node:buffer";
import { ExitError, hex16, parseInt64 } from "@etcd-ts/cli";
import type { KeyValue } from "@etcd-ts/client/wire";
import type { DesiredKey } from "./changes.ts";
import { INVALID_INPUT } from "./exit.ts";

type Text = string | { readonly base64: string };

interface Line {
  readonly key: Text;
  readonly value: Text;
  /** In hexadecimal. */
  readonly lease?: string | undefined;
  /** The lease's granted time to live in seconds. */
  readonly ttl?: number | undefined;
}

const encode = (bytes: Uint8Array): Text => {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  return isUtf8(buffer) ? buffer.toString() : { base64: buffer.toString("base64") };
};

/** @param ttl granted time to live of the key's lease; undefined if the lease has ended */
export function lineOf({ key, value, lease }: KeyValue, ttl: number | undefined): string {
  const line: Line = { key: encode(key), value: encode(value), ...(lease === 0n ? {} : { lease: hex16(lease), ttl }) };
  return `${JSON.stringify(line)}\n`;
}

function decode(text: unknown): Uint8Array {
  const { base64 } = (text ?? {}) as { base64?: unknown };
  const [given, encoding] = typeof text === "string" ? [text, "utf8" as const] : [base64, "base64" as const];
  const bytes = typeof given === "string" ? Buffer.from(given, encoding) : undefined;
  // Refuse text that does not round-trip, such as a lone surrogate: it would be stored as different bytes.
  if (bytes && bytes.toString(encoding) === given) return bytes;
  throw new TypeError('key and value must each be a valid string or {"base64": "..."}');
}

/** Parses the lines of a stream; blank lines are ignored. @throws ExitError 3 */
export async function* parseLines(stream: AsyncIterable<Uint8Array>): AsyncGenerator<DesiredKey> {
  let number = 0;
  for await (const text of linesOf(stream)) {
    number++;
    if (text.trim() === "") continue;
    try {
      const { key, value, lease = "0", ttl } = JSON.parse(text) as Line;
      const bytes = decode(key);
      if (bytes.length === 0) throw new TypeError("the key is empty");
      yield { key: bytes, state: { value: decode(value), lease: parseInt64(lease, 16), grantedTtl: ttl } };
    } catch (error) {
      throw new ExitError(INVALID_INPUT, `line ${number}: ${(error as Error).message}`);
    }
  }
}

async function* linesOf(stream: AsyncIterable<Uint8Array>): AsyncGenerator<string> {
  let pieces: Uint8Array[] = [];
  for await (const chunk of stream) {
    let start = 0;
    for (let end = chunk.indexOf(10); end >= 0; end = chunk.indexOf(10, start)) {
      yield Buffer.concat([...pieces, chunk.subarray(start, end)]).toString();
      pieces = [];
      start = end + 1;
    }
    pieces.push(chunk.subarray(start));
  }
  yield Buffer.concat(pieces).toString();
}
