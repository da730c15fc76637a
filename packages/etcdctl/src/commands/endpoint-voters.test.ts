import { expect, test } from "vitest";
import { fakeCluster } from "../testing/cluster.ts";
import { type Answers, etcdctl } from "../testing/harness.ts";

test("endpoint health --voters fails if one member answers for all", async () => {
  const healthy = fakeCluster({ Alarm: () => ({}), Range: () => ({}) });
  const fromFirstMember =
    (method: string): Answers[string] =>
    (request, options) => ({
      ...(healthy[method]?.(request, options) as object),
      header: { clusterId: 1n, memberId: 1n },
    });
  const answers = { ...healthy, MemberList: fromFirstMember("MemberList"), Status: fromFirstMember("Status") };

  const { exit, out, err } = await etcdctl(["endpoint", "health", "--voters"], { answers });
  expect(exit).toBe(1);
  expect((out + err).match(/is \w*healthy/g)?.toSorted()).toEqual(["is healthy", "is unhealthy", "is unhealthy"]);
});
