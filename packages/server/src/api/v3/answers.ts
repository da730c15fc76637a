/** Converts the server's encoded responses to messages for the transport. */
import { Code } from "@etcd-ts/client/wire";
import type { EncodedAnswer, EtcdServer, RequestContext } from "../../etcdserver/index.ts";
import { EncodedMessage, StatusError, StreamedMessage } from "../../rpc/index.ts";

/** In-memory responses up to this size are sent in one piece; all others are streamed as fast as the client reads. */
const WHOLE_BYTES_MAX = 64 * 1024;

/** Size of the parts in which a response in memory is encoded or sent. Other clients' writes run between two parts. */
const PART_BYTES = 256 * 1024;

/** Fixed cost of encoding one list item, in bytes; added to the size of its content. */
const ITEM_BYTES = 64;

/** grpc-go's limit. */
const MESSAGE_BYTES_MAX = 2 ** 31 - 1;

const READ_ONLY = { hasWritten: false };

/** `hasWritten`: the call has changed data, so its client must not repeat it if the response is cut off. */
export function messageOf(
  server: EtcdServer,
  { pieces, count }: EncodedAnswer,
  ctx: RequestContext,
  { hasWritten }: { readonly hasWritten: boolean } = READ_ONLY,
): EncodedMessage | StreamedMessage {
  let byteLength = 0;
  let isHeld = true;
  for (const piece of pieces) {
    byteLength += piece.byteLength;
    isHeld &&= piece instanceof Uint8Array;
  }
  if (isHeld && byteLength <= WHOLE_BYTES_MAX) return new EncodedMessage(pieces as readonly Uint8Array[], count);
  if (byteLength > MESSAGE_BYTES_MAX) {
    const text = `grpc: trying to send message larger than max (${byteLength} vs. ${MESSAGE_BYTES_MAX})`;
    throw new StatusError(Code.ResourceExhausted, text);
  }
  const nextTurn = isHeld ? () => server.reads.pauseIfBusy() : () => server.reads.nextTurn(ctx);
  return new StreamedMessage(byteLength, () => partsOf(pieces), { items: count, isHeld, hasWritten, nextTurn });
}

/** Response whose last field is a list. */
interface List<T> {
  /** The other fields, encoded. */
  readonly head: Uint8Array;
  readonly items: readonly T[];
  bytesOf(item: T): number;
  /** Encodes a response that has nothing but these items. */
  encode(items: T[]): Uint8Array;
}

/** Encodes a list of any length in slices. */
export async function encodeList<T>(
  server: EtcdServer,
  ctx: RequestContext,
  { head, items, bytesOf, encode }: List<T>,
): Promise<EncodedMessage | StreamedMessage> {
  const pieces = [head];
  for (let start = 0, end = 0; start < items.length; start = end) {
    if (start > 0) await server.reads.nextTurn(ctx);
    for (let bytes = 0; end < items.length && bytes < PART_BYTES; end++) bytes += ITEM_BYTES + bytesOf(items[end] as T);
    pieces.push(encode(items.slice(start, end)));
  }
  return messageOf(server, { pieces, count: items.length }, ctx);
}

/** Groups in-memory pieces into parts of about PART_BYTES. A piece that is read on demand yields its own parts. */
function* partsOf(pieces: EncodedAnswer["pieces"]): Generator<readonly Uint8Array[]> {
  let group: Uint8Array[] = [];
  let bytes = 0;
  for (const piece of pieces) {
    if (piece instanceof Uint8Array) {
      group.push(piece);
      bytes += piece.length;
      if (bytes < PART_BYTES) continue;
    }
    yield group;
    group = [];
    bytes = 0;
    if (!(piece instanceof Uint8Array)) yield* piece.parts();
  }
  yield group;
}
