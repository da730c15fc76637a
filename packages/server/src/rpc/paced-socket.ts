/**
 * Passes the input of a connection to Node's HTTP/1 parser or TLS library in bounded pieces. Given the socket itself,
 * they handle everything that has arrived at once: up to 2 MB of tiny requests or records, on every connection.
 *
 * With TLS, this costs 10 to 25% of the request rate. So ports that require client certificates skip it, unless
 * DIRECT_HANDSHAKES_MAX handshakes are in progress.
 */
import type { Socket } from "node:net";
import { Duplex } from "node:stream";
import type { TLSSocket } from "node:tls";
import { backlog, inputGate } from "../lib/scheduling/backlog.ts";

/** Length of the header of a TLS record. Its last two bytes hold the length of the record. */
export const TLS_HEADER_BYTES = 5;

/** HTTP/1 lines or TLS records per piece. */
export const PIECE_ITEMS_MAX = 32;

/** Returns the length of the next piece. Called once for each piece of a connection, in order. */
export type Splitter = (bytes: Buffer) => number;

const LINE_END = Buffer.from("\r\n");

/** Splits by line count, because every HTTP/1 request, header and body chunk ends with a line break. */
export const splitLines: Splitter = (bytes) => {
  let end = 0;
  for (let lines = 0; lines < PIECE_ITEMS_MAX; lines++) {
    const at = bytes.indexOf(LINE_END, end);
    if (at === -1) return bytes.length;
    end = at + LINE_END.length;
  }
  return end;
};

/** Returns a splitter that counts the TLS records of one connection. */
export function createRecordSplitter(): Splitter {
  let headerBytes = 0;
  /** The last two header bytes read; once the header is complete, they are the record length. */
  let length = 0;
  let bodyBytesLeft = 0;
  return (bytes) => {
    let end = 0;
    for (let records = 0; end < bytes.length && records < PIECE_ITEMS_MAX;) {
      if (bodyBytesLeft > 0) {
        const count = Math.min(bodyBytesLeft, bytes.length - end);
        bodyBytesLeft -= count;
        end += count;
        continue;
      }
      length = ((length << 8) | (bytes[end++] as number)) & 0xffff;
      if (++headerBytes < TLS_HEADER_BYTES) continue;
      headerBytes = 0;
      bodyBytesLeft = length;
      records++;
    }
    return end;
  };
}

/** HTTP handlers see this as `request.socket`, so it provides the socket properties that they and node:http use. */
export class PacedSocket extends Duplex {
  readonly #socket: Socket;
  readonly #split: Splitter;
  readonly #onFault: (error: unknown) => void;
  /** Number of promises that the input waits for. */
  #holds = 0;
  /** The connection has just waited, so its next piece does not wait again. */
  #hasTurn = false;
  #isReaderPaused = false;

  /** If the reader throws, the error is passed to `onFault` and the connection is closed. */
  constructor(socket: Socket, split: Splitter, onFault: (error: unknown) => void) {
    // No read buffer: its pieces would all be parsed at once when the reader resumes.
    super({ readableHighWaterMark: 0, writableHighWaterMark: socket.writableHighWaterMark, decodeStrings: false });
    this.#socket = socket;
    this.#split = split;
    this.#onFault = onFault;
    // Each pipelined request of a piece adds a listener.
    this.setMaxListeners(0);
    // An error only means that the client is gone, which "close" reports too.
    this.on("error", () => {});
    socket.on("data", (bytes: Buffer) => this.#receive(bytes));
    socket.once("end", () => inputGate.run(this, () => this.push(null)));
    socket.once("close", () => inputGate.run(this, () => this.destroy()));
    socket.resume();
  }

  get remoteAddress(): string | undefined {
    return this.#socket.remoteAddress;
  }

  get remotePort(): number | undefined {
    return this.#socket.remotePort;
  }

  get encrypted(): boolean {
    return (this.#socket as Partial<TLSSocket>).encrypted === true;
  }

  /** Includes the bytes that are still buffered, like the property of a socket. */
  get bytesWritten(): number {
    return this.#socket.bytesWritten - this.#socket.writableLength + this.writableLength;
  }

  /** Closes the connection once everything is written, even if the client keeps its side open. */
  destroySoon(): void {
    this.end(() => this.destroy());
  }

  /** Pauses the input until the promise `until` resolves. */
  holdInput(until: Promise<void>): void {
    this.#socket.pause();
    this.#holds++;
    void until.then(() => {
      this.#hasTurn = true;
      if (--this.#holds === 0 && !this.#isReaderPaused) this.#socket.resume();
    });
  }

  #receive(bytes: Buffer): void {
    if (!this.#hasTurn && inputGate.isTurnFull()) {
      this.#postpone(bytes, inputGate.next(this, bytes.length));
      return;
    }
    this.#hasTurn = false;
    const length = this.#split(bytes);
    const isWhole = length === bytes.length;
    try {
      this.#isReaderPaused = !this.push(isWhole ? bytes : bytes.subarray(0, length));
    } catch (error) {
      this.#onFault(error);
      this.destroy();
      return;
    }
    if (this.#isReaderPaused) this.#socket.pause();
    if (!isWhole) this.#postpone(bytes.subarray(length), backlog.next(this));
  }

  /** Puts `bytes` back, and resumes reading when it is this connection's turn. */
  #postpone(bytes: Buffer, turn: Promise<void>): void {
    this.holdInput(turn);
    this.#socket.unshift(bytes);
  }

  override _read(): void {
    this.#isReaderPaused = false;
    if (this.#holds === 0) this.#socket.resume();
  }

  override _writev(
    chunks: { chunk: Buffer | string; encoding: BufferEncoding }[],
    done: (error?: Error | null) => void,
  ): void {
    const socket = this.#socket;
    socket.cork();
    for (const [n, { chunk, encoding }] of chunks.entries()) {
      socket.write(chunk, encoding, n === chunks.length - 1 ? done : undefined);
    }
    socket.uncork();
  }

  override _final(done: () => void): void {
    this.#socket.end(done);
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#socket.destroy();
    done(error);
  }
}
