import { EtcdError } from "@etcd-ts/client/wire";
import { expect, test } from "vitest";
import { changes, fakeCluster, urls } from "../../testing/cluster.ts";
import { type Answers, etcdctl, etcdError } from "../../testing/harness.ts";

const advertising = (clientUrlsOf: (url: string) => string[]): Answers =>
  fakeCluster({
    MemberList: () => ({ members: urls.map((url, i) => ({ id: BigInt(i + 1), clientUrls: clientUrlsOf(url) })) }),
  });

function withStatus(change: (status: object, endpoint: string | undefined) => object): Answers {
  const cluster = fakeCluster();
  return {
    ...cluster,
    Status: (request, options) => change(cluster["Status"]!(request, options) as object, options.endpoint),
  };
}

const withOneDown = (): Answers =>
  withStatus((status, at) => (at === urls[1] ? Promise.reject(new Error("refused")) : status));

test.each([
  [[], 3_600_000],
  [["--command-timeout=7s"], 7_000],
])("defrag %j gives a member that answers %i ms", async (flags, expected) => {
  const timeouts: unknown[] = [];
  const answers = fakeCluster({ Defragment: (_, { timeoutMs }) => ({ count: timeouts.push(timeoutMs) }) });
  expect(await etcdctl(["defrag", `--endpoints=${urls[0]}`, ...flags], { answers })).toMatchObject({ exit: 0 });
  expect(timeouts).toEqual([expected]);
});

test.each([
  ["a healthy cluster", fakeCluster, urls[0], 0, [0, 1, 2]],
  ["a member that is down", withOneDown, urls[0], 1, [0, 2]],
  ["a cluster without a leader", () => withStatus((status) => ({ ...status, leader: 0n })), urls[0], 0, [0, 1, 2]],
  ["one URL for all", () => advertising(() => [urls[0]!]), urls[0], 1, [0]],
  ["one URL for all, and each member in --endpoints", () => advertising(() => [urls[0]!]), urls.join(), 0, [0, 1, 2]],
  ["forwarded ports", () => advertising((url) => [`${url}1`]), urls.join(), 0, [0, 1, 2]],
  ["a shared URL beside the own ones", () => advertising((url) => [url, "http://service:2379"]), urls[0], 0, [0, 1, 2]],
])("defrag --cluster and its dry run agree on %s", async (_, cluster, endpoints, exit, members) => {
  const words = ["defrag", "--cluster", `--endpoints=${endpoints}`];
  const real = await etcdctl(words, { answers: cluster() });
  expect([real.exit, changes(real.calls)]).toEqual([exit, members.map((at) => `Defragment ${at}`)]);

  const dry = await etcdctl([...words, "--dry-run", "-w", "json"], { answers: cluster() });
  expect([dry.exit, changes(dry.calls)]).toEqual([exit, []]);
  expect(JSON.parse(dry.out)).toMatchObject({
    members: members.map((at) => ({ endpoint: urls[at] })),
    expectedBytes: members.length * 1_000_000,
  });
});

test("the dry run of a plain defrag fails for a user who may not defragment", async () => {
  const RoleList = () => Promise.reject(etcdError("etcdserver: permission denied", "PermissionDenied"));
  const { exit, err } = await etcdctl(["defrag", "--cluster", "--dry-run"], { answers: fakeCluster({ RoleList }) });
  expect([exit, err]).toEqual([1, expect.stringContaining("root role")]);
});

test("defrag --cluster goes on after a learner, and does not wait for it", async () => {
  const Defragment: Answers[string] = (_, { endpoint }) =>
    endpoint === urls[0] ? Promise.reject(new EtcdError("NotSupportedForLearner")) : {};
  const options = { answers: fakeCluster({ Defragment }), isTerminal: true };
  const { exit, out, err } = await etcdctl(["defrag", "--cluster"], options);
  expect([exit, out.match(/^Finished/gm)?.length]).toEqual([1, 2]);
  expect(err).toBe(`Failed to defragment etcd member[${urls[0]}] (etcdserver: rpc not supported for learner)\n`);
});
