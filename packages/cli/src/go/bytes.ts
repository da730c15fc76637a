// Strings that can hold arbitrary bytes. Arguments, and strings written with Go escapes, may contain bytes that are not
// valid UTF-8. A string represents such a byte as the lone surrogate U+DC00 + byte (like Python's surrogateescape),
// which survives all string operations; `toBytes` converts it back.
import { isUtf8 } from "node:buffer";

const LONE_SURROGATE = /[\udc80-\udcff]/;

/** Encodes a string as UTF-8; surrogates as described above become single bytes. */
export function toBytes(text: string): Uint8Array {
  if (!LONE_SURROGATE.test(text)) return Buffer.from(text, "utf8");
  const parts: Uint8Array[] = [];
  for (const character of text) {
    const code = character.charCodeAt(0);
    const isByte = character.length === 1 && code >= 0xdc80 && code <= 0xdcff;
    parts.push(isByte ? Uint8Array.of(code - 0xdc00) : Buffer.from(character, "utf8"));
  }
  return Buffer.concat(parts);
}

/** The inverse of `toBytes`. Like Go, treats only the first byte of an invalid sequence as invalid. */
export function fromBytes(bytes: Uint8Array): string {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  if (isUtf8(buffer)) return buffer.toString("utf8");
  let text = "";
  for (let at = 0; at < buffer.length; ) {
    const lead = buffer[at] as number;
    const length = lead < 0xe0 ? 2 : lead < 0xf0 ? 3 : 4;
    if (lead >= 0xc2 && isUtf8(buffer.subarray(at, at + length))) {
      text += buffer.toString("utf8", at, at + length);
      at += length;
    } else {
      text += String.fromCharCode(lead < 0x80 ? lead : 0xdc00 + lead);
      at++;
    }
  }
  return text;
}
