import { getEventListeners, once } from "node:events";
import { PassThrough } from "node:stream";
import { text } from "node:stream/consumers";
import { describe, expect, it } from "vitest";
import { VirtualClock } from "./testing/virtual-clock.ts";
import { CallbackResult, limitReadTime, withEitherSignal } from "./wait.ts";

function listenerOf(told: unknown[]) {
  return {
    resolved: (value: unknown) => told.push(value),
    rejected: (error: unknown) => told.push(["failed", error]),
  };
}

describe("CallbackResult", () => {
  it("notifies its listener synchronously when it settles, and only once", () => {
    const told: unknown[] = [];
    const later = new CallbackResult<string>();
    later.observe((value) => told.push(["seen", value]));
    later.listen(listenerOf(told));
    expect(told).toEqual([]);
    later.resolve("a");
    later.resolve("b");
    later.reject("c");
    expect(told).toEqual([["seen", "a"], "a"]);
  });

  it("notifies a listener that is added after it has settled", () => {
    const told: unknown[] = [];
    const value = new CallbackResult<string>();
    value.resolve("a");
    value.observe((seen) => told.push(["seen", seen]));
    value.listen(listenerOf(told));
    const failure = new CallbackResult<string>();
    failure.reject("why");
    failure.observe((seen) => told.push(["seen", seen]));
    failure.listen(listenerOf(told));
    expect(told).toEqual([["seen", "a"], "a", ["seen", undefined], ["failed", "why"]]);
  });

  it("accepts one listener and one observer", () => {
    const later = new CallbackResult<number>();
    later.observe(() => {});
    later.listen(listenerOf([]));
    expect(() => later.observe(() => {})).toThrow("a CallbackResult has one observer");
    expect(() => later.listen(listenerOf([]))).toThrow("a CallbackResult has one listener");
  });

  it("can be awaited", async () => {
    const value = new CallbackResult<number>();
    const failure = new CallbackResult<number>();
    const outcomes = Promise.allSettled([value, failure]);
    value.resolve(1);
    failure.reject("why");
    expect(await outcomes).toEqual([
      { status: "fulfilled", value: 1 },
      { status: "rejected", reason: "why" },
    ]);
  });

  it("accepts only one listener, even after it has settled", () => {
    const later = new CallbackResult<number>();
    later.listen(listenerOf([]));
    later.resolve(1);
    expect(() => later.listen(listenerOf([]))).toThrow("one listener");
  });
});

it("limitReadTime() destroys a stream still being read after the timeout, even if data keeps arriving", async () => {
  const clock = new VirtualClock();
  const [slow, quick] = [new PassThrough(), new PassThrough()];
  for (const stream of [slow, quick]) limitReadTime(stream, 1000, clock);
  const texts = [text(slow).catch((error: Error) => error.message), text(quick)];
  quick.end("whole");
  slow.write("a");
  expect(await texts[1]).toBe("whole");
  clock.advance(999);
  slow.write("b");
  clock.advance(1);
  expect(await texts[0]).toBe("i/o timeout");
});

it.each([0, 1])("withEitherSignal() forwards the reason of signal %i, and leaves no listener", async (aborted) => {
  const sources = [new AbortController(), new AbortController()] as const;
  const reason = withEitherSignal(sources[0].signal, sources[1].signal, async (signal) => {
    await once(signal, "abort");
    return signal.reason;
  });
  sources[aborted]?.abort("gone");
  expect(await reason).toBe("gone");
  expect(sources.flatMap(({ signal }) => getEventListeners(signal, "abort"))).toEqual([]);
});
