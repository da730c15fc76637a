/**
 * Answers the pipelined HTTP/1 requests of a connection one after the other, as Go does. Node would start all at once,
 * and would not tell those that are still queued when the client disconnects.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Duplex } from "node:stream";
import { backlog } from "../lib/backlog.ts";
import type { HttpResponse } from "./http.ts";
import { PacedSocket } from "./paced-socket.ts";

export type Http1Handler = (request: IncomingMessage, response: ServerResponse) => unknown;

/** Number of unanswered requests of each connection. */
const unanswered = new WeakMap<Duplex, number>();
/** Connections whose current response may never end. */
const reserved = new WeakSet<Duplex>();

export function unansweredRequests(socket: Duplex): number {
  return unanswered.get(socket) ?? 0;
}

/**
 * Closes the connection if another request arrives before this response is closed. That request could not be answered,
 * and while it waits, the server would not notice when the client disconnects.
 */
export function reserveConnection(socket: Duplex, response: HttpResponse): void {
  if (unansweredRequests(socket) > 1) socket.destroy();
  reserved.add(socket);
  response.once("close", () => reserved.delete(socket));
}

/** Resolves when all earlier responses of the connection are sent; never if it is closed before. */
async function turnOf(socket: Duplex, response: ServerResponse): Promise<void> {
  // The previous response may have been sent already, and only its "close" event is missing.
  await backlog.next(socket);
  if (reserved.has(socket)) socket.destroy();
  if (response.socket) return;
  await new Promise((resolve) => response.once("socket", resolve));
  await backlog.next(socket);
}

/** Wraps `handler` so that a request waits for the earlier ones of its connection, which reads nothing meanwhile. */
export function inOrder(handler: Http1Handler): Http1Handler {
  return (request, response) => {
    const { socket } = request;
    const isFirst = unansweredRequests(socket) === 0;
    unanswered.set(socket, unansweredRequests(socket) + 1);
    response.once("close", () => unanswered.set(socket, unansweredRequests(socket) - 1));
    if (isFirst) return handler(request, response);
    const turn = turnOf(socket, response);
    if (socket instanceof PacedSocket) socket.holdInput(turn);
    return turn.then(() => (socket.destroyed ? undefined : handler(request, response)));
  };
}
