/**
 * WebSocket requests on an HTTP server. They go to the same handler as all others, which may answer them or take over
 * the connection. Upgrade requests for any other protocol are served as normal requests, because some clients offer
 * HTTP/2 that way. So is a WebSocket request behind an unanswered one, whose response still needs the connection.
 */
import { IncomingMessage, type Server, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { type Http1Handler, unansweredRequests } from "./pipelining.ts";

/** Tells Node's HTTP server, before it reads the request's body, whether the connection is upgraded. */
export class UpgradableRequest extends IncomingMessage {
  #isUpgrade: boolean | null | undefined;

  get upgrade(): boolean {
    return this.#isUpgrade === true && this.method === "GET" && this.headers.upgrade?.toLowerCase() === "websocket";
  }

  set upgrade(isUpgrade: boolean | null) {
    // The constructor of the base class calls this before the private field exists.
    if (#isUpgrade in this) this.#isUpgrade = isUpgrade && unansweredRequests(this.socket) === 0;
  }
}

export function serveWebSocketRequests(server: Server, handler: Http1Handler): void {
  server.on("upgrade", (request: IncomingMessage, socket: Socket, head: Buffer) => {
    if (head.length > 0) socket.unshift(head);
    const response = new ServerResponse(request);
    response.shouldKeepAlive = false;
    response.assignSocket(socket);
    // Node no longer does this for an upgraded connection.
    socket.on("drain", () => response.emit("drain"));
    response.once("finish", () => {
      response.detachSocket(socket);
      socket.destroySoon();
    });
    void handler(request, response);
  });
}
