import { expect, test } from "vitest";
import { missingFromSummaries, missingFromTables } from "../bench/missing-rows.mjs";

test("a row of a table is missing unless its own line has figures", () => {
  const output = [
    "| command | ours, s | real, s |",
    "| restore --replace, small keys | 3.00 | 2.20 |",
    "| status | NaN | 1.00 |",
    "| durable, at 3088 puts/s | median 0.50 s |",
    "defrag 4.9",
  ].join("\n");
  const missing = ["command", "restore --replace", "status", "defrag"];
  expect(missingFromTables(output, ["restore --replace, small keys", "durable", ...missing])).toEqual(missing);
});

test("a row of the server needs the figures of both servers, unless it has a limit", () => {
  const [measured, empty] = [{ figure: 1 }, { figure: null }];
  const summaries = {
    both: { ours: measured, peer: measured, goalIs: "ratio" },
    limit: { ours: measured, peer: {}, goalIs: "limit" },
    "no-peer": { ours: measured, peer: {}, goalIs: "ratio" },
    "not-ours": { ours: empty, peer: measured, goalIs: "ratio" },
  };
  const missing = ["no-peer", "not-ours", "renamed"];
  expect(missingFromSummaries(summaries, ["both", "limit", ...missing])).toEqual(missing);
});
