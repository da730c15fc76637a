import { once } from "node:events";
import net from "node:net";
import { EtcdError } from "@etcd-ts/client/wire";
import { expect, onTestFinished, test } from "vitest";
import { changes, fakeCluster, urls } from "../../testing/cluster.ts";
import { type Answers, etcdctl, header, rpcError } from "../../testing/harness.ts";

const defrag = (...flags: readonly string[]) => ["defrag", "--cluster", ...flags];

/** A cluster whose second member has no free space to reclaim. */
function unevenCluster(): Answers {
  const cluster = fakeCluster({ MoveLeader: () => ({}) });
  return {
    ...cluster,
    Status: (request, options) => ({
      ...(cluster["Status"]?.(request, options) as object),
      dbSizeInUse: options.endpoint === urls[1] ? 1_000_000 : 100_000,
    }),
  };
}

test("defrag --when defragments only members to which the rule applies, the leader last", async () => {
  const { exit, out, calls } = await etcdctl(defrag("--when", "free > 50%"), { answers: unevenCluster() });
  expect([exit, changes(calls)]).toEqual([0, ["Defragment 2", "Defragment 0"]]);
  expect(out).toContain("1.0 MB     0 B     0%          no  http://127.0.0.1:2\n");
  expect(out).toMatch(/released 1\.8 MB on 2 of 3 members\n$/);
});

test("defrag --move-leader transfers leadership before it defragments the leader", async () => {
  const { calls } = await etcdctl(defrag("--move-leader"), {
    answers: unevenCluster(),
  });
  expect(changes(calls)).toEqual(["Defragment 1", "Defragment 2", "MoveLeader 0", "Defragment 0"]);
});

test("defrag --dry-run changes nothing and prints the expected gain", async () => {
  const { out, calls } = await etcdctl(defrag("--dry-run", "-w", "json"), { answers: unevenCluster() });
  expect(changes(calls)).toEqual([]);
  expect(JSON.parse(out)).toMatchObject({ dryRun: true, expectedBytes: 1_800_000 });
});

test("defrag through a gRPC proxy says that it is one", async () => {
  const MemberList = () => ({ header: header(1), members: [{ id: 0n, name: "proxy", clientUrls: [urls[0]] }] });
  const { exit, err } = await etcdctl(defrag("--when=size>0"), { answers: { ...unevenCluster(), MemberList } });
  expect([exit, err]).toEqual([1, expect.stringContaining("the endpoint is a gRPC proxy")]);
});

test("defrag --when stops if a member does not come back", async () => {
  let isGone = false;
  const answers = unevenCluster();
  const gone: Answers = {
    ...answers,
    Defragment: () => {
      isGone = true;
      return {};
    },
    Status: (request, options) => {
      if (isGone && options.endpoint === urls[1]) throw new Error("connection refused");
      return answers["Status"]?.(request, options);
    },
  };
  const { exit, err, calls } = await etcdctl(defrag("--when", "size > 0"), { answers: gone });
  expect([exit, changes(calls)]).toEqual([1, ["Defragment 1"]]);
  expect(err).toContain(
    "Error: member 2 (m1) does not answer at http://127.0.0.1:2: connection refused; stopped, with 2 members not yet defragmented\n",
  );
});

test("defrag --cluster warns of endpoints of different clusters", async () => {
  const words = defrag();
  const cluster = fakeCluster();
  const Status: Answers[string] = (request, options) => {
    if (options.endpoint === "down") throw new Error("connection refused");
    if (options.endpoint === "other") return { header: { ...header(1), clusterId: 0xbadn } };
    return cluster["Status"]?.(request, options);
  };
  const beside = (endpoint: string | undefined) =>
    etcdctl([...words, `--endpoints=${urls[0]},down,${endpoint}`], { answers: { ...cluster, Status } });
  expect(await beside(urls[1])).toMatchObject({ exit: 0, err: expect.not.stringContaining("clusters") });
  expect(await beside("other")).toMatchObject({
    exit: 0,
    err: expect.stringContaining(
      "Warning: the endpoints belong to different clusters, and --cluster takes only one of them: " +
        `${urls[0]} is in cdf818194e3a8c32, other is in bad\n`,
    ),
  });
});

test("defrag --when without --cluster takes only the members in --endpoints, and checks the others too", async () => {
  const words = ["defrag", "--when=size>0", `--endpoints=${urls[0]},${urls[2]}`];
  const cluster = fakeCluster();
  expect(changes((await etcdctl([...words, "--dry-run"], { answers: cluster })).calls)).toEqual([]);
  expect(changes((await etcdctl(words, { answers: cluster })).calls)).toEqual(["Defragment 2", "Defragment 0"]);

  for (const down of [urls[1], urls[2]]) {
    const Status: Answers[string] = (request, options) =>
      options.endpoint === down ? Promise.reject(new Error("refused")) : cluster["Status"]?.(request, options);
    const { exit, calls } = await etcdctl(words, { answers: { ...cluster, Status } });
    expect([exit, changes(calls)]).toEqual([1, []]);
  }
});

test.each([
  ["--when=size>0", "NOSPACE", "alarm disarm"],
  ["--when=size>0", "CORRUPT", "space recover"],
  ["--when=size>1GB", "NOSPACE", "space recover"],
  ["--dry-run", "NOSPACE", "space recover"],
])("defrag %s leaves NOSPACE raised beside %s, and names %s", async (flag, other, next) => {
  const cluster = fakeCluster();
  const errors = ["memberID:2 alarm:NOSPACE ", `memberID:1 alarm:${other} `];
  const Status: Answers[string] = (...given) => ({ ...(cluster["Status"]!(...given) as object), errors });
  const { exit, err, calls } = await etcdctl(defrag(flag), { answers: { ...cluster, Status } });
  expect([exit, err]).toEqual([0, expect.stringMatching(`NOSPACE alarm is raised.*etcdctl ${next}`)]);
  expect(changes(calls)).not.toContain("Alarm");
});

test("defrag refuses a plan for a stopped member, and percentages of an unknown quota", async () => {
  expect(await etcdctl(["defrag", "--data-dir=d", "--dry-run"], { answers: unevenCluster() })).toMatchObject({
    exit: 128,
    children: [],
  });
  const cluster = unevenCluster();
  const Status: Answers[string] = (...given) => ({ ...(cluster["Status"]!(...given) as object), dbSizeQuota: 0 });
  const { err, calls } = await etcdctl(defrag("--when", "size > 80%"), { answers: { ...cluster, Status } });
  expect(err).toContain("does not report its quota");
  expect(changes(calls)).toEqual([]);
});

test("defrag --when does not let etcd enlarge a tight database beyond its quota, and fails if that happens anyway", async () => {
  const withSizes = (freeBytes: number) => {
    const cluster = fakeCluster({}, 1_200_000);
    const Status: Answers[string] = (...args) => {
      const status = cluster["Status"]?.(...args) as { dbSize: number };
      return { ...status, dbSizeInUse: status.dbSize - freeBytes, dbSizeQuota: 1_100_000 };
    };
    return etcdctl(defrag("--when", "size > 80%"), { answers: { ...cluster, Status } });
  };
  const tight = await withSizes(4096);
  expect([tight.exit, changes(tight.calls), tight.err]).toEqual([0, [], expect.stringContaining("Skipping http")]);
  const { exit, err } = await withSizes(100_000);
  expect([exit, err]).toEqual([1, expect.stringContaining("takes 1.2 MB, and its quota is 1.1 MB")]);
});

test("defrag says which checks it could not make, and on a terminal which command takes its flags", async () => {
  const { err } = await etcdctl(defrag("--when=size>0", "--dry-run"), { answers: unevenCluster() });
  expect(err).toContain("whether it is sending a snapshot is unknown: name its metrics page with --metrics-urls");
  const typed = await etcdctl(["defrag", "--data-dir=d", "--dry-run"], { isTerminal: true, env: { NO_COLOR: "1" } });
  expect(typed.err).toContain("\n  try: etcdutl defrag --data-dir=d --dry-run\n");
});

/** Returns the URL of a port that accepts connections. */
async function openPort(): Promise<string> {
  const server = net.createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
  onTestFinished(() => void server.close());
  await once(server, "listening");
  return `http://127.0.0.1:${(server.address() as net.AddressInfo).port}`;
}

test("defrag --cluster says that it waits after a timeout, and goes on when the member answers again", async () => {
  const slow = await openPort();
  let timeouts = 2;
  const answer = () => (timeouts-- > 0 ? Promise.reject(rpcError(4, "deadline exceeded")) : {});
  const MemberList = () => ({ members: [slow, urls[1]].map((url) => ({ clientUrls: [url] })) });
  const answers = fakeCluster({ MemberList, Defragment: answer, Range: answer });
  const { exit, err, calls } = await etcdctl(defrag(), { answers });
  expect([exit, err]).toEqual([1, expect.stringContaining(`Waiting until ${slow} `)]);
  expect(calls.slice(-5).map(({ method }) => method)).toEqual(["Defragment", "Range", "Range", "Status", "Defragment"]);
});

test("defrag --when goes on without a member that is removed before its turn", async () => {
  const cluster = fakeCluster();
  let count = 3;
  const answers: Answers = {
    ...cluster,
    MemberList: (...args) => ({
      members: (cluster["MemberList"]!(...args) as { members: object[] }).members.slice(0, count),
    }),
    Defragment: (...args) => {
      count = 2;
      return cluster["Defragment"]!(...args);
    },
  };
  const { exit, out, calls } = await etcdctl(defrag("--when", "size > 0"), { answers });
  expect([exit, changes(calls)]).toEqual([0, ["Defragment 1", "Defragment 0"]]);
  expect(out).toContain("on 2 of 3 members");
});

test.each([
  ["size > 0.8", true],
  ["free > 1MB && free > 50", true],
  ["size > 0", false],
  ["free > 50%", false],
  ["free > 5000", false],
])("defrag --when '%s' warns of a missing unit: %s", async (rule, warns) => {
  const { err } = await etcdctl(defrag("--dry-run", "--when", rule), { answers: fakeCluster() });
  expect(err.includes("counts as bytes")).toBe(warns);
});

test("defrag --when on a learner's machine names the way to defragment a learner", async () => {
  const answers = fakeCluster({ MemberList: () => Promise.reject(new EtcdError("NotSupportedForLearner")) });
  const { exit, err, calls } = await etcdctl(["defrag", "--when=size>0"], { answers });
  expect([exit, changes(calls), err]).toEqual([1, [], expect.stringMatching(/is a learner.*etcdutl defrag/)]);
});
