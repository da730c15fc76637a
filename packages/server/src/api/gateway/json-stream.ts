/**
 * Converts encoded messages to JSON one part at a time, so that a large response does not block other requests and
 * need not be held in memory as one string.
 */
import type { Codec, FieldInfo } from "@etcd-ts/client/wire";
import { toJson } from "./json.ts";

/** Encoded bytes converted in one go, which takes a few milliseconds. */
export const JSON_PART_BYTES = 64 * 1024;
/** Maximum size of two varints: a field's tag and its length. */
const FIELD_HEAD_BYTES = 20;

interface Field {
  readonly info: FieldInfo;
  readonly valueAt: number;
  readonly end: number;
}

function varintAt(bytes: Uint8Array, from: number): { readonly value: number; readonly end: number } | undefined {
  let value = 0;
  let scale = 1;
  for (let at = from; at < bytes.length; at++) {
    const byte = bytes[at] as number;
    value += (byte & 0x7f) * scale;
    scale *= 128;
    if (byte < 0x80) return { value, end: at + 1 };
  }
  return undefined;
}

/**
 * Reads the header of the field at `at`, or returns undefined if it is incomplete. etcd's messages only use varints and
 * length-delimited fields.
 */
function fieldAt(codec: Codec<unknown>, bytes: Uint8Array, at: number): Field | undefined {
  const tag = varintAt(bytes, at);
  const next = tag && varintAt(bytes, tag.end);
  if (!tag || !next) return undefined;
  const info = codec.fields.find(({ number }) => number === Math.floor(tag.value / 8));
  if (!info) throw new Error(`${codec.typeName} has no field with tag ${tag.value}`);
  return tag.value % 8 === 2
    ? { info, valueAt: next.end, end: next.end + next.value }
    : { info, valueAt: tag.end, end: next.end };
}

/**
 * Yields the JSON of one message in parts. `pieces` are its encoded bytes, with fields in the order of their numbers,
 * as all encoders here write them.
 */
export async function* jsonParts(
  codec: Codec<unknown>,
  pieces: Iterable<Uint8Array> | AsyncIterable<Uint8Array>,
): AsyncGenerator<string> {
  let isEmpty = true;
  /** The repeated field whose closing `]` is not written yet. */
  let openList: FieldInfo | undefined;

  /** Returns the text that precedes the next value, which belongs to the field `info`. */
  const before = (info: FieldInfo): string => {
    if (openList === info) return ",";
    const text = `${openList ? "]" : ""}${isEmpty ? "{" : ","}"${info.name}":${info.isRepeated ? "[" : ""}`;
    isEmpty = false;
    openList = info.isRepeated ? info : undefined;
    return text;
  };

  /** Yields the JSON of the complete fields in `bytes`. Returns the next field's offset and required size. */
  async function* take(bytes: Buffer): AsyncGenerator<string, { readonly from: number; readonly needed: number }> {
    let from = 0;
    for (;;) {
      // Decode consecutive fields together until they fill a part.
      const first = fieldAt(codec, bytes, from);
      if (!first || first.end > bytes.length) return { from, needed: (first?.end ?? from + FIELD_HEAD_BYTES) - from };
      const { info } = first;
      if (info.type === "message" && first.end - from > JSON_PART_BYTES) {
        yield before(info);
        yield* jsonParts((info.message as () => Codec<unknown>)(), [bytes.subarray(first.valueAt, first.end)]);
        from = first.end;
        continue;
      }
      let last = first;
      while (last.end - from < JSON_PART_BYTES) {
        const next = fieldAt(codec, bytes, last.end);
        if (!next || next.end > bytes.length) break;
        last = next;
      }
      const json = toJson(codec, codec.decode(bytes.subarray(from, last.end)) as never);
      const start = `{"${info.name}":${info.isRepeated ? "[" : ""}`;
      const text = before(info) + json.substring(start.length, json.length - (last.info.isRepeated ? 2 : 1));
      openList = last.info.isRepeated ? last.info : undefined;
      from = last.end;
      yield text;
    }
  }

  let waiting: Uint8Array[] = [];
  let waitingBytes = 0;
  let neededBytes = JSON_PART_BYTES;
  for await (const piece of pieces) {
    waiting.push(piece);
    waitingBytes += piece.length;
    if (waitingBytes < neededBytes) continue;
    const bytes = Buffer.concat(waiting, waitingBytes);
    const { from, needed } = yield* take(bytes);
    waiting = [bytes.subarray(from)];
    waitingBytes = bytes.length - from;
    neededBytes = Math.max(needed, JSON_PART_BYTES);
  }
  const { from } = yield* take(Buffer.concat(waiting, waitingBytes));
  if (from !== waitingBytes) throw new Error(`a ${codec.typeName} ends inside a field`);
  yield `${openList ? "]" : ""}${isEmpty ? "{" : ""}}`;
}
