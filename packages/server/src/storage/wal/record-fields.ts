/** Compares a record with its type, which the CRC does not cover. */
import type { Record } from "../../pb/walpb.ts";
import { RecordType } from "./record-buffer.ts";

// Protobuf tags of the fields of each record type.
export const METADATA_TAGS = [0x08, 0x10];
export const HARD_STATE_TAGS = [0x08, 0x10, 0x18];
export const SNAPSHOT_TAGS = [0x08, 0x10, 0x1a];
export const ENTRY_TAGS = [0x08, 0x10, 0x18, 0x22];

/** Returns whether a message has no other fields than these. Any may be absent: etcd 3.7 omits those that are 0. */
export function hasOnlyFields(data: Uint8Array, tags: readonly number[]): boolean {
  let at = 0;
  while (at < data.length) {
    const tag = data[at++] as number;
    if (!tags.includes(tag)) return false;
    let value = 0;
    for (let scale = 1, byte = 0x80; byte >= 0x80; scale *= 128) {
      byte = data[at++] ?? 0;
      value += (byte & 0x7f) * scale;
    }
    if ((tag & 7) === 2) at += value;
  }
  return at === data.length;
}

const TAGS_BY_TYPE: ReadonlyMap<number, readonly number[]> = new Map([
  [RecordType.crc, []],
  [RecordType.metadata, METADATA_TAGS],
  [RecordType.state, HARD_STATE_TAGS],
  [RecordType.snapshot, SNAPSHOT_TAGS],
  [RecordType.entry, ENTRY_TAGS],
]);

/** Returns whether a record has the fields of its type. */
export function fitsItsType({ type, data = new Uint8Array(0) }: Record): boolean {
  const tags = TAGS_BY_TYPE.get(type);
  return tags !== undefined && hasOnlyFields(data, tags);
}
