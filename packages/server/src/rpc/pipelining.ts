/** Node starts all pipelined HTTP/1 requests of a connection at once; Go answers them one after the other. */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { backlog } from "../lib/backlog.ts";
import type { HttpResponse } from "./http.ts";

/** Maximum number of unanswered requests per connection. Few clients pipeline requests at all. */
export const PIPELINED_REQUESTS_MAX = 100;

/** Connections whose current response may never end. */
const reserved = new WeakSet<Socket>();

/**
 * Closes the connection if another request arrives before this response is closed. That request could not be answered,
 * and Node would stop reading, so that it would not notice when the client disconnects.
 */
export function reserveConnection(socket: Socket, response: HttpResponse): void {
  reserved.add(socket);
  response.once("close", () => reserved.delete(socket));
}

/**
 * Closes a connection that has more unanswered requests than allowed. Without the limit, 3 such connections kept other
 * clients waiting for a minute. A request behind an unanswered one starts from the backlog.
 */
export function limitPipelining(
  handler: (request: IncomingMessage, response: ServerResponse) => unknown,
): (request: IncomingMessage, response: ServerResponse) => unknown {
  const unanswered = new WeakMap<Socket, number>();
  return (request, response) => {
    const { socket } = request;
    const count = (unanswered.get(socket) ?? 0) + 1;
    unanswered.set(socket, count);
    response.once("close", () => unanswered.set(socket, (unanswered.get(socket) ?? 1) - 1));
    if (count > PIPELINED_REQUESTS_MAX) socket.destroy();
    const start = (): unknown => {
      if (reserved.has(socket)) socket.destroy();
      return socket.destroyed ? undefined : handler(request, response);
    };
    return count === 1 || socket.destroyed ? start() : backlog.next(socket).then(start);
  };
}
