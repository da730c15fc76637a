/**
 * WebSocket requests on an HTTP server. They go to the same handler as all others, which may answer them or take over
 * the connection. Upgrade requests for any other protocol are served as normal requests, because some clients offer
 * HTTP/2 that way. A WebSocket request behind an unanswered request is also served as a normal one.
 */
import { IncomingMessage, type Server, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { type Http1Handler, openResponses } from "./pipelining.ts";

/** Returns whether all requests of a connection are answered. The last response may not be fully sent yet. */
function isAnswered(socket: Socket): boolean {
  const [first, second] = openResponses(socket);
  return first === undefined || (first.writableEnded && second === undefined);
}

/** Tells Node's HTTP server, before it reads the request's body, whether the connection is upgraded. */
export class UpgradableRequest extends IncomingMessage {
  #isUpgrade: boolean | null | undefined;

  get upgrade(): boolean {
    return this.#isUpgrade === true && this.method === "GET" && this.headers.upgrade?.toLowerCase() === "websocket";
  }

  set upgrade(isUpgrade: boolean | null) {
    // The constructor of the base class calls this before the private field exists.
    if (#isUpgrade in this) this.#isUpgrade = isUpgrade && isAnswered(this.socket);
  }
}

export function serveWebSocketRequests(server: Server, handler: Http1Handler): void {
  const start = (request: IncomingMessage, socket: Socket): void => {
    if (socket.destroyed) return;
    const response = new ServerResponse(request);
    response.shouldKeepAlive = false;
    response.assignSocket(socket);
    // Node stops forwarding "drain" to the response once a connection is upgraded.
    socket.on("drain", () => response.emit("drain"));
    response.once("finish", () => {
      response.detachSocket(socket);
      socket.destroySoon();
    });
    void handler(request, response);
  };
  server.on("upgrade", (request: IncomingMessage, socket: Socket, head: Buffer) => {
    if (head.length > 0) socket.unshift(head);
    const [previous] = openResponses(socket);
    if (previous) previous.once("close", () => start(request, socket));
    else start(request, socket);
  });
}
