import { once } from "node:events";
import net from "node:net";
import { expect, onTestFinished, test } from "vitest";
import type { CommandContext } from "../../context.ts";
import { Patience } from "./busy-member.ts";

test("a save waits an hour for a member that has opened its port, but does not serve yet", async () => {
  const server = net.createServer((socket) => socket.on("error", () => {}).resume()).listen(0, "127.0.0.1");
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
  await Promise.all([expect(waitFor(59)).resolves.toBe(true), expect(waitFor(61)).rejects.toThrow("without a quorum")]);
});
