/**
 * Cuts large watch responses into fragments while they arrive, so that none has to be in memory whole. etcd can do that
 * itself, but in quadratic time: 60,000 small events cost it 14 s of CPU time. grpc-js hands over only whole messages.
 */
import type { ClientHttp2Session, ClientHttp2Stream, Http2Session } from "node:http2";
import { WatchResponse } from "./wire/index.ts";

/** The metadata that marks a watch whose responses are cut. It is not sent. */
export const IN_FRAGMENTS = "etcd-ts-in-fragments";
/** A fragment ends with the event that makes it this large. */
const FRAGMENT_BYTES = 2 ** 20;
/** Before each message, gRPC has one byte that says whether it is compressed, and four for its length. */
const PREFIX_BYTES = 5;
const EVENT_TAG = (11 << 3) | 2;
const WIRE_TYPES: Readonly<Record<number, "number" | "length">> = { 0: "number", 2: "length" };

/** Follows the fields of one message, whose bytes arrive in pieces. */
class Fields {
  #next: "tag" | "number" | "length" | "unknown" = "tag";
  #contentBytes = 0;
  #length = 0;
  #factor = 1;

  /** Yields the positions at which an event begins. After a field that is not understood, there are none. */
  *eventsIn(piece: Buffer): Generator<number> {
    for (let at = 0; this.#next !== "unknown"; at++) {
      const skipped = Math.min(this.#contentBytes, piece.length - at);
      this.#contentBytes -= skipped;
      at += skipped;
      const byte = piece[at];
      if (byte === undefined) return;
      if (this.#next === "tag") {
        if (byte === EVENT_TAG) yield at;
        this.#next = byte < 0x80 ? (WIRE_TYPES[byte & 7] ?? "unknown") : "unknown";
        [this.#length, this.#factor] = [0, 1];
        continue;
      }
      this.#length += (byte & 0x7f) * this.#factor;
      this.#factor *= 0x80;
      if (byte >= 0x80) continue;
      if (this.#next === "length") this.#contentBytes = this.#length;
      this.#next = "tag";
    }
  }
}

function framed(pieces: readonly Buffer[]): readonly Buffer[] {
  const prefix = Buffer.alloc(PREFIX_BYTES);
  const length = pieces.reduce((sum, piece) => sum + piece.length, 0);
  prefix.writeUInt32BE(length, 1);
  return [prefix, ...pieces];
}

/** Returns a function that takes the next bytes of a gRPC stream of watch responses, and yields those to pass on. */
export function fragmenter(fragmentBytes: number = FRAGMENT_BYTES): (chunk: Buffer) => Generator<Buffer> {
  const isFragment = Buffer.from(WatchResponse.encode({ fragment: true }));
  const prefix = Buffer.alloc(PREFIX_BYTES);
  let prefixBytes = 0;
  let missingBytes = 0;
  /** Of a message that is being cut. `head` has the fields before its events, which each fragment repeats. */
  let cutting: { readonly fields: Fields; head?: Buffer; held: Buffer[]; heldBytes: number } | undefined;

  return function* (chunk) {
    for (let at = 0; at < chunk.length;) {
      if (prefixBytes < PREFIX_BYTES) {
        const copied = chunk.copy(prefix, prefixBytes, at);
        prefixBytes += copied;
        at += copied;
        if (prefixBytes < PREFIX_BYTES) return;
        missingBytes = prefix.readUInt32BE(1);
        const isCut = prefix[0] === 0 && missingBytes > fragmentBytes;
        cutting = isCut ? { fields: new Fields(), held: [], heldBytes: 0 } : undefined;
        if (!cutting) yield Buffer.from(prefix);
      }
      const piece = chunk.subarray(at, at + missingBytes);
      at += piece.length;
      missingBytes -= piece.length;
      if (missingBytes === 0) prefixBytes = 0;
      if (!cutting) {
        yield piece;
        continue;
      }
      // A cut is always before an event, because a response without events would mean that the watch has caught up.
      let from = 0;
      for (const start of cutting.fields.eventsIn(piece)) {
        if (cutting.head && cutting.heldBytes + start - from < fragmentBytes) continue;
        const before = [...cutting.held, piece.subarray(from, start)];
        if (cutting.head) yield* framed([cutting.head, ...before, isFragment]);
        cutting.head ??= Buffer.concat(before);
        [cutting.held, cutting.heldBytes, from] = [[], 0, start];
      }
      cutting.held.push(piece.subarray(from));
      cutting.heldBytes += piece.length - from;
      if (missingBytes === 0) yield* framed([cutting.head ?? Buffer.alloc(0), ...cutting.held.splice(0)]);
    }
  };
}

/** Puts a {@link fragmenter} between grpc-js and each stream that has the metadata {@link IN_FRAGMENTS}. */
export function cutMarkedWatches(session: Http2Session): void {
  const client = session as ClientHttp2Session;
  const request = client.request.bind(client);
  client.request = (headers, options): ClientHttp2Stream => {
    if (!headers || !(IN_FRAGMENTS in headers)) return request(headers, options);
    const stream = request({ ...headers, [IN_FRAGMENTS]: undefined }, options);
    const { emit } = stream;
    const cut = fragmenter();
    stream.emit = (event: string | symbol, ...args: unknown[]): boolean => {
      if (event !== "data") return Reflect.apply(emit, stream, [event, ...args]);
      for (const piece of cut(args[0] as Buffer)) Reflect.apply(emit, stream, [event, piece]);
      return true;
    };
    return stream;
  };
}
