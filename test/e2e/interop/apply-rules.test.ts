/** Requests that releases of etcd apply differently: docs/reference/compatibility.md lists the rules. */
import path from "node:path";
import { describe, expect, test } from "vitest";
import {
  httpGet,
  httpRequest,
  Member,
  must,
  ourBin,
  realBin,
  recordedBin,
  temporaryFolder,
  until,
} from "../harness/processes.ts";
import { type Slot, TestCluster, threeOfOurs } from "../harness/test-cluster.ts";

type Via = Pick<Slot, "endpoint">;

const FLAGS = ["--bcrypt-cost=4", "--strict-reconfig-check=false"];
const start = (bins: readonly string[], ...flags: string[]) =>
  TestCluster.start({ heartbeatMs: 100, electionMs: 2000, bins, flags: [...FLAGS, ...flags] });

const base64 = (text: string) => Buffer.from(text).toString("base64");
const put = (key: string, more = {}) => ({ request_put: { key: base64(key), value: base64("x"), ...more } });

/** Uses the JSON gateway, which repeats no call. */
async function call({ endpoint }: Via, route: string, body: object, token = "") {
  const options = { method: "POST", agent: false, headers: token ? { authorization: token } : {} } as const;
  return JSON.parse((await httpRequest(`http://${endpoint}/v3/${route}`, options, JSON.stringify(body))).text);
}

async function as(name: string, via: Via, route: string, body: object) {
  const { token } = await until("the login succeeds", async () => {
    const answer = await call(via, "auth/authenticate", { name, password: "pw" });
    return answer.token && answer;
  });
  return call(via, route, body, token);
}

/** The user `sensor` may write `in/`, and read nothing. The lease 7 has a key that only root may write. */
async function enableAuth(via: Via): Promise<void> {
  const perm = { permType: "WRITE", key: base64("in/"), range_end: base64("in0") };
  const calls = [
    ...["root", "sensor"].flatMap((name) => [
      ["auth/user/add", { name, password: "pw" }],
      ["auth/role/add", { name }],
      ["auth/user/grant", { user: name, role: name }],
    ]),
    ["auth/role/grant", { name: "sensor", perm }],
    ["lease/grant", { ID: 7, TTL: 10_000 }],
    ["kv/txn", { success: [put("leased", { lease: 7 }), put("old/1"), put("old/2")] }],
    ["auth/enable", {}],
  ] as [string, object][];
  for (const [route, body] of calls) expect(await call(via, route, body)).toHaveProperty("header");
}

const alarm = (via: Via, action: string, type: string) =>
  as("root", via, "maintenance/alarm", { action, alarm: type, memberID: 1 });

const has = async (via: Via, key: string) => {
  const answer = await as("root", via, "kv/range", { key: base64(key) });
  return answer.message ?? answer.kvs !== undefined;
};

/** Returns whether the request succeeded, after checking that all members have the same keys. */
async function outcome(cluster: TestCluster, via: Via, [user, route, body]: Request): Promise<boolean> {
  const answer = await as(user, via, route, body);
  await expectEqualKeys(cluster);
  return answer.header !== undefined;
}

async function expectEqualKeys({ slots }: TestCluster): Promise<void> {
  // The login is a write, which the member applies after all earlier ones.
  const answers = await Promise.all(slots.map((slot) => as("root", slot, "maintenance/hashkv", {})));
  const hashes = answers.map(({ hash, header, message }) => message ?? `${hash} at ${header.revision}`);
  expect(hashes).toEqual(slots.map(() => expect.stringMatching(`^${answers[0].hash} at`)));
}

const untilSays = ({ endpoint }: Via, text: string) =>
  until(`the member says "${text}"`, async () => (await httpGet(`http://${endpoint}/health`)).includes(text));

type Request = readonly [user: string, route: string, body: object];
const txn = (user: string, ...success: object[]): Request => [user, "kv/txn", { success }];
const nested = (user: string, key: string) => txn(user, { request_txn: { success: [put(key)] } });
const withPrevious = (key: string) => txn("sensor", put(key, { prev_kv: true }));
const deletion = (key: string): Request => ["sensor", "kv/deleterange", { key: base64(key) }];
const withRange = (user: string, key: string, revision = 0) =>
  txn(user, { request_range: { key: base64("leased"), revision } }, put(key));

/** Sends a request for each rule. Returns those that succeeded. */
async function admittedRequests(cluster: TestCluster, via: Slot): Promise<string[]> {
  const admitted: string[] = [];
  const attempt = async (rule: string, request: Request) => {
    if (await outcome(cluster, via, request)) admitted.push(rule);
  };
  await attempt("nested Txn", nested("sensor", "forbidden"));
  await attempt("prev_kv", withPrevious("in/previous"));
  await attempt("lease", txn("sensor", put("in/leased", { lease: 7 })));
  await alarm(via, "ACTIVATE", "NOSPACE");
  await attempt("nested put during NOSPACE", nested("root", "too-much"));
  await attempt("deletion during NOSPACE", deletion("old/1"));
  await alarm(via, "ACTIVATE", "CORRUPT");
  await alarm(via, "DEACTIVATE", "CORRUPT");
  await attempt("put after another alarm has ended", txn("root", put("too-much")));
  await alarm(via, "DEACTIVATE", "NOSPACE");
  return admitted;
}

const DURING_ALARMS = ["nested put during NOSPACE", "deletion during NOSPACE", "put after another alarm has ended"];

test("a cluster of our members alone refuses what some releases of etcd apply", async () => {
  await using cluster = await start(threeOfOurs);
  const [first] = cluster.slots as [Slot];
  await enableAuth(first);
  expect(await admittedRequests(cluster, first)).toEqual([]);
}, 240_000);

describe.each([
  { release: "3.5.16", bin: recordedBin ?? "", isLenient: true },
  { release: "3.5.30", bin: realBin ?? "", isLenient: false },
])("beside etcd $release", ({ release, bin, isLenient }) => {
  test.runIf(bin)(
    "our member proposes no disputed request, and applies those of etcd as etcd does",
    async () => {
      await using cluster = await start([bin, bin, ourBin]);
      const [etcd, other, ours] = cluster.slots as [Slot, Slot, Slot];
      await enableAuth(etcd);
      expect(await admittedRequests(cluster, ours)).toEqual([]);
      expect(await outcome(cluster, ours, withRange("sensor", "in/read"))).toBe(false);
      expect(await admittedRequests(cluster, etcd)).toEqual([
        ...(isLenient ? ["nested Txn", "prev_kv", "lease"] : []),
        ...DURING_ALARMS,
      ]);
      // After its restart, etcd checks permissions during an alarm.
      await alarm(etcd, "ACTIVATE", "NOSPACE");
      for (const slot of [etcd, other]) {
        await slot.member?.stop();
        const member = await cluster.launch(slot);
        await until("etcd serves", () => member.log.includes("ready to serve client requests"));
      }
      expect(await outcome(cluster, etcd, deletion("old/2"))).toBe(false);
      expect(ours.member?.log).not.toContain("found damage");
    },
    240_000,
  );

  test.runIf(bin)(
    "new members get the same keys from its log, also after the last etcd has left",
    async () => {
      await using cluster = await start([bin]);
      const [etcd] = cluster.slots as [Slot];
      const join = async () => {
        const slot = await cluster.addMember(ourBin);
        await cluster.restart(slot);
        return slot;
      };
      await enableAuth(etcd);
      expect(await outcome(cluster, etcd, withPrevious("in/previous"))).toBe(isLenient);
      await as("root", etcd, "auth/disable", {});
      const second = await join();
      await cluster.settledHash();
      expect(second.member?.log).toContain("verified the database against other members");
      await etcd.member?.stop();
      etcd.bin = ourBin;
      await cluster.restart(etcd);
      await join();
      await cluster.settledHash();
    },
    240_000,
  );

  test.runIf(bin)(
    "the only member does not guess the result of an entry that a killed etcd has left in its log",
    async () => {
      using folder = temporaryFolder("apply-rules");
      const dataDir = path.join(folder.path, "m");
      await using etcd = await Member.start({ dataDir, bin, flags: [...FLAGS, "--backend-batch-interval=1h"] });
      await enableAuth(etcd);
      await as("sensor", etcd, "kv/txn", withPrevious("in/previous")[2]);
      await etcd.kill();
      // One of the two ways in which the database is converted.
      if (isLenient) await must("etcdutl", ["migrate", "--data-dir", dataDir, "--to", "lmdb"]);
      for (let attempt = 0; attempt < 2; attempt++) {
        await using refusing = await Member.launch({ dataDir });
        await refusing.ended();
        expect(refusing.log).toMatch(/"fatal".*failed to apply the log.*different results for entry.*--apply-rules-of/);
      }
      const flags = [`--apply-rules-of=${release}`, "--backend-batch-interval=1h"];
      await using ours = await Member.start({ dataDir, flags });
      expect(await has(ours, "in/previous")).toBe(isLenient);
      // The decision outlasts a crash.
      await ours.kill();
      await using restarted = await Member.start({ dataDir });
      expect(await has(restarted, "in/previous")).toBe(isLenient);
    },
    240_000,
  );

  test.runIf(bin)(
    "our members refuse the ranges that the only etcd refuses, and stop at a name that they cannot store",
    async () => {
      await using cluster = await start([bin, ourBin, ourBin]);
      const [etcd, ours] = cluster.slots as [Slot, Slot];
      await enableAuth(etcd);
      expect(await outcome(cluster, etcd, withRange("sensor", "in/read"))).toBe(false);
      expect(await outcome(cluster, etcd, withRange("root", "in/future", 1000))).toBe(false);
      expect(await as("root", etcd, "auth/role/add", { name: "r".repeat(2000) })).toHaveProperty("header");
      await untilSays(ours, "name is too long for this server");
    },
    240_000,
  );

  test.runIf(bin)(
    "when two members of etcd disagree, our member gives the result that the client got, and names the other",
    async () => {
      await using cluster = await start([bin, bin, ourBin]);
      const [etcd, other, ours] = cluster.slots as [Slot, Slot, Slot];
      await cluster.moveLeader(other);
      await enableAuth(etcd);
      await as("sensor", etcd, "kv/txn", withRange("sensor", "in/read")[2]);
      await until("the member compares", () => ours.member?.log.includes("another member differ from the majority's"));
      expect(await Promise.all([etcd, other, ours].map((slot) => has(slot, "in/read")))).toEqual([false, true, false]);
      expect(ours.member?.log).not.toMatch(/damage|repair/);
    },
    240_000,
  );
});

test.runIf(recordedBin)(
  "a write that only etcd's rules admit outlasts the removal of the last etcd and a crash",
  async () => {
    await using cluster = await start([recordedBin as string, ourBin], "--backend-batch-interval=1h");
    const [etcd, ours] = cluster.slots as [Slot, Slot];
    await cluster.moveLeader(ours);
    await enableAuth(etcd);
    const { header } = await as("sensor", etcd, "kv/txn", withPrevious("in/previous")[2]);
    expect(await as("root", ours, "cluster/member/remove", { ID: header.member_id })).toHaveProperty("header");
    await etcd.member?.kill();
    await ours.member?.kill();
    await cluster.restart(ours);
    expect(await has(ours, "in/previous")).toBe(true);
  },
  240_000,
);

test.runIf(recordedBin)(
  "beside a silent etcd, a member moves while disputed requests go on, and stores them in batches",
  async () => {
    await using cluster = await start(
      [0, 1, 2].map(() => recordedBin as string),
      "--unsafe-no-fsync",
    );
    const [etcd, silent, moved] = cluster.slots as [Slot, Slot, Slot];
    await cluster.moveLeader(etcd);
    await enableAuth(etcd);
    const { token } = await call(etcd, "auth/authenticate", { name: "sensor", password: "pw" });
    const send = (key: string) => call(etcd, "kv/txn", withPrevious(key)[2], token);
    let isMoving = true;
    const application = (async () => {
      while (isMoving) await send("in/again").catch(() => {});
    })();
    await moved.member?.stop();
    silent.member?.process.kill("SIGSTOP");
    moved.bin = ourBin;
    await cluster.restart(moved).finally(() => {
      isMoving = false;
    });
    await application;
    const commits = async () =>
      Number(
        /^etcd_disk_backend_commit_duration_seconds_count (\d+)/m.exec(
          await httpGet(`http://${moved.endpoint}/metrics`),
        )?.[1],
      );
    const before = await commits();
    for (let i = 0; i < 10; i++) await Promise.allSettled(Array.from({ length: 20 }, (_, j) => send(`in/${i}/${j}`)));
    await until("the last write succeeds", async () => (await send("in/last")).header);
    expect(await has(moved, "in/last")).toBe(true);
    expect((await commits()) - before).toBeLessThan(50);
    expect(moved.member?.log.split("applying a request that this server would refuse").length).toBeLessThan(6);
    expect(moved.member?.log).not.toContain("damage");
  },
  240_000,
);

test.runIf(realBin)(
  "two members that agree keep their keys when the third, which has diverged, sends a disputed request",
  async () => {
    await using cluster = await start(
      [0, 1, 2].map(() => realBin as string),
      "--snapshot-count=5",
    );
    const [odd, a, b] = cluster.slots as [Slot, Slot, Slot];
    await enableAuth(odd);
    await as("sensor", odd, "kv/txn", withRange("sensor", "in/first")[2]);
    for (const slot of [a, b]) {
      expect(await has(slot, "in/first")).toBe(true);
      await slot.member?.stop();
      slot.bin = ourBin;
      await cluster.restart(slot);
    }
    await until("one of the two leads", async () => {
      const { header, leader } = await as("root", a, "maintenance/status", {});
      if (leader !== `${odd.id}`) return leader;
      await as("root", odd, "maintenance/transfer-leadership", { targetID: header.member_id });
    });
    const comparisons = (slot: Slot): number => slot.member?.log.split("verified the database").length ?? 0;
    const before = new Map([a, b].map((slot) => [slot, comparisons(slot)]));
    await as("sensor", odd, "kv/txn", withRange("sensor", "in/second")[2]);
    for (const slot of [a, b]) {
      await until("the member compares", () => comparisons(slot) > (before.get(slot) ?? 0));
      expect(await has(slot, "in/first")).toBe(true);
    }
  },
  240_000,
);
