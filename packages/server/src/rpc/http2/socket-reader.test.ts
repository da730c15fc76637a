import { once } from "node:events";
import { Duplex } from "node:stream";
import { describe, expect, it } from "vitest";
import { readDirectly } from "./socket-reader.ts";

function flowingSocket() {
  const socket = new Duplex({ read() {}, readableHighWaterMark: 4 });
  const received: string[] = [];
  readDirectly(socket, (chunk) => {
    received.push(String(chunk));
    if (String(chunk) === "pause") socket.pause();
  });
  const push = (text: string) => socket.push(Buffer.from(text));
  return { socket, received, push };
}

describe("readDirectly", () => {
  it("passes chunks on without a data event", () => {
    const { socket, received, push } = flowingSocket();
    let events = 0;
    socket.on("data", () => events++);
    expect([push("first"), push("second")]).toEqual([true, true]);
    expect(received).toEqual(["first", "second"]);
    expect(events).toBe(0);
  });

  it("stops the sender while the socket is paused, and keeps the order when it resumes", async () => {
    const { socket, received, push } = flowingSocket();
    push("pause");
    expect(push("buffered")).toBe(false);
    expect(received).toEqual(["pause"]);
    socket.resume();
    push("later");
    socket.push(null);
    await once(socket, "end");
    expect(received.join("")).toBe("pausebufferedlater");
  });
});
