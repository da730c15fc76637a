import { EventEmitter } from "node:events";
import { expect, onTestFinished, test, vi } from "vitest";
import { destroyWhenDead, keepAliveOptions } from "./keep-alive.ts";

test("keepAliveOptions() never pings more often than servers allow", () => {
  expect(keepAliveOptions({ keepAliveTimeMs: 0, keepAliveTimeoutMs: 1 })).toEqual({});
  expect(keepAliveOptions({ keepAliveTimeMs: 2_000 })).toMatchObject({ "grpc.keepalive_time_ms": 10_000 });
  expect(keepAliveOptions({ keepAliveTimeMs: 30_000 })).toMatchObject({ "grpc.keepalive_time_ms": 30_000 });
});

interface Traffic {
  readonly read?: (ms: number) => number;
  readonly written?: (ms: number) => number;
  readonly hasCalls?: (ms: number) => boolean;
}

test.each<[string, Traffic, number | undefined]>([
  ["is silent", { hasCalls: () => true }, 17_000],
  ["gets a long response, and is then silent", { read: (ms) => Math.min(ms, 60_000), hasCalls: () => true }, 77_000],
  ["has no calls, and so sends no pings", {}, undefined],
  ["leaves a short call unanswered every 5 s", { hasCalls: (ms) => ms % 5000 === 1000 }, 17_000],
  ["leaves a call unanswered between two ticks", { written: (ms) => Number(ms > 0) }, 17_000],
  [
    "answers a call long after a quiet watch has ended",
    { hasCalls: (ms) => ms < 3000 || (ms > 16_000 && ms < 20_000), read: (ms) => Number(ms >= 20_000) },
    undefined,
  ],
])("destroyWhenDead() judges a connection that %s", (_, { read, written, hasCalls }, expected) => {
  vi.useFakeTimers({ now: 0 });
  onTestFinished(() => void vi.useRealTimers());
  let destroyedMs: number | undefined;
  const socket = Object.defineProperties(new EventEmitter(), {
    bytesRead: { get: () => read?.(Date.now()) ?? 0 },
    bytesWritten: { get: () => written?.(Date.now()) ?? 0 },
    destroy: {
      value() {
        destroyedMs = Date.now();
        socket.emit("close");
      },
    },
  });
  destroyWhenDead(socket as never, { keepAliveTimeoutMs: 6_000 }, () => hasCalls?.(Date.now()) ?? false);
  vi.advanceTimersByTime(100_000);
  expect(destroyedMs).toBe(expected);
});
