import { expect, test } from "vitest";
import { Authors } from "./authors.ts";

const put = (revision: number, key = "/app/db", more = {}) => ({
  op: "Put",
  revision,
  keys: [{ type: "put", key, ...more }],
});
const other = (revision: number) => put(revision, "/other");
const wipe = (revision: number) => ({
  op: "DeleteRange",
  revision,
  keys: [{ type: "delete", key: "/app/", end: "/app0", deleted: 1 }],
});

/** Returns the changes of /app/db, oldest first. One with `?` is uncertain. */
function changes(...lines: object[]): string[] {
  const authors = new Authors({ key: Buffer.from("/app/db"), isPrefix: false });
  for (const [i, line] of lines.entries())
    authors.add({ v: 1, time: new Date(i).toISOString(), cluster: "c", member: "a", name: "a", op: "", ...line });
  return authors
    .changesBefore("c", authors.latest.revision + 1)
    .reverse()
    .flatMap(({ revision, isUncertain, gaps }) => [
      `${revision}${isUncertain ? "?" : ""}`,
      ...gaps.map(({ from, to }) => `gap ${from}-${to}`),
    ]);
}

test("the deletion of a range is certain if every revision since the put has a line, in any member's log", () => {
  expect(changes(put(2), other(3), wipe(4))).toEqual(["2", "4"]);
  expect(changes(put(2), wipe(4), { ...other(3), member: "b" }, other(5))).toEqual(["2", "4"]);
});

test.each([
  ["marked as lost", [{ op: "Lost", fromRevision: 3, toRevision: 3 }]],
  ["in a file that was not given", []],
  ["a Txn that lists only its first keys", [{ ...other(3), op: "Txn", moreKeys: true }]],
  ["excluded, as the key may be", [{ op: "Stop", atRevision: 3, excluded: 1, excludedPrefixes: ["/app/"] }]],
])("the deletion of a range is uncertain after a revision that is %s", (_, between) => {
  expect(changes(put(2), ...between, wipe(4))).toEqual(["2", "gap 3-3", "4?"]);
});

test("revisions that were excluded for other keys are no gap", () => {
  expect(changes(put(2), { ...wipe(9), excluded: 6, excludedPrefixes: ["/noisy/"] })).toEqual(["2", "9"]);
});

test("lines from before a restore close no gap after it", () => {
  const restore = { op: "Start", first: true, atRevision: 2 };
  expect(changes(put(2), other(3), other(4), restore, wipe(4))).toEqual(["2", "gap 3-3", "4?"]);
});

test("a gap leaves it open whether a lease still had the key, and whether a deleted key has come back", () => {
  const revocation = { op: "LeaseRevoke", revision: 4, lease: "07", moreKeys: true };
  expect(changes(put(2, "/app/db", { lease: "07" }), revocation)).toEqual(["2", "gap 3-3", "4?"]);
  expect(changes(put(2), wipe(3), wipe(4), wipe(6))).toEqual(["2", "3", "gap 5-5", "6?"]);
});

test("gapsText() counts the revisions without a line", () => {
  const gaps = [
    { from: 3, to: 4 },
    { from: 9, to: 9 },
  ];
  expect(new Authors({ key: Buffer.of(), isPrefix: false }).gapsText({ gaps })).toContain("3 revisions from 3 to 9");
});

test("a key that was put with ignore_lease ends with its lease, not with a later deletion of a range", () => {
  const revocation = { op: "LeaseRevoke", revision: 4, lease: "07", moreKeys: true };
  const kept = put(3, "/app/db", { ignoreLease: true });
  expect(changes(put(2, "/app/db", { lease: "07" }), kept, revocation, wipe(5))).toEqual(["2", "3", "4"]);
  expect(changes(put(2, "/app/db", { lease: "08" }), kept, revocation, wipe(5))).toEqual(["2", "3", "5"]);
  // The logs do not show which lease it has kept.
  expect(changes(kept, revocation, wipe(5))).toEqual(["3", "4?", "5?"]);
});
