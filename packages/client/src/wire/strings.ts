/**
 * Conversion of string fields. etcd 3.5 stores and returns strings that are not valid UTF-8. To preserve them, each
 * byte that is not part of a UTF-8 sequence is decoded as the lone surrogate U+DC80 + (byte - 0x80) and encoded back to
 * that byte. Code that prints well-formed text must replace lone surrogates.
 */
import { isUtf8 } from "node:buffer";

/** Returns the wire bytes of a string field. */
export function stringBytes(text: string): Uint8Array {
  return /\p{Surrogate}/u.test(text) ? encodeInvalidUtf8(text) : Buffer.from(text, "utf8");
}

/** Returns the text of a string field's bytes; the inverse of {@link stringBytes}. */
export function bytesString(bytes: Uint8Array): string {
  return isUtf8(bytes)
    ? Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("utf8")
    : decodeInvalidUtf8(bytes);
}

/**
 * Decodes valid UTF-8 sequences, and every other byte as a lone surrogate. Anyone can send megabytes of such text, so
 * this function and its inverse allocate nothing per character.
 */
export function decodeInvalidUtf8(bytes: Uint8Array): string {
  const units = Buffer.allocUnsafe(2 * bytes.length);
  const view = new DataView(units.buffer, units.byteOffset, units.length);
  let end = 0;
  for (let at = 0; at < bytes.length; end += 2) {
    const first = bytes[at] as number;
    let code = first < 0x80 ? first : codePointAt(bytes, at);
    at += code < 0 ? 1 : utf8Length(code);
    if (code < 0) code = 0xdc00 + first;
    else if (code > 0xffff) {
      view.setUint16(end, 0xd800 + ((code - 0x10000) >> 10), true);
      end += 2;
      code = 0xdc00 + (code & 0x3ff);
    }
    view.setUint16(end, code, true);
  }
  return units.toString("utf16le", 0, end);
}

function utf8Length(code: number): number {
  if (code < 0x800) return code < 0x80 ? 1 : 2;
  return code < 0x10000 ? 3 : 4;
}

const isSurrogate = (code: number): boolean => code >= 0xd800 && code <= 0xdfff;

/** Returns the code point of the UTF-8 sequence of two to four bytes at `at`; -1 if there is none. */
function codePointAt(bytes: Uint8Array, at: number): number {
  const first = bytes[at] as number;
  // The number of leading 1 bits in the first byte is the length of the sequence.
  const size = Math.clz32(~first << 24);
  if (size < 2 || size > 4 || at + size > bytes.length) return -1;
  let code = first & (0x7f >> size);
  for (let i = 1; i < size; i++) {
    const byte = bytes[at + i] as number;
    if ((byte & 0xc0) !== 0x80) return -1;
    code = (code << 6) | (byte & 0x3f);
  }
  return utf8Length(code) === size && code <= 0x10ffff && !isSurrogate(code) ? code : -1;
}

export function encodeInvalidUtf8(text: string): Uint8Array {
  const bytes = Buffer.allocUnsafe(3 * text.length);
  let end = 0;
  for (let at = 0; at < text.length; at++) {
    let code = text.codePointAt(at) as number;
    if (code < 0x80 || (code >= 0xdc80 && code <= 0xdcff)) {
      bytes[end++] = code & 0xff;
      continue;
    }
    if (code > 0xffff) at++;
    else if (isSurrogate(code)) code = 0xfffd;
    const size = utf8Length(code);
    bytes[end++] = (0xff00 >> size) | (code >> (6 * (size - 1)));
    for (let i = size - 2; i >= 0; i--) bytes[end++] = 0x80 | ((code >> (6 * i)) & 0x3f);
  }
  return Buffer.from(bytes.subarray(0, end));
}
