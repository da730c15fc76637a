/** The types and functions that the generated codecs (scripts/generate/generate-wire.mjs) import. */
import { Reader } from "./reader.ts";
import { WireError } from "./wire-error.ts";
import { Writer } from "./writer.ts";

export { EMPTY_BYTES } from "./reader.ts";
export type { Reader, Writer };

/**
 * A non-repeated message field may still occur more than once on the wire. This limits the extra occurrences in one
 * decode, because each of them re-encodes the field's earlier value.
 */
const REPEATS_MAX = 16;

/** Input of `encode` and `create`: every field is optional, at every depth. */
export type Init<T> = T extends Uint8Array | bigint | number | string | boolean | undefined | null
  ? T
  : T extends readonly (infer U)[]
    ? readonly Init<U>[]
    : T extends { kind: infer K; value: infer V }
      ? { readonly kind: K; readonly value: Init<V> }
      : { readonly [K in keyof T]?: Init<T[K]> | undefined };

export type ScalarType = "bool" | "bytes" | "string" | "int32" | "int64" | "uint32" | "uint64";

/** Names and numbers of an enum's values, as in the .proto file. */
export interface EnumInfo {
  /** For example `etcdserverpb.RangeRequest.SortOrder`. */
  readonly typeName: string;
  readonly numberOf: Readonly<Record<string, number>>;
  readonly nameOf: Readonly<Record<number, string>>;
}

/** Descriptor of one message field; used by the JSON gateway and by printers. */
export interface FieldInfo {
  /** Name in the .proto file, such as `range_end`. */
  readonly name: string;
  /** Name in JSON, such as `rangeEnd`; names that already contain upper case are unchanged (`ID`, `peerURLs`). */
  readonly jsonName: string;
  /** Property of the decoded message; for a member of a oneof, its `kind`. */
  readonly key: string;
  readonly number: number;
  readonly type: ScalarType | "enum" | "message";
  /** For 64-bit integers: true for bigint, false for a number that saturates at the safe integer limits. */
  readonly isBigint: boolean;
  readonly isRepeated: boolean;
  /** Whether absent and empty are distinct; an absent field is then `undefined`. */
  readonly hasPresence: boolean;
  /** Property that holds `{ kind, value }` if the field belongs to a oneof. */
  readonly oneof: string | undefined;
  readonly enum: EnumInfo | undefined;
  readonly message: (() => Codec<unknown>) | undefined;
}

/** Encoder, decoder and descriptor of one message type. */
export interface Codec<T> {
  /** For example `etcdserverpb.PutRequest`. */
  readonly typeName: string;
  /** In the order of the .proto file. */
  readonly fields: readonly FieldInfo[];
  /** Returns a complete message; fields missing in `init` are zero, empty or undefined. */
  create(init?: Init<T>): T;
  /** Returns a new Buffer that the caller owns. */
  encode(init: Init<T>): Uint8Array;
  /** Throws {@link WireError}. `bytes` fields of the result are views of the input. */
  decode(bytes: Uint8Array): T;
  /** For generated code. */
  write(writer: Writer, init: Init<T>): void;
  /** For generated code: reads up to the position `end`. */
  read(reader: Reader, end: number): T;
}

/**
 * Reads another occurrence of a singular message field. Protobuf requires the occurrences to be merged, which is the
 * same as decoding their concatenated bytes.
 */
export function readAgain<T>(codec: Codec<T>, before: T, reader: Reader, end: number): T {
  if (++reader.repeats > REPEATS_MAX) throw new WireError(`${codec.typeName} is repeated too often`);
  const first = codec.encode(before as Init<T>);
  const joined = new Uint8Array(first.length + (end - reader.pos));
  joined.set(first);
  joined.set(reader.buf.subarray(reader.pos, end), first.length);
  reader.pos = end;
  const again = new Reader(joined);
  again.depth = reader.depth;
  again.fieldsLeft = reader.fieldsLeft;
  again.numbersLeft = reader.numbersLeft;
  again.repeats = reader.repeats;
  const message = codec.read(again, again.limit);
  reader.fieldsLeft = again.fieldsLeft;
  reader.numbersLeft = again.numbersLeft;
  reader.repeats = again.repeats;
  return message;
}

const shared = new Writer();

/** Encodes with one shared writer; encoding is synchronous, so one is enough. */
export function encodeWith<T>(codec: Codec<T>, init: Init<T>): Uint8Array {
  shared.reset();
  codec.write(shared, init);
  return shared.finish();
}

/** Decodes a message. For `fieldsMax`, see {@link Reader.limitFields}. */
export function decodeWith<T>(codec: Pick<Codec<T>, "read">, bytes: Uint8Array, fieldsMax?: number): T {
  const reader = new Reader(bytes);
  if (fieldsMax !== undefined) reader.limitFields(fieldsMax);
  return codec.read(reader, reader.limit);
}
