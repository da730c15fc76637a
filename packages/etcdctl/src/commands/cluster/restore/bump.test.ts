import { expect, it } from "vitest";
import { raisedBump } from "./bump.ts";

const plan = {
  anyMachine: { members: [], flags: ["--replace", "--bump-revision", "1000"], restored: "", dropsShortLeases: false },
  snapshotData: { revision: 5 },
};
const hostsAt = (...revisions: (number | undefined)[]) => revisions.map((revision) => ({ data: { revision } }));

it("the bump of a cluster restore is raised above a host that has passed the plan's revision", () => {
  expect(raisedBump(plan, [], hostsAt(1, undefined, 2005))).toBe("--bump-revision=1000002000");
  expect(raisedBump(plan, [], hostsAt(1, undefined, 1004))).toBeUndefined();
  expect(raisedBump(plan, ["--bump-revision", "1000"], hostsAt(1, 2005))).toBeUndefined();
});
