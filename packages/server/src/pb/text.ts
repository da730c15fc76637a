/**
 * Formats messages on one line like Go's protobuf: `key:"k" range_end:"l" limit:1 `. Used in the log lines of slow
 * requests, which omit values and passwords.
 */
import type { Codec, Compare, FieldInfo, Init, RequestOp, TxnRequest } from "@etcd-ts/client/wire";
import { Compare as CompareCodec, PutRequest, RequestOp as RequestOpCodec } from "@etcd-ts/client/wire";
import { EMPTY_BYTES, utf8Bytes } from "../lib/bytes.ts";
import { varintLength } from "./varint.ts";

/** Quoting is slow, so long keys and transactions are cut off. */
const QUOTED_BYTES_MAX = 512;
const TXN_CHARS_MAX = 8 * 1024;

const escapes: Readonly<Record<number, string>> = { 9: "\\t", 10: "\\n", 13: "\\r", 34: '\\"', 92: "\\\\" };

function quotedBytes(bytes: Uint8Array): string {
  let text = '"';
  for (const byte of bytes.subarray(0, QUOTED_BYTES_MAX)) {
    text +=
      escapes[byte] ??
      (byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : `\\${byte.toString(8).padStart(3, "0")}`);
  }
  return bytes.length > QUOTED_BYTES_MAX ? `${text}"...` : `${text}"`;
}

function scalarText(field: FieldInfo, value: unknown): string {
  switch (field.type) {
    case "bytes":
      return quotedBytes(value as Uint8Array);
    case "string":
      return quotedBytes(utf8Bytes(String(value).substring(0, QUOTED_BYTES_MAX + 1)));
    case "enum":
      return field.enum?.nameOf[Number(value)] ?? String(value);
    default:
      return String(value);
  }
}

function isZero(value: unknown): boolean {
  return value === undefined || value === 0 || value === 0n || value === false || (value as string).length === 0;
}

/** Formats the fields in declaration order, each followed by a blank; omits zero values. */
export function textOf<T>(codec: Codec<T>, message: Init<T>): string {
  const plain = message as Readonly<Record<string, unknown>>;
  let text = "";
  for (const field of codec.fields) {
    let value: unknown;
    if (field.oneof === undefined) {
      value = plain[field.key];
      if (field.type === "message" ? value === undefined : isZero(value)) continue;
    } else {
      const union = plain[field.oneof] as { readonly kind: string; readonly value: unknown } | undefined;
      if (union?.kind !== field.key) continue;
      value = union.value;
    }
    for (const item of field.isRepeated ? (value as readonly unknown[]) : [value]) {
      text += field.message
        ? `${field.name}:<${textOf(field.message(), item as never)}> `
        : `${field.name}:${scalarText(field, item)} `;
    }
  }
  return text;
}

/** Returns the encoded size without copying the value. */
export function putSize(put: PutRequest): number {
  const { length } = put.value;
  const rest = PutRequest.encode({ ...put, value: EMPTY_BYTES }).length;
  return length === 0 ? rest : rest + 1 + varintLength(length) + length;
}

/** Formats a put with the size of its value instead of the value. */
export function putText(put: Init<PutRequest>): string {
  let text = "";
  if (put.key?.length) text += `key:${quotedBytes(put.key)} `;
  if (put.value?.length) text += `value_size:${put.value.length} `;
  if (put.lease) text += `lease:${put.lease} `;
  if (put.prevKv) text += "prev_kv:true ";
  if (put.ignoreValue) text += "ignore_value:true ";
  if (put.ignoreLease) text += "ignore_lease:true ";
  return text;
}

function compareText(compare: Init<Compare>): string {
  if (compare.targetUnion?.kind !== "value") return textOf(CompareCodec, compare);
  const { value } = compare.targetUnion;
  let text = textOf(CompareCodec, { ...compare, targetUnion: undefined, rangeEnd: undefined });
  if (value.length > 0) text += `value_size:${value.length} `;
  if (compare.rangeEnd?.length) text += `range_end:${quotedBytes(compare.rangeEnd)} `;
  return text;
}

function opText(op: Init<RequestOp>, charsMax: number): string {
  switch (op.request?.kind) {
    case "requestPut":
      return `request_put:<${putText(op.request.value)}>`;
    case "requestTxn":
      return `request_txn:<${txnText(op.request.value, charsMax)}>`;
    default:
      return textOf(RequestOpCodec, op);
  }
}

/** Omits the comparisons and operations that would begin after `charsMax` characters. */
export function txnText(txn: Init<TxnRequest>, charsMax = TXN_CHARS_MAX): string {
  let charsLeft = charsMax;
  const join = <T>(items: readonly T[] | undefined, format: (item: T, charsMax: number) => string): string => {
    const parts: string[] = [];
    for (const item of items ?? []) {
      if (charsLeft <= 0) return [...parts, "..."].join(" ");
      const part = format(item, charsLeft);
      charsLeft -= part.length;
      parts.push(part);
    }
    return parts.join(" ");
  };
  const compare = join(txn.compare, compareText);
  return `compare:<${compare}> success:<${join(txn.success, opText)}> failure:<${join(txn.failure, opText)}>`;
}
