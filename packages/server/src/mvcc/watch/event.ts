/**
 * Watch events. Each event is created once and shared by all its watchers: the encoded form contains the
 * stored KeyValue, and the decoded form is only created on demand.
 *
 * The events of one transaction lie next to each other in shared buffers ({@link EventLog}), so a watcher that gets all
 * of them can be sent those buffers without copying.
 */
import { type Event, EventType, type KeyValue } from "@etcd-ts/client/wire";
import { copyInto, EMPTY_BYTES } from "../../lib/bytes.ts";
import { VarintCursor, varintLength, writeVarint } from "../../pb/varint.ts";
import { encodeKeyValue, keyOfKeyValue, type Revision, readKeyValue, writeKeyValue } from "../../storage/index.ts";
import { EVENT_MEMORY_BYTES } from "../limits.ts";

/** Field `events` of a WatchResponse. */
const TAG_EVENTS = 0x5a;
const TAG_TYPE = 0x08;
const TAG_KV = 0x12;
const TAG_PREV_KV = 0x1a;

/** Returns the size of a put's event for a row of `rowBytes`, without its tag and length. */
const eventBytesOf = (rowBytes: number): number => 1 + varintLength(rowBytes) + rowBytes;
const framedBytesOf = (eventBytes: number): number => 1 + varintLength(eventBytes) + eventBytes;

/** Writes the fields before the row in a put's event; returns the offset for the row. */
function writePutPrefix(into: Uint8Array, offset: number, rowBytes: number): number {
  into[offset] = TAG_EVENTS;
  let at = writeVarint(into, offset + 1, eventBytesOf(rowBytes));
  into[at++] = TAG_KV;
  return writeVarint(into, at, rowBytes);
}

/** Appends the memory ranges of the events to `pieces`, and returns it. Adjacent events are merged. */
export function piecesOf(events: readonly WatchEvent[], pieces: Uint8Array[] = []): Uint8Array[] {
  for (let i = 0; i < events.length;) {
    const { memory, from, to } = events[i++] as WatchEvent;
    let end = to;
    while (i < events.length) {
      const next = events[i] as WatchEvent;
      if (next.memory !== memory || next.from !== end) break;
      end = next.to;
      i++;
    }
    pieces.push(from === 0 && end === memory.length ? memory : memory.subarray(from, end));
  }
  return pieces;
}

interface Pairs {
  readonly kv: KeyValue;
  readonly prevKv: KeyValue | undefined;
}

/** Event of a watcher. Compatible with {@link Event}, so that `Event.encode` accepts it. Shared and immutable. */
export class WatchEvent implements Event {
  readonly isDelete: boolean;
  /** Main revision of the change. */
  readonly modRevision: number;
  /** Location of the encoded event, including its tag and length as a field of WatchResponse. */
  readonly memory: Uint8Array;
  readonly from: number;
  readonly to: number;
  /** Decoded on demand; most events are only sent. */
  #decoded: Pairs | undefined;

  constructor(isDelete: boolean, modRevision: number, memory: Uint8Array, from: number, to: number) {
    this.isDelete = isDelete;
    this.modRevision = modRevision;
    this.memory = memory;
    this.from = from;
    this.to = to;
  }

  get type(): EventType {
    return this.isDelete ? EventType.Delete : EventType.Put;
  }

  /** For a deletion, only the key and the revision are set. */
  get kv(): KeyValue {
    return this.#decode().kv;
  }

  get prevKv(): KeyValue | undefined {
    return this.#decode().prevKv;
  }

  /** Approximate size of the event in memory and on the wire. */
  get sizeBytes(): number {
    return this.to - this.from + 16;
  }

  /** Returns the encoded mvccpb.Event, without tag and length. */
  get bytes(): Uint8Array {
    let at = this.from + 1;
    while ((this.memory[at] as number) >= 0x80) at++;
    return this.memory.subarray(at + 1, this.to);
  }

  /** Returns the stored row of a put. */
  get row(): Uint8Array {
    return this.#field(TAG_KV) ?? EMPTY_BYTES;
  }

  /** Returns a copy in separate memory, for watchers that get few of the adjacent events. */
  detached(): WatchEvent {
    const memory = allocateMemory(this.to - this.from);
    memory.set(this.memory.subarray(this.from, this.to), 0);
    return new WatchEvent(this.isDelete, this.modRevision, memory, 0, memory.length);
  }

  #decode(): Pairs {
    if (!this.#decoded) {
      const previous = this.#field(TAG_PREV_KV);
      this.#decoded = { kv: readKeyValue(this.row), prevKv: previous && readKeyValue(previous) };
    }
    return this.#decoded;
  }

  #field(tag: number): Uint8Array | undefined {
    const cursor = new VarintCursor(this.bytes);
    while (!cursor.isAtEnd) {
      const found = cursor.next();
      if (found === tag) return cursor.nextBytes();
      if (found === TAG_TYPE) cursor.next();
      else cursor.skip(cursor.next());
    }
    return undefined;
  }
}

export function sizeOfEvents(events: readonly WatchEvent[]): number {
  let bytes = 0;
  for (const event of events) bytes += event.sizeBytes;
  return bytes;
}

/**
 * Small events are written one after another into a block, so that {@link piecesOf} can merge them. An event keeps its
 * whole block in memory, so blocks are small, and do not come from the larger ones of Node's buffer pool.
 */
const BLOCK_BYTES = 8 * 1024;
let block = Buffer.alloc(0);
let blockUsed = 0;

/** Returns the offset of the reserved bytes in `block`, which it may replace. */
function reserveInBlock(bytes: number): number {
  if (blockUsed + bytes > block.length) {
    block = Buffer.allocUnsafeSlow(BLOCK_BYTES);
    blockUsed = 0;
  }
  blockUsed += bytes;
  return blockUsed - bytes;
}

function allocateMemory(bytes: number): Buffer {
  if (bytes >= BLOCK_BYTES / 2) return Buffer.allocUnsafeSlow(bytes);
  const from = reserveInBlock(bytes);
  return block.subarray(from, from + bytes);
}

function allocateEvent(isDelete: boolean, revision: number, bytes: number): WatchEvent {
  if (bytes >= BLOCK_BYTES / 2) return new WatchEvent(isDelete, revision, allocateMemory(bytes), 0, bytes);
  const from = reserveInBlock(bytes);
  return new WatchEvent(isDelete, revision, block, from, from + bytes);
}

/** Encodes an event from a row of the `key` table and, if needed, the previous row. */
export function encodeEvent(init: {
  readonly isDelete: boolean;
  readonly revision: number;
  readonly stored: Uint8Array;
  readonly prevStored?: Uint8Array | undefined;
}): WatchEvent {
  const { isDelete, revision, stored, prevStored } = init;
  const kv = isDelete
    ? encodeKeyValue({
        key: keyOfKeyValue(stored),
        createRevision: 0,
        modRevision: revision,
        version: 0,
        value: EMPTY_BYTES,
        lease: 0n,
      })
    : stored;
  const prevBytes = prevStored ? eventBytesOf(prevStored.length) : 0;
  const eventBytes = (isDelete ? 2 : 0) + eventBytesOf(kv.length) + prevBytes;
  const event = allocateEvent(isDelete, revision, framedBytesOf(eventBytes));
  const into = event.memory;
  into[event.from] = TAG_EVENTS;
  let at = writeVarint(into, event.from + 1, eventBytes);
  if (isDelete) {
    into[at++] = TAG_TYPE;
    into[at++] = EventType.Delete;
  }
  into[at++] = TAG_KV;
  at = writeVarint(into, at, kv.length);
  into.set(kv, at);
  at += kv.length;
  if (prevStored) {
    into[at++] = TAG_PREV_KV;
    at = writeVarint(into, at, prevStored.length);
    copyInto(into, at, prevStored);
  }
  return event;
}

/** Events of one write transaction, in order. */
export class EventLog {
  readonly #revision: number;
  readonly events: WatchEvent[] = [];
  /** User key of each event; owned by the caller and valid until the write has been delivered. */
  readonly keys: Uint8Array[] = [];
  /** Revision of the put that each event replaced, or 0. An object for each would enlarge a deletion of many keys. */
  readonly #replacedMains: number[] = [];
  readonly #replacedSubs: number[] = [];
  /** Memory for the next events; undefined before the first one. */
  #memory: Buffer | undefined;
  #used = 0;

  constructor(revision: number) {
    this.#revision = revision;
  }

  /** Adds a put whose row has `length` bytes; `others`: maximum number of changes still to come. */
  addPut(pair: KeyValue, length: number, others: number, replaced: Revision | undefined): void {
    const bytes = framedBytesOf(eventBytesOf(length));
    const memory = this.#reserve(bytes, others);
    const from = this.#used;
    writeKeyValue(memory, writePutPrefix(memory, from, length), pair);
    this.#used = from + bytes;
    this.#add(pair.key, new WatchEvent(false, this.#revision, memory, from, this.#used), replaced);
  }

  /** Adds a deletion; `stored` is its row, which contains only the key. */
  addDelete(key: Uint8Array, stored: Uint8Array, replaced: Revision): void {
    this.#add(key, encodeEvent({ isDelete: true, revision: this.#revision, stored }), replaced);
  }

  /** Returns the put that an event replaced; undefined for a new key. */
  replacedBy(index: number): Revision | undefined {
    const main = this.#replacedMains[index];
    return main ? { main, sub: this.#replacedSubs[index] as number } : undefined;
  }

  #add(key: Uint8Array, event: WatchEvent, replaced: Revision | undefined): void {
    this.#replacedMains.push(replaced?.main ?? 0);
    this.#replacedSubs.push(replaced?.sub ?? 0);
    this.keys.push(key);
    this.events.push(event);
  }

  /** Returns memory for an event. A new buffer is sized for `others` more events of similar size. */
  #reserve(bytes: number, others: number): Buffer {
    if (this.#memory && this.#memory.length - this.#used >= bytes) return this.#memory;
    this.#memory = allocateMemory(Math.max(bytes, Math.min(bytes * (1 + others), EVENT_MEMORY_BYTES)));
    this.#used = 0;
    return this.#memory;
  }
}
