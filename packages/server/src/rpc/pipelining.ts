/**
 * Answers the pipelined HTTP/1 requests of a connection one after the other, as Go does. Node would start all at once,
 * and would not notify the requests that are still queued when the client disconnects.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Duplex } from "node:stream";
import { backlog } from "../lib/scheduling/backlog.ts";
import type { HttpResponse } from "./http.ts";
import { PacedSocket } from "./paced-socket.ts";

export type Http1Handler = (request: IncomingMessage, response: ServerResponse) => unknown;

/** Responses of each connection that are not closed yet, in the order of their requests. */
const responses = new WeakMap<Duplex, ServerResponse[]>();
/** Responses that may never end. */
const endless = new WeakSet<HttpResponse>();

export function openResponses(socket: Duplex): readonly ServerResponse[] {
  return responses.get(socket) ?? [];
}

/**
 * Closes the connection if another request arrives before this response has ended. That request could not be answered,
 * and while it waits, the server would not notice when the client disconnects.
 */
export function reserveConnection(socket: Duplex, response: HttpResponse): void {
  if (openResponses(socket).length > 1) socket.destroy();
  endless.add(response);
}

/** Calls `fn` if the client closes its sending side before the response is closed. A disconnect looks the same. */
export function whenInputEnds(socket: Duplex, response: HttpResponse, fn: () => void): void {
  socket.once("end", fn);
  response.once("close", () => socket.off("end", fn));
  if (!socket.readable) fn();
}

/**
 * Destroys the request when its connection closes, and closes the connection if the request's body is abandoned. Node
 * does neither once the response is sent.
 */
function closeTogether(request: IncomingMessage, response: ServerResponse): void {
  const { socket } = request;
  const onClose = () => request.destroy();
  socket.once("close", onClose);
  request.once("close", () => socket.off("close", onClose));
  response.once("finish", () => {
    // The handler has stopped reading the body, so the connection would never be read again.
    if (request.destroyed && !request.complete) socket.destroySoon();
  });
}

/** Resolves when all earlier responses on the connection are sent. Never resolves if the connection closes first. */
async function waitForEarlierResponses(socket: Duplex, response: ServerResponse): Promise<void> {
  await backlog.next(socket);
  if (openResponses(socket).some((open) => endless.has(open) && !open.writableEnded)) socket.destroy();
  if (response.socket) return;
  await new Promise((resolve) => response.once("socket", resolve));
  await backlog.next(socket);
}

/** Wraps `handler` so that a request waits for the earlier ones on its connection. Reading is paused meanwhile. */
export function inOrder(handler: Http1Handler): Http1Handler {
  return (request, response) => {
    const { socket } = request;
    const open = responses.get(socket) ?? [];
    responses.set(socket, open);
    open.push(response);
    response.once("close", () => open.splice(open.indexOf(response), 1));
    closeTogether(request, response);
    if (open.length === 1) return handler(request, response);
    const turn = waitForEarlierResponses(socket, response);
    if (socket instanceof PacedSocket) socket.holdInput(turn);
    return turn.then(() => (socket.destroyed ? undefined : handler(request, response)));
  };
}
