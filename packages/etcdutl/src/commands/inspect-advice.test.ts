import type { Copy } from "@etcd-ts/server/storage";
import { expect, it } from "vitest";
import { nextStep } from "./inspect-advice.ts";

const copy = (name: string, problem: Copy["problem"], committedIndex: number, consistentIndex = committedIndex) =>
  ({
    ...{ dataDir: name, walDir: `${name}-wal`, name, problem, committedIndex },
    verified: { consistentIndex, lastIndex: committedIndex, revision: 7 },
  }) as Copy;

const adviceFor = (...copies: Copy[]) => nextStep({ copies, clusterId: 1n, voters: [], quorum: undefined });

it.each(["learner", "removed"] as const)("inspect rescues the data of a member in the state %s", (problem) => {
  const { text, commands } = adviceFor(copy("l", problem, 9));
  expect(text).toContain("its data is intact, up to revision 7");
  expect(text.includes("--force-new-cluster")).toBe(problem === "learner");
  expect(commands).toEqual([
    "etcdutl snapshot save rescued.db --data-dir l",
    expect.stringContaining("etcdutl snapshot restore rescued.db --all"),
  ]);
});

it("inspect says what a snapshot of a learner lacks", () => {
  expect(adviceFor(copy("l", "learner", 9, 6)).text).toContain("lacks the end of its log (3 entries)");
});

it("inspect says so if a learner is ahead of the newest voter", () => {
  const voter = copy("a", undefined, 7);
  expect(adviceFor(voter, copy("l", "learner", 9)).text).toContain(
    "Directory 2 is not that of a voter, but is 2 entries ahead",
  );
  expect(adviceFor(voter, copy("l", "learner", 7)).text).not.toContain("Directory 2");
});
