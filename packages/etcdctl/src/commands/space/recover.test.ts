import { EtcdError } from "@etcd-ts/client/wire";
import { expect, test } from "vitest";
import { changes, fakeCluster, urls } from "../../testing/cluster.ts";
import { type Answers, etcdctl, etcdError, rpcError } from "../../testing/harness.ts";

test("space recover compacts, defragments the leader last and disarms the alarm", async () => {
  const { exit, out, calls } = await etcdctl(["space", "recover", "-w", "json"], { answers: fakeCluster() });
  expect(exit).toBe(0);
  expect(changes(calls)).toEqual(["Compact", ...[1, 2, 0].map((i) => `Defragment ${i}`), "Alarm"]);
  expect(calls.find(({ method }) => method === "Compact")?.request).toEqual({ revision: 7, physical: true });
  const waits = calls.filter(({ request }) => request["revision"] === -1);
  expect([...new Set(waits.map(({ endpoint }) => endpoint))]).toEqual([urls[1], urls[2], urls[0]]);
  expect(JSON.parse(out)).toMatchObject({
    disarmed: 1,
    defragmented: [{ endpoint: urls[1], afterBytes: 100_000 }, {}, {}],
  });
});

test("space recover cannot be abbreviated: any other word after space is a key prefix", async () => {
  const answers = fakeCluster({ Range: () => ({ kvs: [] }) });
  for (const words of [["rec"], ["--", "recover"]]) {
    const { exit, calls } = await etcdctl(["space", ...words], { answers });
    expect([exit, calls.map(({ method }) => method)]).toEqual([0, ["Status", "Range"]]);
  }
});

test("space recover --dry-run changes nothing", async () => {
  const { exit, calls } = await etcdctl(["space", "recover", "--dry-run"], { answers: fakeCluster() });
  expect([exit, changes(calls)]).toEqual([0, []]);
});

test("space recover keeps the alarm if live keys still fill the database", async () => {
  const answers = fakeCluster({}, 800_000);
  const { exit, err, calls } = await etcdctl(["space", "recover"], { answers });
  expect(exit).toBe(1);
  expect(err).toContain("still takes 800 kB of 1.0 MB: the alarm remains");
  expect(changes(calls)).not.toContain("Alarm");
});

test("space recover changes nothing if a member does not answer", async () => {
  const { Status } = fakeCluster();
  const answers = fakeCluster({
    Status: (request, options) => {
      if (options.endpoint === urls[2]) throw rpcError(14, "connection refused");
      return Status?.(request, options);
    },
  });
  const { exit, err, calls } = await etcdctl(["space", "recover"], { answers });
  expect([exit, changes(calls)]).toEqual([1, []]);
  expect(err).toContain("member 3 (m2) does not answer at http://127.0.0.1:3");
  expect(err).toContain("first start member 3 (m2). Only if it is lost for good, run `etcdctl member remove 3`");
});

test("space recover stops at the first member that cannot be defragmented", async () => {
  const answers = fakeCluster({
    Defragment: () => {
      throw new Error("disk full");
    },
  });
  const { exit, err, calls } = await etcdctl(["space", "recover"], { answers });
  expect(exit).toBe(1);
  expect(err).toContain(
    "Error: member 2 (m1) at http://127.0.0.1:2: disk full; stopped, with 3 members not yet defragmented\n",
  );
  expect(changes(calls)).toEqual(["Compact", "Defragment 1"]);
});

test("on a terminal, the 'database space exceeded' error suggests space recover", async () => {
  const Put = () => {
    throw new EtcdError("NoSpace");
  };
  const { err } = await etcdctl(["put", "a", "b"], { answers: { Put }, isTerminal: true, env: { NO_COLOR: "1" } });
  expect(err).toContain("try: etcdctl --endpoints=127.0.0.1:2379 space recover --dry-run");
  expect((await etcdctl(["put", "a", "b"], { answers: { Put } })).err).not.toContain("try:");
});

test.for(["--from=backup.db", "--rev=5", "--to-time=1h ago"])("space recover refuses %s of space", async (word) => {
  const { exit, err, calls } = await etcdctl(["space", "recover", word]);
  expect({ exit, calls }).toEqual({ exit: 1, calls: [] });
  expect(err).toContain("unknown flag");
});

test("space recover still accepts the flags that only shape the list of space", async () => {
  const { exit, err } = await etcdctl(["space", "recover", "--top=3"], { answers: { Alarm: () => ({}) } });
  expect({ exit, err }).toEqual({
    exit: 0,
    err: expect.stringMatching(/^Warning: --top has no effect on space recover\n/),
  });
});

const withStatus = (changes: object, answers: Answers = {}): Answers => {
  const cluster = fakeCluster(answers);
  return {
    ...cluster,
    Status: (request, options) => ({ ...(cluster["Status"]!(request, options) as object), ...changes }),
  };
};

test("space recover invents no quota, and reports only writes that a member has accepted", async () => {
  const unknown = await etcdctl(["space", "recover"], { answers: withStatus({ dbSizeQuota: 0 }) });
  expect(unknown.out).toMatch(/1.0 MB of an unknown quota.*writes are accepted again/s);
  expect(unknown.err).toContain("--metrics-urls");
  expect(
    unknown.calls
      .filter(({ method }) => method === "Txn")
      .map(({ endpoint }) => endpoint)
      .sort(),
  ).toEqual(urls);
  const Txn = () => Promise.reject(etcdError("etcdserver: mvcc: database space exceeded", "NoSpace"));
  const full = await etcdctl(["space", "recover"], { answers: withStatus({ dbSizeQuota: 0 }, { Txn }) });
  expect([full.exit, full.out.includes("accepted again")]).toEqual([1, false]);
});

test.each([
  [100_000, []],
  [900_000, ["Compact", "Defragment 1", "Defragment 2", "Defragment 0"]],
])("space recover compacts only if a defragmentation to %i bytes makes no room", async (firstBytes, further) => {
  const cluster = fakeCluster({}, firstBytes);
  let isCompacted = false;
  const Compact: Answers[string] = ({ revision }) => {
    isCompacted ||= revision > 0;
    return {};
  };
  const Status: Answers[string] = (request, options) => ({
    ...(cluster["Status"]!(request, options) as object),
    dbSizeInUse: 100_000,
    ...(isCompacted && { dbSize: 700_000 }),
  });
  const { exit, calls } = await etcdctl(["space", "recover"], { answers: { ...cluster, Compact, Status } });
  expect([exit, changes(calls)]).toEqual([0, ["Defragment 1", "Defragment 2", "Defragment 0", ...further, "Alarm"]]);
});

test("space recover does not let etcd enlarge a tight database, and says if disarming is enough", async () => {
  const answers = withStatus({ dbSizeQuota: 1_400_000, dbSizeInUse: 1_000_000 });
  const { exit, err, calls } = await etcdctl(["space", "recover", "-w", "table"], { answers });
  expect([exit, changes(calls)]).toEqual([0, ["Alarm"]]);
  expect(err).toContain("`etcdctl alarm disarm` is enough");
});

test.for([
  ["is full, although it reports no free page", { dbSizeQuota: 1_000_000, dbSizeInUse: 1_000_000 }, true],
  ["is tight and fits its quota", { dbSizeQuota: 1_030_000, dbSizeInUse: 1_000_000 }, false],
  ["has enough room, which a rewrite could take", { dbSizeQuota: 1_300_000, dbSizeInUse: 950_000 }, false],
] as const)("space recover decides on a member that %s", async ([, status, isDefragmented]) => {
  const { calls } = await etcdctl(["space", "recover"], { answers: withStatus(status) });
  expect(changes(calls).includes("Defragment 0")).toBe(isDefragmented);
});

test("space recover defragments a tight member once another has shrunk below its size", async () => {
  const cluster = withStatus({ dbSizeQuota: 1_030_000 });
  const Status: Answers[string] = (request, options) => ({
    ...(cluster["Status"]!(request, options) as object),
    dbSizeInUse: options.endpoint === urls[1] ? 1_000_000 : 900_000,
  });
  const { exit, calls } = await etcdctl(["space", "recover"], { answers: { ...cluster, Status } });
  expect([exit, changes(calls)]).toEqual([0, ["Compact", ...[2, 0, 1].map((i) => `Defragment ${i}`), "Alarm"]]);
});

test("space recover defragments a tight member of unknown quota once it has refused a write", async () => {
  let refusals = 1;
  const Txn = () => (refusals-- > 0 ? Promise.reject(etcdError("database space exceeded", "NoSpace")) : {});
  const answers = withStatus({ dbSizeQuota: 0, dbSizeInUse: 1_000_000 }, { Txn });
  const { exit, calls } = await etcdctl(["space", "recover"], { answers });
  expect([exit, changes(calls).slice(0, 3)]).toEqual([0, ["Compact", "Alarm", "Defragment 1"]]);
});

test("space recover names a learner that raises the alarm again, and no voter", async () => {
  const members = urls.map((url, i) => ({ id: BigInt(i + 1), name: `m${i}`, clientUrls: [url], isLearner: i === 1 }));
  const Txn = () => Promise.reject(etcdError("etcdserver: mvcc: database space exceeded", "NoSpace"));
  const answers = withStatus({ dbSizeQuota: 0 }, { Txn, MemberList: () => ({ members }) });
  const { exit, err } = await etcdctl(["space", "recover"], { answers });
  expect([exit, err]).toEqual([1, expect.stringContaining("Error: member 2 (m1) has raised the alarm again. Stop it")]);
});

test.each([
  ["NOSPACE", true],
  ["CORRUPT", false],
])("space recover beside the alarm %s advises alarm disarm: %s", async (alarm, advises) => {
  const { Status } = fakeCluster();
  const errors = ["memberID:2 alarm:NOSPACE ", `memberID:1 alarm:${alarm} `];
  const answers = fakeCluster({
    Status: (request, options) => ({ ...(Status?.(request, options) as object), dbSize: 1_000, errors }),
  });
  const { err } = await etcdctl(["space", "recover", "--dry-run"], { answers });
  expect(err.includes("alarm disarm")).toBe(advises);
});

test("space recover names the loss of the history in its question, because JSON has no plan before it", async () => {
  const options = { answers: fakeCluster(), isTerminal: true, stdin: "n\n", env: { ETCDCTL_WRITE_OUT: "json" } };
  const { err, calls } = await etcdctl(["space", "recover"], options);
  expect([err, changes(calls)]).toEqual([
    expect.stringContaining("deletes the history up to revision 7. Continue?"),
    [],
  ]);
});
