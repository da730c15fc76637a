// The content of a frame before compression: a sequence of records, each a byte for its kind, a length, and its bytes.

const REVISION = 1;
const PUT = 2;
const DELETION = 3;
const LEASES = 4;
const RECORD_START_BYTES = 5;

/** All changes of one revision. */
export interface Change {
  readonly kind: "change";
  readonly revision: number;
  /** When the writer received it. */
  readonly timeMs: number;
  /** `stored` is an encoded KeyValue as etcd stores it: for a deletion, only the key. */
  readonly events: { readonly isDeletion: boolean; readonly stored: Uint8Array }[];
}

/** What the writer has learned about leases by the end of a frame. IDs are in decimal. */
export interface LeaseRecord {
  readonly kind: "leases";
  readonly timeMs: number;
  /** Time to live in seconds by ID. */
  readonly granted: Readonly<Record<string, number>>;
  readonly ended: readonly string[];
  /** All leases that exist; written when a writer starts, because it cannot tell which have ended. */
  readonly all?: readonly string[] | undefined;
}

export type Recorded = Change | LeaseRecord;

function addRecord(pieces: Uint8Array[], kind: number, bytes: Uint8Array): void {
  const start = Buffer.allocUnsafe(RECORD_START_BYTES);
  start[0] = kind;
  start.writeUInt32BE(bytes.length, 1);
  pieces.push(start, bytes);
}

export function addChange(pieces: Uint8Array[], { revision, timeMs, events }: Change): void {
  const numbers = Buffer.allocUnsafe(16);
  numbers.writeBigUInt64BE(BigInt(revision));
  numbers.writeBigUInt64BE(BigInt(timeMs), 8);
  addRecord(pieces, REVISION, numbers);
  for (const { isDeletion, stored } of events) addRecord(pieces, isDeletion ? DELETION : PUT, stored);
}

export function addLeases(pieces: Uint8Array[], { kind: _, ...leases }: LeaseRecord): void {
  addRecord(pieces, LEASES, Buffer.from(JSON.stringify(leases)));
}

export function decodeContent(content: Buffer): Recorded[] {
  const recorded: Recorded[] = [];
  const numberAt = (at: number): number => content.readUInt32BE(at) * 2 ** 32 + content.readUInt32BE(at + 4);
  let events: Change["events"] = [];
  for (let at = 0; at < content.length; ) {
    const kind = content[at];
    const start = at + RECORD_START_BYTES;
    at = start + content.readUInt32BE(at + 1);
    if (kind === REVISION) {
      events = [];
      recorded.push({ kind: "change", revision: numberAt(start), timeMs: numberAt(start + 8), events });
    } else if (kind === LEASES) {
      recorded.push({ ...JSON.parse(content.toString("utf8", start, at)), kind: "leases" });
    } else if (kind === PUT || kind === DELETION) {
      events.push({ isDeletion: kind === DELETION, stored: content.subarray(start, at) });
    } else throw new RangeError(`unknown kind of record ${kind}`);
  }
  return recorded;
}
