// A client connection with minimal CPU cost: encodes and decodes HTTP/2 frames directly on a socket, with gRPC on top.
//
// It assumes that the server follows the protocol. The client accepts data at any rate (its flow-control windows are
// 1 GB), answers pings, and decodes only the parts of a response that the caller listens for.
import { readFileSync } from "node:fs";
import { connect } from "node:net";
import { connect as connectTls, createSecureContext } from "node:tls";
import { BlockReader, BlockWriter } from "./hpack.mjs";

const PREFACE = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "latin1");
const DATA = 0;
const HEADERS = 1;
const RST_STREAM = 3;
const SETTINGS = 4;
const PING = 6;
const GOAWAY = 7;
const WINDOW_UPDATE = 8;
const CONTINUATION = 9;
const END_STREAM = 1;
const ACK = 1;
const END_HEADERS = 4;
const HEADER_BYTES = 9;
const PREFIX_BYTES = 5;
const WINDOW_BYTES = 2 ** 30;
const FRAME_BYTES_MAX = 16_384;
const SLAB_BYTES = 256 * 1024;
const READ_BYTES = 1024 * 1024;

/** All connections read into the same buffer; data that is kept must be copied. */
const readBuffer = Buffer.allocUnsafeSlow(READ_BYTES);

/**
 * TLS contexts, cached because creating one takes longer than a handshake. The key is a cluster's settings, because the
 * next round has another certificate at the same path.
 */
const contexts = new WeakMap();

/** Returns TLS options that use one self-signed certificate as server, client and CA certificate. */
function credentials(tls) {
  if (!contexts.has(tls)) {
    const { certFile, keyFile } = tls;
    const cert = readFileSync(certFile);
    // Use the same curve as Go clients. The system's OpenSSL configuration may prefer one that takes milliseconds.
    contexts.set(tls, createSecureContext({ cert, ca: cert, key: readFileSync(keyFile), ecdhCurve: "X25519" }));
  }
  return { secureContext: contexts.get(tls), ALPNProtocols: ["h2"] };
}

/** Adds the gRPC length prefix to a protobuf message. */
export function framed(message) {
  const bytes = Buffer.allocUnsafe(PREFIX_BYTES + message.length);
  bytes[0] = 0;
  bytes.writeUInt32BE(message.length, 1);
  bytes.set(message, PREFIX_BYTES);
  return bytes;
}

/** Passes the complete messages in `bytes[start..end)` to the call. Returns the offset after them. */
function emitMessages(call, bytes, start, end) {
  let at = start;
  while (end - at >= PREFIX_BYTES) {
    const next = at + PREFIX_BYTES + bytes.readUInt32BE(at + 1);
    if (next > end) break;
    call.onMessage(bytes, at + PREFIX_BYTES, next);
    at = next;
  }
  return at;
}

/**
 * A gRPC connection. Each call has a listener: `onMessage(bytes, start, end)` receives each message, and
 * `onEnd(status, text)` is called once. If the listener has no `onMessage`, messages are not reassembled.
 */
export class Connection {
  #socket;
  #reader = new BlockReader();
  #writer;
  #calls = new Map();
  #nextId = 1;
  #slab = Buffer.allocUnsafeSlow(SLAB_BYTES);
  #start = 0;
  #at = 0;
  #isReading = false;
  #flushIsDue = false;
  #partialFrame;
  /** Payload bytes of the current DATA frame that have not arrived yet. */
  #dataLeft = 0;
  #dataCall;
  #dataEnds = false;
  #unackedBytes = 0;
  #sendWindow = 65_535;
  #peerStreamWindow = 65_535;
  #waiting = [];
  #block;
  #closed;

  static open({ host, port, tls }) {
    return new Promise((resolve, reject) => {
      const connection = new Connection();
      connection.#writer = new BlockWriter(`${host}:${port}`);
      const socket = (tls ? connectTls : connect)({
        host,
        port,
        ...(tls && credentials(tls)),
        onread: {
          buffer: readBuffer,
          callback: (length) => {
            connection.#read(readBuffer, length);
            return true;
          },
        },
      });
      socket.setNoDelay(true);
      connection.#socket = socket;
      socket.once(tls ? "secureConnect" : "connect", () => resolve(connection));
      socket.on("error", (error) => {
        reject(error);
        connection.#fail(error);
      });
      socket.on("close", () => connection.#fail(new Error("the connection was closed")));
      connection.#sendPreface();
    });
  }

  close() {
    this.#closed = true;
    this.#socket.destroy();
  }

  #fail(error) {
    if (this.#closed) return;
    this.#closed = true;
    for (const call of this.#calls.values()) call.onEnd(14, error.message);
    this.#calls.clear();
  }

  #sendPreface() {
    this.#reserve(PREFACE.length + 64);
    this.#slab.set(PREFACE, this.#at);
    this.#at += PREFACE.length;
    this.#header(12, SETTINGS, 0, 0);
    this.#uint16(2); // push disabled
    this.#uint32(0);
    this.#uint16(4); // initial window
    this.#uint32(WINDOW_BYTES);
    this.#header(4, WINDOW_UPDATE, 0, 0);
    this.#uint32(WINDOW_BYTES - 65_535);
    this.flushSoon();
  }

  // ---- Calls

  /** Makes a unary call and returns the response message. */
  call(path, message) {
    return new Promise((resolve, reject) => {
      let answer = Buffer.alloc(0);
      this.unary(path, framed(message), {
        onMessage: (memory, start, end) => {
          answer = Buffer.from(memory.subarray(start, end));
        },
        onEnd: (status, text) => (status === 0 ? resolve(answer) : reject(new Error(`${path}: ${status} ${text}`))),
      });
    });
  }

  /** Sends a complete request; `message` includes the gRPC prefix. */
  unary(path, message, call) {
    this.send(this.stream(path, call), message, true);
  }

  /** Starts a call whose requests are sent later with `send`; returns its ID. */
  stream(path, call) {
    const id = this.#nextId;
    this.#nextId += 2;
    const block = this.#writer.block(path);
    this.#header(block.length, HEADERS, END_HEADERS, id);
    this.#slab.set(block, this.#at);
    this.#at += block.length;
    call.unackedBytes = 0;
    this.#calls.set(id, call);
    return id;
  }

  /**
   * Sends a message, or queues it until it fits the connection's window. Throws if it exceeds the stream's window.
   */
  send(id, bytes, isEnd = false) {
    if (bytes.length > this.#peerStreamWindow) throw new Error("request exceeds the stream's flow-control window");
    if (this.#sendWindow < bytes.length || this.#waiting.length > 0) {
      this.#waiting.push({ id, bytes: Buffer.from(bytes), isEnd });
      this.#sendWaiting();
      return;
    }
    this.#frame(id, bytes, isEnd);
  }

  #sendWaiting() {
    while (this.#waiting.length > 0 && this.#sendWindow >= this.#waiting[0].bytes.length) {
      const { id, bytes, isEnd } = this.#waiting.shift();
      this.#frame(id, bytes, isEnd);
    }
  }

  #frame(id, bytes, isEnd) {
    this.#sendWindow -= bytes.length;
    for (let from = 0; from < bytes.length || from === 0; from += FRAME_BYTES_MAX) {
      const length = Math.min(FRAME_BYTES_MAX, bytes.length - from);
      this.#header(length, DATA, isEnd && from + length === bytes.length ? END_STREAM : 0, id);
      this.#slab.set(length === bytes.length ? bytes : bytes.subarray(from, from + length), this.#at);
      this.#at += length;
    }
    this.flushSoon();
  }

  // ---- Output

  #reserve(bytes) {
    if (this.#at + bytes <= SLAB_BYTES) return;
    this.flush();
    this.#slab = Buffer.allocUnsafeSlow(SLAB_BYTES);
    this.#start = 0;
    this.#at = 0;
  }

  #header(length, type, flags, id) {
    this.#reserve(HEADER_BYTES + length);
    const slab = this.#slab;
    let at = this.#at;
    slab[at++] = length >>> 16;
    slab[at++] = (length >>> 8) & 0xff;
    slab[at++] = length & 0xff;
    slab[at++] = type;
    slab[at++] = flags;
    slab[at++] = id >>> 24;
    slab[at++] = (id >>> 16) & 0xff;
    slab[at++] = (id >>> 8) & 0xff;
    slab[at++] = id & 0xff;
    this.#at = at;
  }

  #uint16(value) {
    this.#at = this.#slab.writeUInt16BE(value, this.#at);
  }

  #uint32(value) {
    this.#at = this.#slab.writeUInt32BE(value >>> 0, this.#at);
  }

  /** Flushes once after the received data has been processed, so that all resulting frames leave in one write. */
  flushSoon() {
    if (this.#isReading || this.#flushIsDue) return;
    this.#flushIsDue = true;
    process.nextTick(() => {
      this.#flushIsDue = false;
      this.flush();
    });
  }

  flush() {
    if (this.#at === this.#start) return;
    this.#socket.write(this.#slab.subarray(this.#start, this.#at));
    this.#start = this.#at;
  }

  // ---- Input

  #read(buffer, length) {
    this.#isReading = true;
    let bytes = buffer;
    let end = length;
    if (this.#partialFrame) {
      bytes = Buffer.concat([this.#partialFrame, buffer.subarray(0, length)]);
      end = bytes.length;
      this.#partialFrame = undefined;
    }
    const at = this.#frames(bytes, end);
    if (at < end) this.#partialFrame = Buffer.from(bytes.subarray(at, end));
    this.#isReading = false;
    if (!this.#closed) this.flush();
  }

  #frames(bytes, end) {
    let at = 0;
    for (;;) {
      if (this.#dataLeft > 0) {
        const take = Math.min(this.#dataLeft, end - at);
        if (take === 0) return at;
        this.#dataLeft -= take;
        this.#payload(bytes, at, at + take);
        at += take;
        if (this.#dataLeft === 0 && this.#dataEnds) this.#dataCall?.onEnd(2, "the response has no trailers");
        continue;
      }
      if (end - at < HEADER_BYTES) return at;
      const length = (bytes[at] << 16) | (bytes[at + 1] << 8) | bytes[at + 2];
      const type = bytes[at + 3];
      const flags = bytes[at + 4];
      const id = ((bytes[at + 5] & 0x7f) << 24) | (bytes[at + 6] << 16) | (bytes[at + 7] << 8) | bytes[at + 8];
      if (type === DATA) {
        at += HEADER_BYTES;
        this.#dataLeft = length;
        this.#dataCall = this.#calls.get(id);
        this.#dataEnds = (flags & END_STREAM) !== 0;
        this.#unackedBytes += length;
        if (this.#unackedBytes > WINDOW_BYTES / 4) {
          this.#header(4, WINDOW_UPDATE, 0, 0);
          this.#uint32(this.#unackedBytes);
          this.#unackedBytes = 0;
        }
        if (this.#dataCall) {
          this.#dataCall.unackedBytes += length;
          if (this.#dataCall.unackedBytes > WINDOW_BYTES / 4 && !this.#dataEnds) {
            this.#header(4, WINDOW_UPDATE, 0, id);
            this.#uint32(this.#dataCall.unackedBytes);
            this.#dataCall.unackedBytes = 0;
          }
        }
        continue;
      }
      if (end - at < HEADER_BYTES + length) return at;
      at += HEADER_BYTES;
      this.#control(type, flags, id, bytes, at, at + length);
      at += length;
    }
  }

  #payload(bytes, start, end) {
    const call = this.#dataCall;
    if (!call) return;
    if (call.onData) call.onData(bytes, start, end);
    if (!call.onMessage) return;
    if (call.part) {
      const joined = Buffer.concat([call.part, bytes.subarray(start, end)]);
      const at = emitMessages(call, joined, 0, joined.length);
      call.part = at < joined.length ? joined.subarray(at) : undefined;
    } else {
      const at = emitMessages(call, bytes, start, end);
      if (at < end) call.part = Buffer.from(bytes.subarray(at, end));
    }
  }

  #control(type, flags, id, bytes, start, end) {
    switch (type) {
      case HEADERS:
        if ((flags & 0x28) !== 0) throw new Error("padding and priorities are not expected of a server");
        if ((flags & END_HEADERS) === 0) {
          this.#block = { id, flags, bytes: Buffer.from(bytes.subarray(start, end)) };
          return;
        }
        this.#fields(id, flags, bytes, start, end);
        return;
      case CONTINUATION: {
        this.#block.bytes = Buffer.concat([this.#block.bytes, bytes.subarray(start, end)]);
        if ((flags & END_HEADERS) === 0) return;
        const whole = this.#block.bytes;
        this.#fields(id, this.#block.flags, whole, 0, whole.length);
        return;
      }
      case SETTINGS:
        if ((flags & ACK) !== 0) return;
        for (let at = start; at < end; at += 6) {
          if (bytes.readUInt16BE(at) === 4) this.#peerStreamWindow = bytes.readUInt32BE(at + 2);
        }
        this.#header(0, SETTINGS, ACK, 0);
        return;
      case PING:
        if ((flags & ACK) !== 0) return;
        this.#header(8, PING, ACK, 0);
        this.#slab.set(bytes.subarray(start, end), this.#at);
        this.#at += 8;
        return;
      case WINDOW_UPDATE:
        if (id !== 0) return;
        this.#sendWindow += bytes.readUInt32BE(start);
        this.#sendWaiting();
        return;
      case RST_STREAM: {
        const call = this.#calls.get(id);
        this.#calls.delete(id);
        call?.onEnd(13, `the stream was reset with code ${bytes.readUInt32BE(start)}`);
        return;
      }
      case GOAWAY:
        this.#fail(new Error(`GOAWAY ${bytes.readUInt32BE(start + 4)}`));
        return;
      default:
    }
  }

  #fields(id, flags, bytes, start, end) {
    const fields = this.#reader.read(bytes, start, end);
    const call = this.#calls.get(id);
    if ((flags & END_STREAM) === 0) {
      if (call && fields.get(":status") !== "200") call.onEnd(2, `HTTP status ${fields.get(":status")}`);
      return;
    }
    if (!call) return;
    this.#calls.delete(id);
    const status = fields.get("grpc-status");
    if (status === "0") call.onEnd(0, "");
    else call.onEnd(Number(status ?? 2), fields.get("grpc-message") ?? "no grpc-status");
  }
}
