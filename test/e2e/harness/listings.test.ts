/** Tests that the checks of range responses detect every kind of violation. */
import { describe, expect, it } from "vitest";
import type { Change } from "./linearizability.ts";
import { checkListings, type ListedRow, type Listing } from "./listings.ts";

const changes: readonly Change[] = [
  { revision: 2, key: "a", value: "1" },
  { revision: 3, key: "a", value: "2" },
  { revision: 3, key: "b", value: "3" },
  { revision: 5, key: "a", value: undefined },
  { revision: 6, key: "a", value: "4" },
];
const row = (key: string, value: string, createRevision: number, modRevision: number, version: number): ListedRow => ({
  key,
  value,
  createRevision,
  modRevision,
  version,
});
const b = row("b", "3", 3, 3, 1);
const rowsAt: Readonly<Record<number, readonly ListedRow[]>> = {
  1: [],
  2: [row("a", "1", 2, 2, 1)],
  3: [row("a", "2", 2, 3, 2), b],
  4: [row("a", "2", 2, 3, 2), b],
  5: [b],
  6: [row("a", "4", 6, 6, 1), b],
};
/** The response of a correct member, with the given modifications. */
const response = (shown: number, changed: Partial<Listing> = {}): Listing => {
  const rows = changed.rows ?? rowsAt[shown] ?? [];
  return {
    endpoint: "e",
    revision: 0,
    isSerializable: false,
    knownBefore: 0,
    answeredAt: shown,
    count: rows.length,
    rows,
    ...changed,
  };
};

describe("checkListings()", () => {
  it("accepts reads of the past and the present in any order", () => {
    const past = [4, 1, 3, 2, 5, 6].map((revision) => response(revision, { revision, answeredAt: 6, knownBefore: 6 }));
    const present = [6, 3, 5].map((revision) => response(revision, { knownBefore: revision }));
    expect(checkListings([...past, ...present], changes)).toEqual([]);
  });

  it("accepts stale serializable reads", () => {
    expect(checkListings([response(3, { isSerializable: true, knownBefore: 6 })], changes)).toEqual([]);
  });

  it.each<[string, Listing, RegExp]>([
    ["a stale linearizable read", response(3, { knownBefore: 5 }), /already seen revision 5/],
    [
      "a header revision below the requested one",
      response(5, { revision: 5, answeredAt: 3 }),
      /below the requested one/,
    ],
    ["a missing key", response(3, { rows: [b], count: 2 }), /got b=3 .*, expected a=2/],
    ["a deleted key", response(5, { rows: rowsAt[3] ?? [] }), /count is 2, expected 1/],
    ["a value of another revision", response(3, { rows: [row("a", "1", 2, 3, 2), b] }), /a=1 .*, expected a=2/],
    [
      "a version that a deletion did not reset",
      response(6, { rows: [row("a", "4", 6, 6, 3), b] }),
      /version 3.*version 1/,
    ],
    [
      "the create revision of a deleted key",
      response(6, { rows: [row("a", "4", 2, 6, 1), b] }),
      /created 2.*created 6/,
    ],
    ["a wrong count", response(6, { count: 3 }), /count is 3, expected 2/],
  ])("detects %s", (_what, listing, problem) => {
    expect(checkListings([listing], changes).join()).toMatch(problem);
  });
});
