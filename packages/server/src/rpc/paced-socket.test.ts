import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { expect, it, onTestFinished, vi } from "vitest";
import { inputGate } from "../lib/scheduling/backlog.ts";
import { yieldToEventLoop } from "../lib/wait.ts";
import { createRecordSplitter, PacedSocket, PIECE_ITEMS_MAX, splitLines } from "./paced-socket.ts";

const PIECE = "line\r\n".repeat(PIECE_ITEMS_MAX);

async function connected(onFault = vi.fn()): Promise<{ client: Socket; socket: Socket; paced: PacedSocket }> {
  const server = createServer({ allowHalfOpen: true, pauseOnConnect: true }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const client = connect({ port: (server.address() as AddressInfo).port, host: "127.0.0.1", allowHalfOpen: true });
  const [socket] = (await once(server, "connection")) as [Socket];
  socket.on("error", () => {});
  onTestFinished(() => {
    vi.restoreAllMocks();
    client.destroy();
    socket.destroy();
    server.close();
  });
  return { client, socket, paced: new PacedSocket(socket, splitLines, onFault) };
}

it("delivers all input in pieces, then emits end, and stays writable", async () => {
  const { client, paced } = await connected();
  const pieces: string[] = [];
  paced.on("data", (piece) => pieces.push(String(piece)));
  client.end(`${PIECE.repeat(3)}rest`);
  await once(paced, "end");
  expect(pieces).toEqual([PIECE, PIECE, PIECE, "rest"]);
  paced.end("answer");
  expect((await client.toArray()).join("")).toBe("answer");
});

it("holds input while the event-loop turn is full", async () => {
  const { client, socket, paced } = await connected();
  const turn = Promise.withResolvers<void>();
  vi.spyOn(inputGate, "isTurnFull").mockReturnValue(true);
  const next = vi.spyOn(inputGate, "next").mockReturnValue(turn.promise);
  let text = "";
  paced.on("data", (piece) => (text += piece));
  client.end("request");
  await vi.waitFor(() => expect(next).toHaveBeenCalledWith(paced, "request".length), 60_000);
  expect([text, socket.isPaused()]).toEqual(["", true]);
  turn.resolve();
  await once(paced, "end");
  expect(text).toBe("request");
});

it("buffers one piece for a paused reader", async () => {
  const { client, socket, paced } = await connected();
  client.end(PIECE.repeat(10));
  await once(paced, "readable");
  await yieldToEventLoop();
  await yieldToEventLoop();
  expect([paced.readableLength, socket.isPaused()]).toEqual([PIECE.length, true]);
  expect((await paced.toArray()).join("")).toBe(PIECE.repeat(10));
});

it("destroySoon() sends everything and closes, although the client keeps its side open", async () => {
  const { client, socket, paced } = await connected();
  const response = Buffer.alloc(8_000_000);
  paced.write(response);
  paced.write(response);
  expect(paced.bytesWritten).toBe(2 * response.length);
  paced.destroySoon();
  let received = 0;
  client.on("data", (chunk) => (received += chunk.length));
  await Promise.all([once(socket, "close"), once(client, "end")]);
  expect(received).toBe(2 * response.length);
});

it("closes when the client resets the connection", async () => {
  const { client, paced } = await connected();
  client.resetAndDestroy();
  await once(paced, "close");
  expect(paced.destroyed).toBe(true);
});

it("an exception in a data listener closes only that connection", async () => {
  const onFault = vi.fn();
  const { client, socket, paced } = await connected(onFault);
  paced.on("data", () => {
    throw new Error("broken");
  });
  client.write("request");
  await once(socket, "close");
  expect(onFault).toHaveBeenCalledWith(new Error("broken"));
});

it("createRecordSplitter() counts records, wherever a read ends", () => {
  const record = (length: number) => Buffer.from([23, 3, 3, length >> 8, length & 0xff, ...Array(length).fill(1)]);
  const first = record(300);
  const tiny = record(1);
  const bytes = Buffer.concat([first, ...Array(3 * PIECE_ITEMS_MAX).fill(tiny)]);
  for (let cut = 1; cut <= first.length; cut++) {
    const split = createRecordSplitter();
    expect(split(bytes.subarray(0, cut))).toBe(cut);
    const records = Math.floor((cut + split(bytes.subarray(cut)) - first.length + 1) / tiny.length);
    // A record counts toward the piece in which its header ends.
    expect(records).toBe(cut < 5 ? PIECE_ITEMS_MAX - 1 : PIECE_ITEMS_MAX);
  }
});
