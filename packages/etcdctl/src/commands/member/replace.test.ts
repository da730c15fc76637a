import { expect, test } from "vitest";
import { type Answers, etcdctl, header, rpcError } from "../../testing/harness.ts";

/** A cluster with members 1 to `size`. Those in `silent` do not answer. Member 1 is the leader. */
function clusterOf(size: number, { silent = [] as readonly number[], learners = [] as readonly number[] } = {}) {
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
      return { header: header(1), leader: 1n };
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

const replace = (answers: Answers, ...words: string[]) => etcdctl(["member", "replace", ...words], { answers });

const changes = ({ calls }: Awaited<ReturnType<typeof replace>>) =>
  calls.filter(({ method }) => !/^(MemberList|Status)$/.test(method)).map(({ method, request }) => [method, request]);

test("member replace removes a lost member before it adds the new one", async () => {
  const outcome = await replace(clusterOf(3, { silent: [3] }), "3");
  expect(changes(outcome)).toEqual([
    ["MemberRemove", { id: 3n }],
    ["MemberAdd", { peerUrls: ["http://m3:2380"], isLearner: false }],
  ]);
  expect(outcome.out).toContain('ETCD_INITIAL_CLUSTER="m1=http://m1:2380,m2=http://m2:2380,m3=http://m3:2380"\n');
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
  ["the others have no quorum", clusterOf(3, { silent: [3] }), "2", "without it, 1 of 2 voters answer, 2 are needed"],
  ["only a learner is left", clusterOf(2, { learners: [2] }), "1", "it is the only voter"],
  ["two of five are lost", clusterOf(5, { silent: [4, 5] }), "3", "without it, 2 of 4 voters answer, 3 are needed"],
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
  expect(changes(outcome)).toEqual([]);
});
