/**
 * The two stream formats between members, identical to etcd's. All numbers are big-endian.
 *
 * - `message`: a sequence of frames, each with u64 length and raftpb.Message.
 * - `msgapp` (msgAppV2): only MsgApp. Both ends track term and index, starting at zero for each connection. The first
 *   byte is the frame type:
 *   - 0: link heartbeat without content.
 *   - 1: u64 count, that many entries (u64 length, raftpb.Entry), u64 commit. The entries continue the last message's.
 *   - 2: u64 length and a complete raftpb.Message.
 */
import { assert } from "../lib/assert.ts";
import { asBuffer } from "../lib/bytes.ts";
import { entrySize, separateData, writeEntry, writeEntryStart } from "../pb/entry-writer.ts";
import { Entry, Message, MessageType } from "../pb/raftpb.ts";
import { writeCounter } from "../storage/index.ts";
import { MESSAGE_BYTES_MAX } from "./limits.ts";

export type StreamType = "message" | "msgapp";

/** Names of the two streams in log lines. */
export const STREAM_LABELS: Readonly<Record<StreamType, string>> = {
  message: "stream Message",
  msgapp: "stream MsgApp v2",
};

export class CodecError extends Error {
  override readonly name = "CodecError";
}

const LENGTH_BYTES = 8;
const FRAME_HEARTBEAT = 0;
const FRAME_ENTRIES = 1;
const FRAME_MESSAGE = 2;

/** Keeps a link alive; never passed to raft. */
export const LINK_HEARTBEAT: Message = Message.create({ type: MessageType.MsgHeartbeat });

export function isLinkHeartbeat(message: Message): boolean {
  return message.type === MessageType.MsgHeartbeat && message.from === 0n && message.to === 0n;
}

function lengthBytes(length: number): Buffer {
  const bytes = Buffer.allocUnsafe(LENGTH_BYTES);
  writeCounter(bytes, 0, length);
  return bytes;
}

/** Appends the frame of one message to `pieces` and returns its size. */
export function encodeMessageFrame(message: Message, pieces: Uint8Array[]): number {
  const body = Message.encode(message);
  pieces.push(lengthBytes(body.length), body);
  return LENGTH_BYTES + body.length;
}

export interface StreamEncoder {
  /** Appends the frame to `pieces` and returns its size. */
  encode(message: Message, pieces: Uint8Array[]): number;
  readonly heartbeat: Uint8Array;
}

const MESSAGE_HEARTBEAT: Uint8Array = (() => {
  const pieces: Uint8Array[] = [];
  encodeMessageFrame(LINK_HEARTBEAT, pieces);
  return Buffer.concat(pieces);
})();

export const messageEncoder: StreamEncoder = { encode: encodeMessageFrame, heartbeat: MESSAGE_HEARTBEAT };

/** Stateful; use one per connection. */
export class MsgAppEncoder implements StreamEncoder {
  readonly heartbeat: Uint8Array = Uint8Array.of(FRAME_HEARTBEAT);
  #term = 0;
  #index = 0;

  encode(message: Message, pieces: Uint8Array[]): number {
    assert(message.type === MessageType.MsgApp, "a msgapp stream carries only MsgApp");
    const { entries, term, logTerm, index, commit } = message;
    if (this.#index === index && this.#term === logTerm && logTerm === term) {
      let size = 1 + 2 * LENGTH_BYTES;
      let separateBytes = 0;
      for (const entry of entries) {
        size += LENGTH_BYTES + entrySize(entry);
        separateBytes += separateData(entry)?.length ?? 0;
      }
      const bytes = Buffer.allocUnsafe(size - separateBytes);
      let sent = 0;
      bytes[0] = FRAME_ENTRIES;
      writeCounter(bytes, 1, entries.length);
      let at = 1 + LENGTH_BYTES;
      for (const entry of entries) {
        const start = at + LENGTH_BYTES;
        const separate = separateData(entry);
        const end = (separate ? writeEntryStart : writeEntry)(bytes, entry, start);
        writeCounter(bytes, at, end - start + (separate?.length ?? 0));
        at = end;
        if (!separate) continue;
        pieces.push(bytes.subarray(sent, at), separate);
        sent = at;
      }
      writeCounter(bytes, at, commit);
      pieces.push(sent === 0 ? bytes : bytes.subarray(sent));
      this.#index += entries.length;
      return size;
    }
    pieces.push(Uint8Array.of(FRAME_MESSAGE));
    const size = 1 + encodeMessageFrame(message, pieces);
    this.#term = term;
    this.#index = entries.at(-1)?.index ?? index;
    return size;
  }
}

/**
 * Cuts the chunks of a stream into fields. A field inside one chunk is a view of it, and any other is copied once, into
 * memory of its own size. Fields stay valid, because their memory is never written again.
 */
class FieldReader {
  #chunk: Buffer = Buffer.alloc(0);
  #at = 0;
  /** The field that began in an earlier chunk. */
  #partial: Buffer | undefined;
  #filledBytes = 0;
  /** The length that {@link sized} has read, until its field is complete. */
  #length: number | undefined;

  /** The previous chunk must have been read to its end. */
  continueWith(chunk: Uint8Array): void {
    this.#chunk = asBuffer(chunk);
    this.#at = 0;
  }

  byte(): number | undefined {
    return this.#at < this.#chunk.length ? this.#chunk[this.#at++] : undefined;
  }

  /** Returns undefined if the chunk ends first. The caller must then ask the next chunk for the same field. */
  bytes(length: number): Buffer | undefined {
    if (this.#isInChunk(length)) {
      this.#at += length;
      return this.#chunk.subarray(this.#at - length, this.#at);
    }
    if (this.#at === this.#chunk.length) return undefined;

    const field = this.#partial ?? Buffer.allocUnsafeSlow(length);
    const copiedBytes = this.#chunk.copy(field, this.#filledBytes, this.#at);
    this.#at += copiedBytes;
    this.#filledBytes += copiedBytes;
    this.#partial = field;
    if (this.#filledBytes < length) return undefined;

    this.#partial = undefined;
    this.#filledBytes = 0;
    return field;
  }

  /** Like {@link bytes}. Throws for numbers of 2^53 and above. */
  uint64(): number | undefined {
    if (this.#isInChunk(LENGTH_BYTES)) {
      this.#at += LENGTH_BYTES;
      return uint64At(this.#chunk, this.#at - LENGTH_BYTES);
    }
    const field = this.bytes(LENGTH_BYTES);
    return field && uint64At(field, 0);
  }

  #isInChunk(length: number): boolean {
    return !this.#partial && this.#at + length <= this.#chunk.length;
  }

  /** Like {@link bytes}, for a field that follows its length. `earlierBytes` count towards the limit of a message. */
  sized(earlierBytes = 0): Buffer | undefined {
    this.#length ??= this.uint64();
    if (this.#length === undefined) return undefined;
    checkLength(earlierBytes + this.#length, MESSAGE_BYTES_MAX);

    const field = this.bytes(this.#length);
    if (field) this.#length = undefined;
    return field;
  }
}

function uint64At(bytes: Buffer, at: number): number {
  const high = bytes.readUInt32BE(at);
  if (high > 0x001f_ffff) throw new CodecError("number out of range");
  const low = bytes.readUInt32BE(at + 4);
  return high === 0 ? low : high * 2 ** 32 + low;
}

function checkLength(length: number, max: number): void {
  if (length > max) throw new CodecError(`error limit exceeded: message of ${length} bytes, at most ${max}`);
}

/** Stateful; use one per connection. */
export class MessageDecoder {
  readonly #fields = new FieldReader();

  /** Calls `emit` for each complete message, except link heartbeats. Throws on malformed input. */
  push(chunk: Uint8Array, emit: (message: Message, bytes: number) => void): void {
    this.#fields.continueWith(chunk);
    for (let body = this.#fields.sized(); body; body = this.#fields.sized()) {
      const message = Message.decode(body);
      if (!isLinkHeartbeat(message)) emit(message, body.length);
    }
  }
}

/**
 * Stateful; use one per connection. Frames of type 1 lack the IDs of the receiver (`local`) and the sender (`remote`),
 * so the decoder adds them.
 */
export class MsgAppDecoder {
  readonly #local: bigint;
  readonly #remote: bigint;
  readonly #fields = new FieldReader();
  #term = 0;
  #index = 0;
  /** What has been read of the current frame. */
  #frameType: number | undefined;
  #frameBytes = 0;
  #entryCount: number | undefined;
  #entries: Entry[] = [];

  constructor(local: bigint, remote: bigint) {
    this.#local = local;
    this.#remote = remote;
  }

  push(chunk: Uint8Array, emit: (message: Message, bytes: number) => void): void {
    this.#fields.continueWith(chunk);
    for (;;) {
      this.#frameType ??= this.#fields.byte();
      if (this.#frameType === undefined) return;
      if (this.#frameType !== FRAME_HEARTBEAT) {
        const message = this.#readFrame(this.#frameType);
        if (!message) return;
        emit(message, 1 + this.#frameBytes);
      }
      this.#frameType = undefined;
      this.#frameBytes = 0;
    }
  }

  /** Returns undefined while the frame is incomplete. */
  #readFrame(type: number): Message | undefined {
    if (type === FRAME_ENTRIES) return this.#readEntries();
    if (type !== FRAME_MESSAGE) throw new CodecError(`failed to parse type ${type} in msgappv2 stream`);
    const body = this.#fields.sized();
    if (!body) return undefined;

    const message = Message.decode(body);
    this.#frameBytes = LENGTH_BYTES + body.length;
    this.#term = message.term;
    this.#index = message.entries.at(-1)?.index ?? message.index;
    return message;
  }

  #readEntries(): Message | undefined {
    this.#entryCount ??= this.#fields.uint64();
    if (this.#entryCount === undefined) return undefined;

    const entries = this.#entries;
    while (entries.length < this.#entryCount) {
      const body = this.#fields.sized(this.#frameBytes);
      if (!body) return undefined;
      entries.push(Entry.decode(body));
      this.#frameBytes += LENGTH_BYTES + body.length;
    }
    const commit = this.#fields.uint64();
    if (commit === undefined) return undefined;

    const message = Message.create({
      type: MessageType.MsgApp,
      from: this.#remote,
      to: this.#local,
      term: this.#term,
      logTerm: this.#term,
      index: this.#index,
      entries,
      commit,
    });
    this.#index += entries.length;
    this.#frameBytes += 2 * LENGTH_BYTES;
    this.#entryCount = undefined;
    this.#entries = [];
    return message;
  }
}
