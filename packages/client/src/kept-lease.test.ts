import { afterEach, beforeEach, expect, it, vi } from "vitest";
import { KeptLease } from "./kept-lease.ts";

beforeEach(() => void vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] }));
afterEach(() => void vi.useRealTimers());

/** Returns a lease of 10 s, after 6 s. Each answer has a TTL, and the second at which its renewal was sent. */
function answered(...answers: { ttl: number; sentAt: number }[]): KeptLease {
  const startMs = performance.now();
  const lease = new KeptLease(1n, 10_000);
  vi.advanceTimersByTime(6000);
  for (const { ttl, sentAt } of answers) lease.onResponse({ header: undefined, id: 1n, ttl }, startMs + sentAt * 1000);
  return lease;
}

it("a lease is given up one TTL after its latest confirmed renewal was sent, in whatever order the answers come", () => {
  const lease = answered({ ttl: 10, sentAt: 4 }, { ttl: 10, sentAt: 2 });
  vi.advanceTimersByTime(7999);
  expect(lease.end).toBeUndefined();
  vi.advanceTimersByTime(1);
  expect(lease.end).toEqual({});
});

it("a lease is given up at once if any member says that it has ended, even in answer to an older renewal", () => {
  expect(answered({ ttl: 10, sentAt: 4 }, { ttl: 0, sentAt: 2 }).end).toEqual({});
});

it("an answer that has taken a whole TTL confirms nothing", () => {
  expect(answered({ ttl: 5, sentAt: 1 })).toMatchObject({ end: {}, responses: [] });
});
