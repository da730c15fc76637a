import { expect, it } from "vitest";
import { VirtualClock } from "../../lib/testing/virtual-clock.ts";
import { silentLogger } from "../../lib/log.ts";
import { Headers } from "../headers.ts";
import { Members, type MembersDeps } from "./members.ts";

/** Creates the leader, member 1, with 100 log entries. Member 4 is a learner that has replicated `match` of them. */
function setUp({ voters = 3, connected = 3, isStrict = true, match = 100 } = {}) {
  const changes: { readonly nodeId: bigint }[] = [];
  const members = new Members({
    access: { requireAdmin: async () => {} },
    env: { clock: new VirtualClock(), config: { strictReconfigCheck: isStrict }, logger: silentLogger },
    cluster: {
      localId: 1n,
      member: (id: bigint) => ({ id, isLearner: id === 4n }),
      votingMembers: () => new Array(voters),
      isReadyToAddVotingMember: () => true,
      isReadyToRemoveVotingMember: () => true,
      isReadyToPromoteMember: () => true,
    },
    headers: new Headers({ clusterId: 1n, memberId: 1n, currentRevision: () => 9, raftTerm: () => 3 }),
    leadership: {
      isLocal: true,
      connectedVoters: () => connected,
      waitApplied: async () => {},
      progress: () =>
        new Map([
          [1n, { match: 100, isLearner: false }],
          [4n, { match, isLearner: true }],
        ]),
    },
    proposals: {
      change: async (change: { readonly nodeId: bigint }) => {
        changes.push(change);
        return { response: [] };
      },
    },
    transport: { activeSinceMs: (id: bigint) => (id === 3n ? undefined : 0) },
  } as unknown as MembersDeps);
  return { changes, members };
}

it("add() refuses a change while one of three voters is disconnected, unless the check is disabled", async () => {
  const request = { peerUrls: ["http://a:1"], isLearner: false };
  const { changes, members } = setUp({ connected: 2 });
  await expect(members.add(request, {})).rejects.toMatchObject({ kind: "Unhealthy" });
  expect(changes).toEqual([]);
  expect((await setUp({ connected: 2, isStrict: false }).members.add(request, {})).member).toMatchObject(request);
});

it("add() gives a learner and a voter with the same URLs different IDs", async () => {
  const { changes, members } = setUp();
  for (const isLearner of [true, false]) await members.add({ peerUrls: ["http://a:1"], isLearner }, {});
  expect(changes[0]?.nodeId).not.toBe(changes[1]?.nodeId);
});

// As in etcd 3.5.30 and later.
it("add() accepts a member while one of five voters is disconnected", async () => {
  const { members } = setUp({ voters: 5, connected: 4 });
  await members.add({ peerUrls: ["http://a:1"], isLearner: false }, {});
});

it("remove() refuses to break the quorum, but always removes an unreachable member", async () => {
  const { changes, members } = setUp({ connected: 2 });
  await expect(members.remove({ id: 2n }, {})).rejects.toMatchObject({ kind: "Unhealthy" });
  await members.remove({ id: 3n }, {});
  expect(changes.map(({ nodeId }) => nodeId)).toEqual([3n]);
});

it("promote() refuses a learner that has less than 90% of the log", async () => {
  await expect(setUp({ match: 89 }).members.promote({ id: 4n }, {})).rejects.toMatchObject({ kind: "LearnerNotReady" });
  const { changes, members } = setUp({ match: 90 });
  await members.promote({ id: 4n }, {});
  expect(changes.map(({ nodeId }) => nodeId)).toEqual([4n]);
});
