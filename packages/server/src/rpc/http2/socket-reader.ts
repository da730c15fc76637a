/** Reads a socket without the overhead of Node's streams, which is about 5% of a small request. */
import type { Duplex } from "node:stream";

/**
 * Calls `receive` with each chunk, in order, like a listener for "data". `pause` and `resume` of the socket work as
 * usual: chunks bypass the stream only while it flows and has nothing buffered.
 */
export function readDirectly(socket: Duplex, receive: (chunk: Buffer) => void): void {
  const { push } = socket;
  socket.on("data", receive);
  socket.push = (chunk: Buffer | null) => {
    if (chunk === null || !socket.readableFlowing || socket.readableLength > 0) return push.call(socket, chunk);
    receive(chunk);
    return true;
  };
}
