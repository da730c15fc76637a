import { expect, test } from "vitest";
import { undoText } from "./undo.ts";

test.each([
  ["-a b", "-a b", "-- '-a b'"],
  ["é1", "ü2", "--prefix ''"],
  ["a\0b", "a\0b", "--prefix a"],
])("undoText() for the keys %j to %j ends in %s", (first, last, end) => {
  const span = { first: Buffer.from(first), last: Buffer.from(last) };
  const text = undoText({ span, ranges: [[4, 4]], hasUnanswered: false });
  expect(text).toBe(`To undo, go back to revision 3: etcdctl revert --rev=3 --unchanged-since=4 ${end}\n`);
});
