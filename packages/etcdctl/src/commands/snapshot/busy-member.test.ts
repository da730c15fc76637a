import { once } from "node:events";
import http2 from "node:http2";
import net from "node:net";
import { test } from "vitest";
import type { CommandContext } from "../../context.ts";
import { Patience } from "./busy-member.ts";

const starting = () => net.createServer((socket) => socket.on("error", () => {}).resume());
const busy = () => http2.createServer().on("stream", (stream) => stream.on("error", () => {}));

test.concurrent.for([
  ["has opened its port, but does not serve yet", starting, /without a quorum, stop it/],
  ["is busy", busy, /during a defragmentation$/],
] as const)("a save waits an hour for a member that %s", async ([, create, error], { expect, onTestFinished }) => {
  const server = create().listen(0, "127.0.0.1");
  onTestFinished(() => void server.close());
  await once(server, "listening");
  const endpoints = [`127.0.0.1:${(server.address() as net.AddressInfo).port}`];
  const waitFor = (minutes: number): Promise<boolean> => {
    let nowMs = 0;
    // The time passes after the warning.
    const write = (): void => {
      nowMs = minutes * 60_000;
    };
    const io = { now: () => nowMs, timestamp: () => "", env: {}, err: { write } };
    const context = { io, flags: { changed: () => false } } as unknown as CommandContext;
    return new Patience(context).shouldWait(endpoints, undefined);
  };
  await Promise.all([expect(waitFor(59)).resolves.toBe(true), expect(waitFor(61)).rejects.toThrow(error)]);
});
