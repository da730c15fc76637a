import type { Copy } from "@etcd-ts/server/storage";
import { expect, it } from "vitest";
import { nextStep } from "./inspect-advice.ts";

const copy = (
  name: string,
  problem: Copy["problem"],
  committedIndex: number,
  { lastIndex = committedIndex, lastTerm = 2 } = {},
) =>
  ({
    ...{ dataDir: name, walDir: `${name}-wal`, name, problem, committedIndex },
    verified: { lastIndex, lastTerm, revision: 7 },
  }) as Copy;

const adviceFor = (...copies: Copy[]) => nextStep({ copies, clusterId: 1n, voters: [], quorum: undefined });

it.each(["learner", "removed", "damaged"] as const)("inspect salvages a %s member only if it is ahead", (problem) => {
  const voter = copy("a", undefined, 7);
  const commands = ["etcdutl salvage b --wal-dir b-wal --output salvaged.db"];
  expect(adviceFor(copy("b", problem, 9)).commands).toEqual(commands);
  const text = expect.stringContaining("Directory 1 is intact, but 2 entries behind");
  expect(adviceFor(voter, copy("b", problem, 9))).toEqual({ text, commands });
  expect(adviceFor(voter, copy("b", problem, 7)).commands).toEqual([expect.stringContaining("salvage a ")]);
});

it("inspect prefers an intact learner to a damaged voter of the same age, and ignores another cluster", () => {
  const { commands } = adviceFor(copy("x", "other cluster", 99), copy("a", "damaged", 9), copy("l", "learner", 9));
  expect(commands).toEqual([expect.stringContaining("salvage l ")]);
});

it("inspect salvages the log that may end with acknowledged writes, and not one that a later leader has overwritten", () => {
  const newest = copy("a", undefined, 7);
  const source = (lastTerm: number) => adviceFor(newest, copy("b", undefined, 6, { lastIndex: 9, lastTerm })).commands;
  expect(source(2)).toEqual([expect.stringContaining("salvage b ")]);
  expect(source(1)).toEqual([expect.stringContaining("salvage a ")]);
});
