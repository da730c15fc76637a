import { isIP } from "node:net";
import { machineNames } from "@etcd-ts/client/net";
import { EtcdError } from "@etcd-ts/client/wire";
import { beforeEach, expect, test, vi } from "vitest";
import { type Answers, etcdctl, header, rpcError } from "../../testing/harness.ts";

vi.mock("../../members/metrics.ts", () => ({
  metricsUrl: () => "",
  fetchPage: () => Promise.reject(new Error("no page")),
}));

const hosts = new Map<string, string[]>();
const lookUp = vi.spyOn(machineNames, "addressesOf").mockImplementation(async (host) => {
  return isIP(host) ? [host] : (hosts.get(host) ?? Promise.reject(new Error("no such host")));
});

beforeEach(() => {
  lookUp.mockClear();
  hosts.clear();
  hosts.set("m1", ["127.0.0.1"]).set("m2", ["10.0.0.2", "fd00::2"]).set("m3", ["10.0.0.3"]);
  hosts.set("localhost", ["::1", "127.0.0.1"]);
});

/** A cluster with members 1 to `size`. Those in `silent` do not answer. Member 1 is the leader. */
function clusterOf(
  size: number,
  { silent = [] as readonly number[], learners = [] as readonly number[], version = "3.5.30" } = {},
) {
  let members = Array.from({ length: size }, (_, i) => ({
    id: BigInt(i + 1),
    name: `m${i + 1}`,
    peerUrls: [`http://m${i + 1}:2380`],
    clientUrls: [`http://m${i + 1}:2379`],
    isLearner: learners.includes(i + 1),
  }));
  const answers: Answers = {
    MemberList: () => ({ header: header(0), members }),
    Status: (_, { endpoint = "" }) => {
      if (silent.some((number) => endpoint === `http://m${number}:2379`)) throw rpcError(14, "no connection");
      return { header: { ...header(1), memberId: BigInt(/\d/.exec(endpoint)?.[0] ?? 1) }, leader: 1n, version };
    },
    MoveLeader: () => ({ header: header(1) }),
    MemberRemove: ({ id }: { id: bigint }) => {
      members = members.filter((member) => member.id !== id);
      return { header: header(0), members };
    },
    MemberAdd: ({ peerUrls, isLearner }: { peerUrls: string[]; isLearner: boolean }) => {
      const member = { id: 99n, name: "", peerUrls, clientUrls: [], isLearner };
      return { header: header(0), member, members: [...members, member] };
    },
  };
  return answers;
}

const replace = (answers: Answers, ...words: string[]) =>
  etcdctl(["member", "replace", "--yes", ...words], { answers });

const changes = ({ calls }: Awaited<ReturnType<typeof replace>>) =>
  calls
    .filter(({ method }) => !/^(MemberList|Status|RoleList)$/.test(method))
    .map(({ method, request }) => [method, request]);

test("member replace removes a lost member before it adds the new one", async () => {
  const outcome = await replace(clusterOf(3, { silent: [3] }), "3");
  expect(changes(outcome)).toEqual([
    ["MemberRemove", { id: 3n }],
    ["MemberAdd", { peerUrls: ["http://m3:2380"], isLearner: false }],
  ]);
  expect(outcome.out).toContain('ETCD_INITIAL_CLUSTER="m1=http://m1:2380,m2=http://m2:2380,m3=http://m3:2380"\n');
});

test("without a terminal or --yes, member replace leaves only a healthy voter alone", async () => {
  const unattended = (answers: Answers) => etcdctl(["member", "replace", "m3"], { answers });
  const reporting = (more: object): Answers => {
    const answers = clusterOf(3);
    return { ...answers, Status: (...args) => ({ ...(answers["Status"]?.(...args) as object), ...more }) };
  };
  for (const errors of [[], ["memberID:3 alarm:NOSPACE "], ["memberID:2 alarm:CORRUPT "]]) {
    const refused = await unattended(reporting({ errors }));
    expect([refused.exit, changes(refused)]).toEqual([1, []]);
    expect(refused.err).toContain("member 3 (m3) is a healthy voter: to replace it, add --yes");
  }
  const corrupt = reporting({ errors: ["memberID:3 alarm:CORRUPT "] });
  for (const answers of [clusterOf(3, { silent: [3] }), clusterOf(3, { learners: [3] }), corrupt])
    expect(changes(await unattended(answers))).toHaveLength(2);
});

test("member replace says that the new member needs an empty data directory", async () => {
  expect((await replace(clusterOf(3, { silent: [3] }), "3")).err).toContain("an empty data directory");
});

test("member replace transfers leadership before it removes the leader", async () => {
  const outcome = await replace(clusterOf(3), "1", "--name=new", "--peer-urls=http://new:2380");
  expect(changes(outcome)).toEqual([
    ["MoveLeader", { targetId: 2n }],
    ["MemberRemove", { id: 1n }],
    ["MemberAdd", { peerUrls: ["http://new:2380"], isLearner: false }],
  ]);
});

test("member replace adds the new member as a learner if an unstarted voter would break the quorum", async () => {
  const outcome = await replace(clusterOf(2), "2");
  expect(changes(outcome).at(-1)).toEqual(["MemberAdd", { peerUrls: ["http://m2:2380"], isLearner: true }]);
  expect(outcome.err).toContain("make it a voter with `etcdctl member promote`");
});

test.each([
  [
    "the others have no quorum",
    clusterOf(3, { silent: [3] }),
    "2",
    "without that member, 1 of 2 voters answer, 2 are needed",
  ],
  ["only a learner is left", clusterOf(2, { learners: [2] }), "1", "it is the only voter"],
  [
    "two of five are lost",
    clusterOf(5, { silent: [4, 5] }),
    "3",
    "without that member, 2 of 4 voters answer, 3 are needed",
  ],
  ["etcd would refuse to add a voter", clusterOf(4, { silent: [3, 4] }), "4", "etcd would refuse the new member"],
  ["the place for a learner is taken", clusterOf(3, { learners: [3] }), "2", "member 3 (m3) is one"],
  ["there is no such member", clusterOf(3), "7", "there is no member 7"],
])("member replace changes nothing if %s", async (_, answers, id, message) => {
  const outcome = await replace(answers, id);
  expect(outcome.exit).toBe(1);
  expect(outcome.err).toContain(message);
  expect(changes(outcome)).toEqual([]);
});

test("member replace --dry-run prints the steps without taking them", async () => {
  const outcome = await replace(clusterOf(5, { silent: [5] }), "5", "--dry-run");
  expect(outcome.out).toBe(
    "1. remove m5 (5): 4 of 4 voters answer, 3 are needed\n" +
      "2. add m5 at http://m5:2380: 4 of 5 voters answer, 3 are needed until it has started\n",
  );
  expect([outcome.err, changes(outcome)]).toEqual(["", []]);
});

test.each([[[]], [[3]]])("member replace --dry-run warns if the old member still answers", async (learners) => {
  const { err, exit } = await replace(clusterOf(3, { learners }), "3", "--dry-run");
  expect([exit, err]).toEqual([0, expect.stringContaining("member 3 (m3) still answers at http://m3:2379")]);
});

test.each([
  ["--peer-urls=http://new:2380,https://M2:2380", 'member 2 (m2) already has the peer URL "https://M2:2380"'],
  ["--peer-urls=http://new:2380,http://new:2380", "the same address twice"],
  ["--peer-urls=http://localhost:2380", "leads to 127.0.0.1:2380, which is an address of member 1 (m1)"],
  ["--peer-urls=http://0.0.0.0:2380", "an address of member 1 (m1)"],
  ["--peer-urls=http://new:2380,http://10.0.0.2:02380", "an address of member 2 (m2)"],
  ["--peer-urls=http://[fd00:0::2]:2380", "an address of member 2 (m2)"],
  ["--peer-urls=http://m2:2379", "leads to 10.0.0.2:2379"],
  ["--name=m2", "member 2 (m2) already has this name"],
  ["--name=a,b", "cannot hold the name"],
])("member replace %s is refused, also in a dry run", async (flag, message) => {
  for (const more of [[], ["--dry-run"]]) {
    const outcome = await replace(clusterOf(3), "3", flag, ...more);
    expect([outcome.out, changes(outcome)]).toEqual(["", []]);
    expect(outcome.err).toContain(message);
  }
});

test.each([
  ["3.5.16", 1, 0],
  ["3.5.30", 0, 2],
])(
  "with a second voter down, member replace goes on only if etcd %s accepts the new one",
  async (version, exit, count) => {
    const outcome = await replace(clusterOf(5, { silent: [4, 5], version }), "5");
    expect([outcome.exit, changes(outcome).length]).toEqual([exit, count]);
  },
);

test("member replace accepts the old member's address, another port, and a proxy that the members share", async () => {
  const exitOf = async (url: string) => (await replace(clusterOf(3), "3", `--peer-urls=${url}`)).exit;
  expect([await exitOf("http://10.0.0.3:2380"), await exitOf("http://localhost:2381")]).toEqual([0, 0]);
  for (const name of ["m1", "m2", "m3", "new"]) hosts.set(name, ["10.0.0.9"]);
  expect(await exitOf("https://new:2380")).toBe(0);
});

test("member replace resolves no name if the peer URLs stay", async () => {
  expect((await replace(clusterOf(3), "3")).exit).toBe(0);
  expect(lookUp).not.toHaveBeenCalled();
});

test("member replace waits until etcd counts the members as connected", async () => {
  const answers = clusterOf(3);
  const MemberAdd = vi.fn(answers["MemberAdd"]).mockRejectedValueOnce(new EtcdError("Unhealthy"));
  expect((await replace({ ...answers, MemberAdd }, "3")).exit).toBe(0);
});

test("member replace quotes the new member's name for a shell", async () => {
  expect((await replace(clusterOf(3), "3", "--name=$(id)")).out).toContain("ETCD_NAME='$(id)'\n");
  const MemberAdd = () => Promise.reject(new Error("refused"));
  const { err } = await replace({ ...clusterOf(3), MemberAdd }, "3", "--name=$(id)");
  expect(err).toContain(
    "is removed, add the new one: etcdctl --endpoints=127.0.0.1:2379 member add '$(id)' --peer-urls=http://m3:2380\n",
  );
});

test("member replace advises a promotion only if a learner takes the place of a voter", async () => {
  expect((await replace(clusterOf(2), "2")).err).toContain("member promote");
  const learner = await replace(clusterOf(3, { learners: [3] }), "3");
  expect(changes(learner).at(-1)).toEqual(["MemberAdd", { peerUrls: ["http://m3:2380"], isLearner: true }]);
  expect(learner.err).not.toContain("member promote");
});

test("a repeated member replace prints the settings of the unstarted member only with its peer URL", async () => {
  const answers = clusterOf(3, { silent: [3] });
  const first = await replace(answers, "m3");
  const unstarted = { id: 99n, name: "", peerUrls: ["http://m3:2380"], clientUrls: [], isLearner: false };
  const MemberList: Answers[string] = (...args) => {
    const list = answers["MemberList"]?.(...args) as { members: object[] };
    return { ...list, members: [...list.members, unstarted] };
  };
  const later = { ...answers, MemberList };
  const guess = await replace(later, "m3");
  expect(guess).toMatchObject({ exit: 128, out: "" });
  const again = await replace(later, .../member replace (.*)/.exec(guess.err)![1]!.split(" "));
  expect([again.exit, again.out, changes(again)]).toEqual([0, first.out.replace(/^.* removed .*\n/, ""), []]);
  expect((await replace(later, "c89feb932daef420")).err).toContain("--name=NAME --peer-urls=http://m3:2380");
  expect(await replace(later, "m3", "--peer-urls=http://m4:2380")).toMatchObject({ exit: 128, out: "" });
});

test.each([
  [7, 0],
  [1, 2],
])("an empty cluster replaces a member with revision %d of another cluster in %d steps", async (revision, steps) => {
  const answers = clusterOf(3);
  const Status: Answers[string] = (request, options) =>
    options.endpoint === "http://m3:2379"
      ? { header: { ...header(revision), clusterId: 0xbadn } }
      : answers["Status"]?.(request, options);
  const outcome = await replace({ ...answers, Status }, "m3");
  expect(changes(outcome)).toHaveLength(steps);
  expect(outcome.err.includes("may have the last copy")).toBe(steps === 0);
});
