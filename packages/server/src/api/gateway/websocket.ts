/**
 * Calls over WebSockets, which etcd's gateway accepts on every path: client messages contain the JSON text of requests,
 * and each server message is one response. Browsers do not let scripts set headers, so the token may be sent as a
 * subprotocol, `Bearer, <token>`, or as the cookie `token`.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import { type RawData, WebSocket, WebSocketServer } from "ws";
import { canceledError, type HttpRequest, type HttpResponse, type StatusError } from "../../rpc/index.ts";
import { type Carrier, joinParts, unaryErrorJson, streamErrorJson } from "./carrier.ts";

/** The socket is paused when more than this many received characters are waiting for the call to read them. */
const UNREAD_CHARS = 64 * 1024;
/** Unsent bytes above which a ping ends the connection instead of being answered. */
const UNREAD_PONG_BYTES = 1024 * 1024;

const CLOSE_NORMAL = 1000;

/** Returns whether the request is a WebSocket handshake. Node has then stopped parsing the connection as HTTP/1. */
export function isWebSocketRequest(request: HttpRequest): boolean {
  return "upgrade" in request && request.upgrade === true;
}

/** Returns the token of a WebSocket client. */
export function webSocketToken({ headers }: HttpRequest): string | undefined {
  const cookie = /(?:^|;\s*)token=([^;]*)/.exec(headers.cookie ?? "")?.[1];
  return cookie ?? /Bearer,(.*)/.exec(headers["sec-websocket-protocol"] ?? "")?.[1]?.trim();
}

export class WebSocketAcceptor {
  readonly #server: WebSocketServer;

  constructor(messageBytesMax: number) {
    this.#server = new WebSocketServer({
      noServer: true,
      maxPayload: messageBytesMax,
      clientTracking: false,
      perMessageDeflate: false,
      autoPong: false,
      // Handle one message or ping of a connection per turn of the event loop: one read may contain thousands.
      allowSynchronousEvents: false,
      handleProtocols: (protocols) => (protocols.has("Bearer") ? "Bearer" : false),
    });
  }

  /** Calls `onOpen` once the handshake is complete. An invalid handshake is answered with an error and closed. */
  accept(request: HttpRequest, response: HttpResponse, onOpen: (socket: WebSocket) => void): void {
    const { socket } = request;
    (response as ServerResponse).detachSocket(socket);
    this.#server.handleUpgrade(request as IncomingMessage, socket, Buffer.alloc(0), onOpen);
  }
}

export class WebSocketCarrier implements Carrier {
  readonly pieces: AsyncIterable<string>;
  readonly #socket: WebSocket;
  #unread = "";
  #arrived = Promise.withResolvers<void>();
  #isInputNeeded = true;

  /** `onClose` is called when the connection has ended. */
  constructor(socket: WebSocket, onClose: (reason: StatusError) => void) {
    this.#socket = socket;
    this.pieces = this.#read();
    socket.on("message", (data) => this.#receive(data));
    socket.on("ping", (data) => {
      if (socket.bufferedAmount > UNREAD_PONG_BYTES) socket.terminate();
      else socket.pong(data);
    });
    // Oversized messages and invalid frames; the socket closes itself.
    socket.on("error", () => {});
    socket.on("close", () => {
      onClose(canceledError());
      this.#arrived.resolve();
    });
  }

  #receive(data: RawData): void {
    if (!this.#isInputNeeded) return;
    // The JSON of a request may span several messages, so join them with newlines.
    this.#unread += `${data.toString()}\n`;
    if (this.#unread.length > UNREAD_CHARS) this.#socket.pause();
    this.#arrived.resolve();
  }

  async *#read(): AsyncGenerator<string> {
    try {
      for (;;) {
        const text = this.#unread;
        if (text !== "") {
          this.#unread = "";
          if (this.#socket.isPaused) this.#socket.resume();
          yield text;
        } else if (this.#socket.readyState === WebSocket.OPEN) {
          this.#arrived = Promise.withResolvers<void>();
          await this.#arrived.promise;
        } else return;
      }
    } finally {
      // Discard further messages: a paused socket would not notice when the client disconnects.
      this.#isInputNeeded = false;
      this.#socket.resume();
    }
  }

  async reply(parts: AsyncIterable<string>): Promise<void> {
    await this.#write(await joinParts(parts));
    this.#socket.close(CLOSE_NORMAL);
  }

  async refuse(status: StatusError): Promise<void> {
    await this.#write(unaryErrorJson(status));
    this.#socket.close(CLOSE_NORMAL);
  }

  async send(parts: AsyncIterable<string>): Promise<void> {
    await this.#write(`{"result":${await joinParts(parts)}}`);
  }

  open(): void {}

  async end(error: StatusError | undefined): Promise<void> {
    if (error) await this.#write(streamErrorJson(error));
    this.#socket.close(CLOSE_NORMAL);
  }

  abort(): void {
    this.#socket.terminate();
  }

  /** Resolves when the operating system has accepted the message. */
  #write(text: string): Promise<void> {
    return new Promise((resolve, reject) => this.#socket.send(text, (error) => (error ? reject(error) : resolve())));
  }
}
