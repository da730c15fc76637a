/** Tests that the checks of watches detect every kind of violation. */
import { describe, expect, it } from "vitest";
import type { Change } from "./linearizability.ts";
import { checkStream, type RecordedEvent, type RecordedResponse, type RecordedStream } from "./watching.ts";

const changes: readonly Change[] = [
  { revision: 2, key: "a", value: "1" },
  { revision: 3, key: "a", value: "2" },
  { revision: 3, key: "b", value: "3" },
  { revision: 5, key: "a", value: undefined },
  { revision: 6, key: "b", value: "4" },
];
const previous = [undefined, "1", undefined, "2", "3"];
const events: readonly RecordedEvent[] = changes.map((change, i) => ({ ...change, previous: previous[i] }));

const response = (...numbers: number[]): RecordedResponse => {
  const some = numbers.map((n) => events[n] as RecordedEvent);
  return { revision: some.at(-1)?.revision ?? 0, isForAll: false, events: some };
};
const progress = (revision: number): RecordedResponse => ({ revision, isForAll: false, events: [] });
const check = (from: number, ...responses: RecordedResponse[]): string[] => {
  const stream: RecordedStream = { name: "w", endpoint: "e", from, responses };
  return checkStream(stream, changes);
};

describe("checkStream()", () => {
  it("accepts a complete history however it is split into responses", () => {
    expect(check(1, response(0, 1, 2, 3, 4))).toEqual([]);
    expect(
      check(1, response(0), progress(2), response(1, 2), progress(4), response(3), response(4), progress(6)),
    ).toEqual([]);
    expect(check(4, response(3, 4))).toEqual([]);
    expect(check(7, progress(6))).toEqual([]);
  });

  it.each<[string, number, RecordedResponse[], RegExp]>([
    ["a missing event", 1, [response(0), response(3)], /revision 5 delete a, expected revision 3 put a=2/],
    ["a repeated event", 1, [response(0), response(0)], /later response/],
    ["events out of order", 1, [response(3), response(0)], /expected revision 2/],
    ["an incomplete revision", 1, [response(0, 1)], /revision 3 is incomplete/],
    ["a revision in two responses", 1, [response(0, 1), response(2)], /is incomplete/],
    ["a start that is too late", 3, [response(3)], /expected revision 3 put a=2/],
    ["a start that is too early", 3, [response(0)], /expected revision 3 put a=2/],
    [
      "a progress notification ahead of its events",
      1,
      [response(0), progress(3)],
      /progress notification for revision 3 arrived before/,
    ],
  ])("detects %s", (_what, from, responses, problem) => {
    expect(check(from, ...responses).join()).toMatch(problem);
  });

  it("rejects a wrong value, an invented event and a wrong previous value", () => {
    const changed = (n: number, change: Partial<RecordedEvent>): RecordedResponse => ({
      revision: 2,
      isForAll: false,
      events: [{ ...(events[n] as RecordedEvent), ...change }],
    });
    expect(check(1, changed(0, { value: "x" })).join()).toMatch(/put a=x, expected revision 2 put a=1/);
    expect(check(7, changed(0, { revision: 7 })).join()).toMatch(/expected nothing/);
    expect(check(5, changed(3, { previous: "1" })).join()).toMatch(/previous value 1, expected 2/);
  });
});
