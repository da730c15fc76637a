import { EtcdError } from "@etcd-ts/client/wire";
import { expect, it } from "vitest";
import { VirtualClock } from "../../lib/testing/virtual-clock.ts";
import { silentLogger } from "../../lib/log.ts";
import { InternalRaftRequest } from "../../pb/etcdserverpb.ts";
import { ConfChangeType } from "../../pb/raftpb.ts";
import { RaftError } from "../../raft/index.ts";
import type { Access } from "../access.ts";
import { Headers } from "../headers.ts";
import { APPLY_LAG_MAX, PRIORITY_APPLY_LAG_MAX } from "../limits.ts";
import { Proposals } from "./proposals.ts";
import type { Proposal } from "./raft-loop.ts";
import { RequestIds } from "./request-ids.ts";

function setUp(deps = {}) {
  const clock = new VirtualClock();
  const proposed: Proposal[] = [];
  const raft = {
    propose: (proposal: Proposal) => void proposed.push(proposal),
    dueIndex: 0,
    waitingProposals: 0,
    waitingProposalBytes: 0,
  };
  const proposals = new Proposals(
    {
      access: { isEnabled: false, caller: () => undefined } as unknown as Access,
      clock,
      headers: new Headers({ clusterId: 1n, memberId: 2n, currentRevision: () => 9, raftTerm: () => 3 }),
      ids: new RequestIds(2n, clock.nowMs()),
      logger: silentLogger,
      memberId: 2n,
      requestBytesMax: 1_000,
      timeoutMs: 7_000,
      timeoutError: () => new EtcdError("TimeoutDueToLeaderFail"),
      ...deps,
    },
    () => ({ raft, apply: { appliedIndex: 0 } }),
  );
  const applied = (revision: number) => ({
    response: {},
    error: undefined,
    compacted: undefined,
    revision,
    appliedAtMs: 0,
  });
  return { applied, clock, proposals, proposed, raft };
}

const put = { put: { key: Buffer.from("a"), value: Buffer.from("b") } } as never;

it("the response header has the revision at which the request was applied", async () => {
  const { applied, proposals, proposed } = setUp();
  const answer = proposals.ask<{ header: unknown }>(put, {});
  const [proposal] = proposed as [Extract<Proposal, { kind: "entry" }>];
  expect(proposals.handOver(proposal.requestNumber)).toBe(true);
  // Raft returns the same byte array that was proposed, so it need not be decoded.
  expect(proposals.takeOwn(proposal.data)?.requestNumber).toBe(proposal.requestNumber);
  const { header } = InternalRaftRequest.decode(proposal.data);
  expect(proposals.numberOf(header?.id ?? 0n)).toBe(proposal.requestNumber);
  proposals.resolve(proposal.requestNumber, applied(7));
  expect(await answer).toEqual({ header: { clusterId: 1n, memberId: 2n, revision: 7, raftTerm: 3 } });
  expect([proposals.size, proposals.numberOf(header?.id ?? 0n)]).toEqual([0, undefined]);
});

it("names the cause of a timeout only if the request was handed to raft", async () => {
  const { clock, proposals, proposed } = setUp();
  const outcomes = [proposals.ask(put, {}), proposals.ask(put, {})].map((answer) =>
    answer.then(
      () => "applied",
      (error: EtcdError) => error.kind,
    ),
  );
  proposals.handOver((proposed[0] as Proposal).requestNumber);
  clock.advance(7_000);
  expect(await Promise.all(outcomes)).toEqual(["TimeoutDueToLeaderFail", "ContextDeadlineExceeded"]);
});

it("refuses a request that is too large, or that arrives while apply lags too far behind", () => {
  const { proposals, proposed, raft } = setUp();
  const large = { put: { key: Buffer.from("a"), value: Buffer.alloc(1_000) } } as never;
  expect(() => proposals.ask(large, {})).toThrow("etcdserver: request is too large");
  raft.dueIndex = APPLY_LAG_MAX + 1;
  expect(() => proposals.ask(put, {})).toThrow("etcdserver: too many requests");
  expect(proposed).toEqual([]);
});

it("change() settles when the change is applied, when its caller cancels, or after the timeout", async () => {
  const { applied, clock, proposals, proposed } = setUp();
  const type = ConfChangeType.ConfChangeRemoveNode;
  const change = proposals.change({ type, nodeId: 4n, context: undefined }, {});
  const [first] = proposed as [Proposal];
  expect([proposals.isAwaited(first.requestNumber), proposals.handOver(first.requestNumber)]).toEqual([true, true]);
  proposals.resolve(first.requestNumber, applied(7));
  expect(await change).toMatchObject({ revision: 7 });
  const caller = new AbortController();
  const given = proposals.change({ type, nodeId: 4n, context: undefined }, { signal: caller.signal });
  caller.abort(new Error("the client hung up"));
  await expect(given).rejects.toThrow("the client hung up");
  expect(proposals.size).toBe(0);
  const lost = proposals.change({ type, nodeId: 4n, context: undefined }, {});
  proposals.handOver((proposed.at(-1) as Proposal).requestNumber);
  clock.advance(7_000);
  await expect(lost).rejects.toMatchObject({ kind: "TimeoutDueToLeaderFail" });
});

it("rejects all waiting requests when the server stops", async () => {
  const { proposals } = setUp();
  const waiting = [proposals.ask(put, {}), proposals.putV2("/0/x", "1")].map((answer) => Promise.resolve(answer));
  const outcomes = Promise.allSettled(waiting);
  proposals.stop();
  expect((await outcomes).map((outcome) => outcome.status)).toEqual(["rejected", "rejected"]);
  expect(() => proposals.ask(put, {})).toThrow("etcdserver: server stopped");
});

it("raiseNoSpace() resolves if raft drops the proposal", async () => {
  const { proposals, proposed } = setUp();
  const raised = proposals.raiseNoSpace();
  proposals.reject(proposed[0]?.requestNumber ?? 0, new RaftError("proposalDropped"));
  await expect(raised).resolves.toBeUndefined();
});

it("PriorityRequest admits a lease revocation, and nothing else, at twice the usual apply lag", () => {
  const revoke = { leaseRevoke: { id: 1n } };
  const isAdmitted = (isOn: boolean, dueIndex: number, body: object) => {
    const { proposals, proposed, raft } = setUp({ prefersRevocations: () => isOn });
    raft.dueIndex = dueIndex;
    try {
      proposals.proposeLocally(body);
    } catch (error) {
      expect(error).toMatchObject({ kind: "TooManyRequests" });
    }
    return proposed.length === 1;
  };
  expect(isAdmitted(true, PRIORITY_APPLY_LAG_MAX, revoke)).toBe(true);
  expect(isAdmitted(true, PRIORITY_APPLY_LAG_MAX + 1, revoke)).toBe(false);
  expect(isAdmitted(true, APPLY_LAG_MAX + 1, put)).toBe(false);
  expect(isAdmitted(false, APPLY_LAG_MAX + 1, revoke)).toBe(false);
});

it("the duration of a proposal is recorded once, as successful if it was applied", async () => {
  const ended: unknown[] = [];
  const observer = { isTiming: () => true, requestEnded: (...args: unknown[]) => void ended.push(args) };
  const { applied, clock, proposals, proposed } = setUp({ observer });
  const answers = Promise.allSettled([put, put, { leaseRevoke: { id: 1n } }].map((body) => proposals.ask(body, {})));
  const [first, second] = proposed.map(({ requestNumber }) => requestNumber) as [number, number];
  await clock.advance(5);
  proposals.resolve(first, { ...applied(7), error: new EtcdError("LeaseNotFound") } as never);
  proposals.reject(second, new EtcdError("NoLeader"));
  await clock.advance(6_995);
  await answers;
  expect(ended).toEqual([
    ["Put", true, 5],
    ["Put", false, 5],
    ["LeaseRevoke", false, 7_000],
  ]);
});
