/**
 * Cuts large watch responses into fragments while they arrive, so that none has to be in memory whole. etcd can do that
 * itself, but in quadratic time: 60,000 small events cost it 14 s of CPU time. grpc-js hands over only whole messages.
 */
import type { ClientHttp2Session, ClientHttp2Stream, Http2Session } from "node:http2";
import { WatchResponse, WireError } from "./wire/index.ts";
import { Reader } from "./wire/internal.ts";

/** The metadata that marks a watch whose responses are cut. It is not sent. */
export const IN_FRAGMENTS = "etcd-ts-in-fragments";
/** A fragment has about this size, or one larger event. */
const FRAGMENT_BYTES = 2 ** 20;
/** Before each message, gRPC has one byte that says whether it is compressed, and four for its length. */
const PREFIX_BYTES = 5;
const EVENT_TAG = (11 << 3) | 2;

/** Returns where the first event and the last one begin. The end of that one may be missing. */
function eventStarts(body: Buffer): { readonly first: number; readonly last: number } {
  const reader = new Reader(body);
  const starts = { first: -1, last: -1 };
  try {
    while (reader.pos < body.length) {
      const start = reader.pos;
      const tag = reader.tag();
      if (tag === EVENT_TAG) starts.last = start;
      if (starts.first < 0) starts.first = starts.last;
      reader.unexpected(tag, false, "WatchResponse");
    }
  } catch (error) {
    // Usually the rest has not arrived yet. The decoder reports real damage.
    if (!(error instanceof WireError)) throw error;
  }
  return starts;
}

/** Returns a function that takes the next bytes of a gRPC stream of watch responses, and yields those to pass on. */
export function fragmenter(fragmentBytes: number = FRAGMENT_BYTES): (chunk: Buffer) => Generator<Buffer> {
  const isFragment = WatchResponse.encode({ fragment: true });
  const prefix = Buffer.alloc(PREFIX_BYTES);
  let prefixBytes = 0;
  let missingBytes = 0;
  /** The fields before the events, and the events that have not been passed on. */
  let held: Buffer[] = [];
  let bytesUntilCut = fragmentBytes;
  const framed = (parts: readonly Uint8Array[]): Buffer => {
    const message = Buffer.concat([prefix, ...parts]);
    message.writeUInt32BE(message.length - PREFIX_BYTES, 1);
    return message;
  };

  return function* (chunk) {
    for (let at = 0; at < chunk.length; ) {
      if (prefixBytes < PREFIX_BYTES) {
        const copied = chunk.copy(prefix, prefixBytes, at);
        prefixBytes += copied;
        at += copied;
        if (prefixBytes < PREFIX_BYTES) return;
        missingBytes = prefix.readUInt32BE(1);
      }
      const piece = chunk.subarray(at, at + missingBytes);
      held.push(piece);
      at += piece.length;
      missingBytes -= piece.length;
      bytesUntilCut -= piece.length;
      if (missingBytes === 0) {
        yield framed(held);
        [prefixBytes, held, bytesUntilCut] = [0, [], fragmentBytes];
      } else if (bytesUntilCut <= 0 && prefix[0] === 0) {
        // The last event stays, because a response without events would mean that the watch has caught up.
        const body = Buffer.concat(held);
        const { first, last } = eventStarts(body);
        if (last > first) yield framed([body.subarray(0, last), isFragment]);
        held = last > first ? [body.subarray(0, first), body.subarray(last)] : [body];
        // A very large event is copied only a few times.
        bytesUntilCut = Math.max(fragmentBytes, held.at(-1)!.length);
      }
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
      for (const message of cut(args[0] as Buffer)) Reflect.apply(emit, stream, [event, message]);
      return true;
    };
    return stream;
  };
}
