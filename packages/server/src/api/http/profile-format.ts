/**
 * Encoder for pprof's format (`profile.proto`), which `go tool pprof`, speedscope, Parca and Pyroscope read. It writes
 * only the fields that these tools need.
 */
import { gzipSync } from "node:zlib";

export interface ProfileFunction {
  readonly name: string;
  readonly file: string;
  /** Starts at 1; 0 if unknown. */
  readonly line: number;
}

export interface ProfileSample {
  /** Innermost function first. */
  readonly stack: readonly ProfileFunction[];
  /** One value per type of the profile. */
  readonly values: readonly number[];
}

export interface ProfileContent {
  readonly types: readonly { readonly type: string; readonly unit: string }[];
  readonly samples: Iterable<ProfileSample>;
  /** Sampling period in the unit of the last type. */
  readonly period: number;
  readonly startedMs: number;
  readonly durationMs?: number;
}

/** Encodes a varint; negative values as 64-bit two's complement. */
function varint(value: number): number[] {
  const bytes: number[] = [];
  let rest = BigInt.asUintN(64, BigInt(Math.round(value)));
  for (; rest >= 0x80n; rest >>= 7n) bytes.push(Number(rest & 0x7fn) | 0x80);
  bytes.push(Number(rest));
  return bytes;
}

/** Encodes an integer field, which is omitted if it is 0. */
function integer(field: number, value: number): number[] {
  return value === 0 ? [] : [field * 8, ...varint(value)];
}

/** Encodes a length-delimited field: a string, a packed list or a message. */
function delimited(field: number, ...parts: readonly number[][]): number[] {
  const length = parts.reduce((sum, part) => sum + part.length, 0);
  return [field * 8 + 2].concat(varint(length), ...parts);
}

export function encodeProfile({ types, samples, period, startedMs, durationMs = 0 }: ProfileContent): Buffer {
  const strings = new Map([["", 0]]);
  /** Encodes a field that refers to the string table. */
  const text = (field: number, value: string): number[] => {
    const index = strings.get(value) ?? strings.size;
    strings.set(value, index);
    return integer(field, index);
  };
  const fields = types.map(({ type, unit }) => delimited(1, text(1, type), text(2, unit)));

  // Each function has one location, with the same ID.
  const ids = new Map<string, number[]>();
  const encodedLocationId = ({ name, file, line }: ProfileFunction): number[] => {
    const key = `${name}\0${file}\0${line}`;
    const known = ids.get(key);
    if (known) return known;
    const id = ids.size + 1;
    ids.set(key, varint(id));
    fields.push(delimited(4, integer(1, id), integer(2, 1), delimited(4, integer(1, id), integer(2, line))));
    fields.push(delimited(5, integer(1, id), text(2, name), text(3, name), text(4, file), integer(5, line)));
    return varint(id);
  };
  for (const { stack, values } of samples) {
    const locations = stack.map(encodedLocationId);
    fields.push(delimited(2, delimited(1, ...locations), delimited(2, ...values.map(varint))));
  }
  // A single mapping, marked as having function names: tools then do not look for symbols elsewhere.
  fields.push(delimited(3, integer(1, 1), text(5, "etcd"), integer(7, 1), integer(8, 1), integer(9, 1)));
  fields.push(integer(9, startedMs * 1e6), integer(10, durationMs * 1e6));
  const last = types.at(-1);
  if (last) fields.push(delimited(11, text(1, last.type), text(2, last.unit)), integer(12, period));
  for (const value of strings.keys()) fields.push(delimited(6, [...Buffer.from(value)]));
  return gzipSync(Buffer.concat(fields.map((bytes) => Buffer.from(bytes))));
}
