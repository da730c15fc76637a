import { expect, test } from "vitest";
import { fakeCluster, urls } from "../testing/cluster.ts";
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

test("endpoint health --voters checks each voter at its endpoint if the advertised URLs lead nowhere", async () => {
  const members = urls.map((_, i) => ({ id: BigInt(i + 1), clientUrls: [`http://127.0.0.1:${i + 4}`] }));
  const MemberList: Answers[string] = (_, { endpoint = urls[0]! }) => {
    if (!urls.includes(endpoint)) throw new Error("connection refused");
    return { header: { memberId: BigInt(urls.indexOf(endpoint) + 1) }, members };
  };
  const answers = { MemberList, Alarm: () => ({}), Range: () => ({}) };
  const check = (given: string[]) => etcdctl([`--endpoints=${given}`, "endpoint", "health", "--voters"], { answers });

  const { exit, calls } = await check(urls);
  const reads = calls.filter(({ method }) => method === "Range").map(({ endpoint }) => endpoint);
  expect([exit, reads.sort()]).toEqual([0, urls]);
  expect(await check(urls.slice(0, 2))).toMatchObject({
    exit: 1,
    err: expect.stringContaining("voter 3 does not answer"),
  });
});
