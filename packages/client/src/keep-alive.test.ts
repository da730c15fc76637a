import { EventEmitter } from "node:events";
import { expect, onTestFinished, test, vi } from "vitest";
import { destroyWhenDead, keepAliveOptions } from "./keep-alive.ts";

test("keepAliveOptions() never pings more often than servers allow", () => {
  expect(keepAliveOptions({ keepAliveTimeMs: 0, keepAliveTimeoutMs: 1 })).toEqual({});
  expect(keepAliveOptions({ keepAliveTimeMs: 2_000 })).toMatchObject({ "grpc.keepalive_time_ms": 10_000 });
  expect(keepAliveOptions({ keepAliveTimeMs: 30_000 })).toMatchObject({ "grpc.keepalive_time_ms": 30_000 });
});

test.each([
  ["is silent", { flowsMs: 0, hasCalls: true }, 17_000],
  ["gets a long response, and is then silent", { flowsMs: 60_000, hasCalls: true }, 77_000],
  ["has no calls, and so sends no pings", { flowsMs: 0, hasCalls: false }, undefined],
])("destroyWhenDead() judges a connection that %s", (_, { flowsMs, hasCalls }, expected) => {
  vi.useFakeTimers({ now: 0 });
  onTestFinished(() => void vi.useRealTimers());
  let destroyedMs: number | undefined;
  const socket = Object.defineProperties(new EventEmitter(), {
    bytesRead: { get: () => Math.min(Date.now(), flowsMs) },
    destroy: {
      value() {
        destroyedMs = Date.now();
        socket.emit("close");
      },
    },
  });
  destroyWhenDead(socket as never, { keepAliveTimeoutMs: 6_000 }, () => hasCalls);
  vi.advanceTimersByTime(100_000);
  expect(destroyedMs).toBe(expected);
});
