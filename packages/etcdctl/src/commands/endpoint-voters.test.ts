import { expect, test } from "vitest";
import { DEADLINE_TEXT } from "../errors.ts";
import { emptyEtcdAlone, fakeCluster, urls } from "../testing/cluster.ts";
import { type Answers, etcdctl, rpcError } from "../testing/harness.ts";

test("endpoint health --cluster fails if one member answers for all", async () => {
  const healthy = fakeCluster({ Alarm: () => ({}), Range: () => ({}) });
  const fromFirstMember =
    (method: string): Answers[string] =>
    (request, options) => ({
      ...(healthy[method]?.(request, options) as object),
      header: { clusterId: 1n, memberId: 1n },
    });
  const answers = { ...healthy, MemberList: fromFirstMember("MemberList"), Status: fromFirstMember("Status") };

  const { exit, out, err } = await etcdctl(["endpoint", "health", "--cluster"], { answers });
  expect(exit).toBe(1);
  expect((out + err).match(/is \w*healthy/g)?.toSorted()).toEqual(["is healthy", "is unhealthy", "is unhealthy"]);
});

test("endpoint health --cluster checks each voter at its endpoint if the advertised URLs lead nowhere", async () => {
  const members = urls.map((_, i) => ({ id: BigInt(i + 1), clientUrls: [`http://127.0.0.1:${i + 4}`] }));
  const MemberList: Answers[string] = (_, { endpoint = urls[0]! }) => {
    if (!urls.includes(endpoint)) throw new Error("connection refused");
    return { header: { memberId: BigInt(urls.indexOf(endpoint) + 1) }, members };
  };
  const answers = { MemberList, Alarm: () => ({}), Range: () => ({}) };
  const check = (given: string[]) => etcdctl([`--endpoints=${given}`, "endpoint", "health", "--cluster"], { answers });

  const { exit, calls } = await check(urls);
  const reads = calls.filter(({ method }) => method === "Range").map(({ endpoint }) => endpoint);
  expect([exit, reads.sort()]).toEqual([0, urls]);
  expect(await check(urls.slice(0, 2))).toMatchObject({
    exit: 1,
    err: expect.stringContaining("voter 3 does not answer"),
  });
});

/** Checks a cluster whose first member is a healthy voter, and whose second member is this one. */
function checkBeside(second: object, clusterIdOfSecond = 1n) {
  const members = [
    { id: 1n, clientUrls: [urls[0]] },
    { id: 2n, clientUrls: [urls[1]], peerUrls: ["http://b:2380"], ...second },
  ];
  const MemberList: Answers[string] = (_, { endpoint }) => ({
    header: endpoint === urls[1] ? { clusterId: clusterIdOfSecond, memberId: 2n } : { clusterId: 1n, memberId: 1n },
    members,
  });
  const answers = { MemberList, Alarm: () => ({}), Range: () => ({}) };
  return etcdctl([`--endpoints=${urls[0]}`, "endpoint", "health", "--cluster"], { answers });
}

test.each([
  ["a voter has never started", { clientUrls: [] }, 1n, "http://b:2380 is unhealthy"],
  ["another cluster answers with a voter's ID", {}, 9n, "a member of another cluster (9) answers there"],
  ["the list is that of a gRPC proxy", { id: 0n }, 1n, "the endpoint is a gRPC proxy"],
])("endpoint health --cluster fails if %s", async (_, second, clusterId, text) => {
  expect(await checkBeside(second, clusterId)).toMatchObject({ exit: 1, err: expect.stringContaining(text) });
});

test("endpoint health --cluster prints its list for a gRPC proxy too", async () => {
  const answers = { MemberList: () => ({ members: [{ id: 0n, clientUrls: [urls[0]] }] }) };
  const { exit, out } = await etcdctl(["endpoint", "health", "--cluster", "-w", "json"], { answers });

  expect(exit).toBe(1);
  expect(JSON.parse(out)).toEqual([
    { endpoint: urls[0], health: false, took: "0s", error: expect.stringContaining("the endpoint is a gRPC proxy") },
  ]);
});

test("endpoint health --cluster ignores a learner", async () => {
  expect(await checkBeside({ isLearner: true, clientUrls: [] })).toMatchObject({ exit: 0 });
});

test("endpoint health --cluster does not vouch for an empty etcd that answers alone", async () => {
  const options = { answers: fakeCluster(), onConnect: emptyEtcdAlone };
  const { exit, err } = await etcdctl([`--endpoints=${urls}`, "endpoint", "health", "--cluster"], options);
  expect([exit, err]).toEqual([1, expect.stringContaining("the only cluster that answers is empty")]);
});

test.each(["--cluster", "--voters"])("endpoint health %s has etcd's text for a voter that is down", async (flag) => {
  const members = urls.map((url, i) => ({ id: BigInt(i + 1), clientUrls: [url] }));
  const MemberList: Answers[string] = (_, { endpoint = urls[0]! }) => {
    if (endpoint === urls[2]) throw rpcError(4, DEADLINE_TEXT);
    return { header: { memberId: BigInt(urls.indexOf(endpoint) + 1) }, members };
  };
  const answers = { MemberList, Alarm: () => ({}), Range: () => ({}) };
  const { exit, out } = await etcdctl([`--endpoints=${urls[0]}`, "endpoint", "health", flag, "-w", "json"], {
    answers,
  });
  expect(exit).toBe(1);
  expect(JSON.parse(out)).toContainEqual({
    endpoint: urls[2],
    health: false,
    took: expect.any(String),
    error: DEADLINE_TEXT,
  });
});

test.each([
  ["one member answers for all", () => [urls[0]], 1],
  ["each member also has its own URL", (url: string) => [url, urls[0]], 0],
])("endpoint hashkv and status --cluster with a shared URL, if %s", async (_, clientUrlsOf, code) => {
  const own: Answers[string] = (_, { endpoint = "" }) => ({ header: { memberId: BigInt(urls.indexOf(endpoint) + 1) } });
  const answers: Answers = {
    MemberList: () => ({ members: urls.map((url, i) => ({ id: BigInt(i + 1), clientUrls: clientUrlsOf(url) })) }),
    HashKV: own,
    Status: own,
  };
  for (const name of ["hashkv", "status"]) {
    const { exit, err } = await etcdctl(["endpoint", name, "--cluster"], { answers });
    expect([exit, err.includes("is that of 2 or 3")], name).toEqual([code, code === 1]);
  }
});
