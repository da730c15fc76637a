import { expect, test } from "vitest";
import { header } from "../testing/harness.ts";
import { OwnRevisions } from "./own-revisions.ts";

test("OwnRevisions knows exactly its revisions, until there are too many runs or the cluster is another", () => {
  const own = new OwnRevisions(3);
  const revisions = [2, 3, 4, 6, 9, 10];
  for (const revision of revisions) own.add(header(revision));
  expect(Array.from({ length: 13 }, (_, n) => n).filter((n) => own.has(n))).toEqual(revisions);
  expect(own.isCompleteAt(header(12))).toBe(true);
  expect(own.isCompleteAt({ ...header(12), clusterId: 77n })).toBe(false);

  for (const revision of [12, 14]) own.add(header(revision));
  expect([own.isCompleteAt(header(14)), own.has(14)]).toEqual([false, false]);
});
