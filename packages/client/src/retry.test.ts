import { getEventListeners } from "node:events";
import { afterEach, expect, it, vi } from "vitest";
import { KeptLease } from "./kept-lease.ts";
import { linkedAbort, sleep, untilTimeout } from "./retry.ts";

const DAY_MS = 86_400_000;

afterEach(() => void vi.useRealTimers());

it("sleep() waits for longer than one timer of Node can", async () => {
  vi.useFakeTimers();
  const woken = vi.fn();
  void sleep(60 * DAY_MS).then(woken);
  await vi.advanceTimersByTimeAsync(60 * DAY_MS - 1);
  expect(woken).not.toHaveBeenCalled();
  await vi.advanceTimersByTimeAsync(1);
  expect(woken).toHaveBeenCalled();
});

it("a lease of a year is not given up before its TTL has passed", () => {
  vi.useFakeTimers();
  const keepAlive = new KeptLease(1n, 365 * DAY_MS);
  vi.advanceTimersByTime(364 * DAY_MS);
  expect(keepAlive.end).toBeUndefined();
  vi.advanceTimersByTime(DAY_MS);
  expect(keepAlive.end).toEqual({});
});

it("linkedAbort() takes the reason of a source that is aborted earlier or later", () => {
  const source = new AbortController();
  const linked = linkedAbort(undefined, source.signal);
  source.abort("why");
  expect([linked.signal.reason, linkedAbort(source.signal).signal.reason]).toEqual(["why", "why"]);
});

it("finished waits leave nothing on a signal that lives on", async () => {
  const { signal } = new AbortController();
  const fields = Reflect.ownKeys(signal);
  linkedAbort(signal).abort();
  linkedAbort(signal, AbortSignal.abort());
  await untilTimeout({ signal, timeoutMs: 1000 }, async () => {});
  expect(getEventListeners(signal, "abort")).toEqual([]);
  // AbortSignal.any() would add a set of dependent signals.
  expect(Reflect.ownKeys(signal)).toEqual(fields);
});
