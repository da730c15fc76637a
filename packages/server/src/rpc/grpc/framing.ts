/**
 * gRPC on HTTP/2 streams: messages with a prefix of five bytes, and the status as trailers. The texts of errors are
 * grpc-go's.
 */
import { gunzipSync } from "node:zlib";
import { Code } from "@etcd-ts/client/wire";
import { keepBytes } from "../../lib/bytes.ts";
import { RepeatedFields, type ServerStream } from "../http2/index.ts";
import { StatusError } from "../status.ts";
import { STATUS_TEXT_CHARS_MAX } from "../limits.ts";

/** Compression flag and length before each message. */
export const PREFIX_BYTES = 5;

const HEADERS = [":status", "200", "content-type", "application/grpc"];
const RESPONSE_HEADERS = new RepeatedFields(...HEADERS);
const OK_TRAILERS = new RepeatedFields("grpc-status", "0", "grpc-message", "");

export function sendHeaders(stream: ServerStream): void {
  stream.sendHeaders(RESPONSE_HEADERS);
}

export function messagePrefix(byteLength: number): Buffer {
  const prefix = Buffer.alloc(PREFIX_BYTES);
  prefix.writeUInt32BE(byteLength, 1);
  return prefix;
}

/** Sends a message of `byteLength` bytes. Returns false if the caller should wait for onDrain. */
export function writeMessage(stream: ServerStream, pieces: readonly Uint8Array[], byteLength: number): boolean {
  const frame = stream.beginData(PREFIX_BYTES + byteLength);
  if (!frame) return stream.write([messagePrefix(byteLength), ...pieces]);
  frame.uint8(0);
  frame.uint32(byteLength);
  for (const piece of pieces) frame.bytes(piece);
  return true;
}

export function finishOk(stream: ServerStream): void {
  stream.finish(stream.hasHeaders ? OK_TRAILERS : [...HEADERS, "grpc-status", "0"]);
}

/** Ends the call with an error. `headers` are sent if the response has not begun. */
export function finishWithError(stream: ServerStream, code: number, text: string, headers = HEADERS): void {
  const message = percentEncoded(text.substring(0, STATUS_TEXT_CHARS_MAX));
  const status = ["grpc-status", String(code), "grpc-message", message];
  stream.finishEarly(stream.hasHeaders ? status : [...headers, ...status]);
}

/** Encodes a status text for grpc-message: printable ASCII except `%` stays, the rest becomes percent-encoded UTF-8. */
function percentEncoded(text: string): string {
  if (/^[ -$&-~]*$/.test(text)) return text;
  let encoded = "";
  for (const byte of Buffer.from(text, "utf8")) {
    encoded +=
      byte >= 0x20 && byte <= 0x7e && byte !== 0x25
        ? String.fromCharCode(byte)
        : `%${byte.toString(16).toUpperCase().padStart(2, "0")}`;
  }
  return encoded;
}

/** Message, including its prefix, that arrives in several pieces. */
export class PartialMessage {
  #parts: Buffer[] = [];
  byteLength = 0;
  /** Number of pieces added so far. */
  pieces = 0;
  /** Length of the message without its prefix; undefined until the prefix is complete. */
  messageBytes: number | undefined;

  constructor(messageBytes?: number) {
    this.messageBytes = messageBytes;
  }

  /** Takes bytes up to the end of the prefix or, once the length is known, of the message. Returns their count. */
  add(bytes: Buffer): number {
    const end = PREFIX_BYTES + (this.messageBytes ?? 0);
    const part = keepBytes(bytes.subarray(0, end - this.byteLength));
    this.#parts.push(part);
    this.pieces++;
    this.byteLength += part.length;
    if (this.messageBytes === undefined && this.byteLength === PREFIX_BYTES) {
      this.messageBytes = this.join().readUInt32BE(1);
    }
    return part.length;
  }

  get isComplete(): boolean {
    return this.messageBytes !== undefined && this.byteLength === PREFIX_BYTES + this.messageBytes;
  }

  join(): Buffer {
    if (this.#parts.length > 1) this.#parts = [Buffer.concat(this.#parts)];
    return this.#parts[0] as Buffer;
  }
}

/** Decompresses a message whose compression flag is set. */
export function decompress(flag: number, payload: Buffer, encoding: string | undefined, bytesMax: number): Buffer {
  if (flag !== 1) throw new StatusError(Code.Internal, `grpc: received unexpected payload format ${flag}`);
  if (encoding === undefined || encoding === "identity") {
    throw new StatusError(Code.Internal, "grpc: compressed flag set with identity or empty encoding");
  }
  if (encoding !== "gzip") {
    const text = `grpc: Decompressor is not installed for grpc-encoding ${JSON.stringify(encoding)}`;
    throw new StatusError(Code.Unimplemented, text);
  }
  try {
    return gunzipSync(payload, { maxOutputLength: bytesMax });
  } catch (error) {
    const isTooLarge = (error as NodeJS.ErrnoException).code === "ERR_BUFFER_TOO_LARGE";
    throw isTooLarge
      ? new StatusError(
          Code.ResourceExhausted,
          `grpc: received message after decompression larger than max (${bytesMax + 1} vs. ${bytesMax})`,
        )
      : new StatusError(Code.Internal, `grpc: failed to decompress the received message ${(error as Error).message}`);
  }
}
