// Strings that can hold arbitrary bytes. Arguments, and strings written with Go escapes, may contain bytes that are not
// valid UTF-8. A string represents such a byte as the lone surrogate U+DC00 + byte (like Python's surrogateescape),
// which survives all string operations; `toBytes` converts it back.
import { isUtf8 } from "node:buffer";

const LONE_SURROGATE = /[\udc80-\udcff]/;

/** Encodes a string as UTF-8; surrogates as described above become single bytes. */
export function toBytes(text: string): Uint8Array {
  if (!LONE_SURROGATE.test(text)) return Buffer.from(text, "utf8");
  // The length is an upper bound: it counts three bytes for each lone surrogate.
  const bytes = Buffer.allocUnsafe(Buffer.byteLength(text));
  let length = 0;
  let from = 0;
  for (const { index } of text.matchAll(/[\udc80-\udcff]/gu)) {
    if (index > from) length += bytes.write(text.slice(from, index), length);
    bytes[length++] = text.charCodeAt(index) - 0xdc00;
    from = index + 1;
  }
  return bytes.subarray(0, length + bytes.write(text.slice(from), length));
}

/** The inverse of `toBytes`. Like Go, treats only the first byte of an invalid sequence as invalid. */
export function fromBytes(bytes: Uint8Array): string {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  if (isUtf8(buffer)) return buffer.toString("utf8");
  const units = Buffer.allocUnsafe(2 * buffer.length);
  let size = 0;
  for (let at = 0; at < buffer.length;) {
    const lead = buffer[at] as number;
    const length = lead < 0xe0 ? 2 : lead < 0xf0 ? 3 : 4;
    const isSequence = lead >= 0xc2 && ((buffer[at + 1] ?? 0) & 0xc0) === 0x80;
    if (isSequence && isUtf8(buffer.subarray(at, at + length))) {
      size += units.write(buffer.toString("utf8", at, at + length), size, "utf16le");
      at += length;
    } else {
      size = units.writeUInt16LE(lead < 0x80 ? lead : 0xdc00 + lead, size);
      at++;
    }
  }
  return units.toString("utf16le", 0, size);
}
