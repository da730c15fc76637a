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
 * Received bytes that are not decoded yet. Views returned by {@link view} stay valid, because their memory is never
 * written again.
 */
class ReceiveBuffer {
  #buffer: Buffer = Buffer.alloc(0);
  #start = 0;
  #end = 0;
  /** Whether this class has allocated the buffer and may append to it. A chunk from the socket must not change. */
  #isOwn = false;

  get length(): number {
    return this.#end - this.#start;
  }

  /** `expected` is the known size of the incomplete frame. */
  append(chunk: Uint8Array, expected: number): void {
    const have = this.length;
    if (have === 0) {
      this.#buffer = asBuffer(chunk);
      this.#start = 0;
      this.#end = chunk.length;
      this.#isOwn = false;
      return;
    }
    if (!this.#isOwn || this.#end + chunk.length > this.#buffer.length) {
      const grown = Buffer.allocUnsafeSlow(Math.max(expected, 2 * (have + chunk.length)));
      grown.set(this.#buffer.subarray(this.#start, this.#end), 0);
      this.#buffer = grown;
      this.#start = 0;
      this.#end = have;
      this.#isOwn = true;
    }
    this.#buffer.set(chunk, this.#end);
    this.#end += chunk.length;
  }

  byteAt(offset: number): number {
    return this.#buffer[this.#start + offset] as number;
  }

  /** Throws for numbers of 2^53 and above. */
  uint64At(offset: number): number {
    const high = this.#buffer.readUInt32BE(this.#start + offset);
    if (high > 0x001f_ffff) throw new CodecError("number out of range");
    const low = this.#buffer.readUInt32BE(this.#start + offset + 4);
    return high === 0 ? low : high * 2 ** 32 + low;
  }

  view(offset: number, length: number): Buffer {
    return this.#buffer.subarray(this.#start + offset, this.#start + offset + length);
  }

  consume(length: number): void {
    this.#start += length;
  }
}

function checkedLength(length: number, max: number): number {
  if (length > max) throw new CodecError(`error limit exceeded: message of ${length} bytes, at most ${max}`);
  return length;
}

/** Stateful; use one per connection. */
export class MessageDecoder {
  readonly #received = new ReceiveBuffer();
  #expected = LENGTH_BYTES;

  /** Calls `emit` for each complete message, except link heartbeats. Throws on malformed input. */
  push(chunk: Uint8Array, emit: (message: Message, bytes: number) => void): void {
    const received = this.#received;
    received.append(chunk, this.#expected);
    for (;;) {
      this.#expected = LENGTH_BYTES;
      if (received.length < LENGTH_BYTES) return;
      const length = checkedLength(received.uint64At(0), MESSAGE_BYTES_MAX);
      this.#expected = LENGTH_BYTES + length;
      if (received.length < this.#expected) return;
      const message = Message.decode(received.view(LENGTH_BYTES, length));
      received.consume(LENGTH_BYTES + length);
      if (!isLinkHeartbeat(message)) emit(message, length);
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
  readonly #received = new ReceiveBuffer();
  #term = 0;
  #index = 0;
  /** Progress in an incomplete frame of type 1: offset of the next entry's length, and number of entries left. */
  #scanned = 0;
  #entriesLeft = 0;
  #expected = 1;

  constructor(local: bigint, remote: bigint) {
    this.#local = local;
    this.#remote = remote;
  }

  push(chunk: Uint8Array, emit: (message: Message, bytes: number) => void): void {
    const received = this.#received;
    received.append(chunk, this.#expected);
    for (;;) {
      const length = this.#frameLength();
      if (length === undefined) return;
      const frameType = received.byteAt(0);
      if (frameType === FRAME_ENTRIES) emit(this.#entriesMessage(), length);
      else if (frameType === FRAME_MESSAGE) {
        const message = Message.decode(received.view(1 + LENGTH_BYTES, length - 1 - LENGTH_BYTES));
        this.#term = message.term;
        this.#index = message.entries.at(-1)?.index ?? message.index;
        emit(message, length);
      }
      received.consume(length);
      this.#scanned = 0;
      this.#expected = 1;
    }
  }

  /** Returns the length of the first frame, or undefined if it is incomplete. */
  #frameLength(): number | undefined {
    const received = this.#received;
    if (received.length === 0) return undefined;
    switch (received.byteAt(0)) {
      case FRAME_HEARTBEAT:
        return 1;
      case FRAME_MESSAGE: {
        if (received.length < 1 + LENGTH_BYTES) return undefined;
        const total = 1 + LENGTH_BYTES + checkedLength(received.uint64At(1), MESSAGE_BYTES_MAX);
        this.#expected = total;
        return received.length < total ? undefined : total;
      }
      case FRAME_ENTRIES: {
        if (this.#scanned === 0) {
          if (received.length < 1 + LENGTH_BYTES) return undefined;
          this.#entriesLeft = received.uint64At(1);
          this.#scanned = 1 + LENGTH_BYTES;
        }
        for (; this.#entriesLeft > 0; this.#entriesLeft--) {
          if (received.length < this.#scanned + LENGTH_BYTES) return undefined;
          const end = this.#scanned + LENGTH_BYTES + received.uint64At(this.#scanned);
          this.#expected = checkedLength(end, MESSAGE_BYTES_MAX);
          if (received.length < end) return undefined;
          this.#scanned = end;
        }
        return received.length < this.#scanned + LENGTH_BYTES ? undefined : this.#scanned + LENGTH_BYTES;
      }
      default:
        throw new CodecError(`failed to parse type ${received.byteAt(0)} in msgappv2 stream`);
    }
  }

  #entriesMessage(): Message {
    const received = this.#received;
    const count = received.uint64At(1);
    const entries: Entry[] = [];
    let at = 1 + LENGTH_BYTES;
    for (let i = 0; i < count; i++) {
      const length = received.uint64At(at);
      entries.push(Entry.decode(received.view(at + LENGTH_BYTES, length)));
      at += LENGTH_BYTES + length;
    }
    const message = Message.create({
      type: MessageType.MsgApp,
      from: this.#remote,
      to: this.#local,
      term: this.#term,
      logTerm: this.#term,
      index: this.#index,
      entries,
      commit: received.uint64At(at),
    });
    this.#index += count;
    return message;
  }
}
