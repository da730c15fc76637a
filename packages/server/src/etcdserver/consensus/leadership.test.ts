import { expect, it, vi } from "vitest";
import { VirtualClock } from "../../lib/testing/virtual-clock.ts";
import { silentLogger } from "../../lib/log.ts";
import { type LeaderRequest, Leadership } from "./leadership.ts";
import type { RaftLoop } from "./raft-loop.ts";
import { configFromArguments } from "../../config/testing/from-arguments.ts";
import { APPLIED_INDEX_WAIT_MS, FORWARD_RETRY_MS, FORWARDED_REQUESTS_MAX } from "../limits.ts";
import { IndexWaiters } from "./waiters.ts";

const SOUND = { server: "3.5.30", cluster: "3.5.0" };

/** Creates member 1 of three; `active` maps each connected peer's ID to the time at which it connected. */
function setUp(active: Readonly<Record<string, number>> = {}, memberVersion = async (_id: bigint) => SOUND as never) {
  const clock = new VirtualClock();
  const raft = { leaderId: 0n, isLeader: false, committedIndex: 0, term: 5, hasTickedWithin: () => true };
  const config = { ...configFromArguments([]), tickMs: 100, electionTicks: 10 };
  const members = [1n, 2n, 3n].map((id) => ({ id, isLearner: false }));
  const applied = new IndexWaiters();
  const leadership = new Leadership(
    {
      applied,
      env: { clock, config, logger: silentLogger },
      cluster: { localId: 1n, votingMembers: () => members, member: () => undefined } as never,
      readIndex: { confirmLeader: () => Promise.resolve() },
      stop: new AbortController().signal,
      transport: { activeSinceMs: (id) => active[String(id)], memberVersion },
    },
    () => raft as unknown as RaftLoop,
  );
  const lead = (leaderId: bigint): void => {
    raft.leaderId = leaderId;
    raft.isLeader = leaderId === 1n;
    leadership.changed(leaderId);
  };
  /** Advances the clock in steps between which promises settle. */
  const run = async (ms: number): Promise<void> => {
    for (let passed = 0; passed < ms; passed += 50) {
      clock.advance(50);
      await new Promise((resolve) => setImmediate(resolve));
    }
  };
  return { applied, clock, lead, leadership, raft, run };
}

const renewal = (forward: LeaderRequest<string>["forward"]): LeaderRequest<string> => ({
  kind: "renewal",
  serve: () => Promise.resolve("here"),
  forward,
});

it("names the probable cause of a time-out", () => {
  const { clock, lead, leadership } = setUp({ 2: 0 });
  const startMs = clock.monotonicMs();
  clock.advance(500);
  lead(3n);
  expect(leadership.timeoutError(startMs).message).toMatch(/due to previous leader failure$/);
  clock.advance(10_000);
  const later = clock.monotonicMs();
  expect(leadership.timeoutError(later).message).toMatch(/possibly due to connection lost$/);
  lead(2n);
  clock.advance(10_000);
  expect(leadership.timeoutError(clock.monotonicMs()).message).toBe("etcdserver: request timed out");
  // A leader needs a connected majority: this member and 2.
  lead(1n);
  clock.advance(10_000);
  expect(leadership.connectedVoters(clock.monotonicMs())).toBe(2);
  expect(leadership.timeoutError(clock.monotonicMs()).message).toBe("etcdserver: request timed out");
});

it("asks again until the leader answers, and gives up after the request time-out", async () => {
  const { lead, leadership, run } = setUp();
  const asked: bigint[] = [];
  const answer = leadership.ask(
    renewal((leaderId) => {
      asked.push(leaderId);
      return Promise.resolve(leaderId === 3n ? "yes" : undefined);
    }),
    {},
  );
  await run(1_000);
  expect(asked).toEqual([]);
  lead(2n);
  await run(1_000);
  lead(3n);
  await run(1_000);
  expect(await answer).toBe("yes");
  expect(new Set(asked)).toEqual(new Set([2n, 3n]));
  const refused = expect(
    leadership.ask(
      renewal(() => Promise.resolve(undefined)),
      {},
    ),
  ).rejects.toMatchObject({
    kind: "Timeout",
  });
  await run(20_000);
  await refused;
});

it("asks a dead leader again at a bounded rate, however many requests wait", async () => {
  const { lead, leadership, run } = setUp();
  lead(2n);
  let attempts = 0;
  const request = renewal(async () => void attempts++);
  const answers = Array.from({ length: 2000 }, () => leadership.ask(request, {}));
  await run(2 * FORWARD_RETRY_MS);
  expect(attempts).toBeLessThanOrEqual(answers.length + 2 * FORWARDED_REQUESTS_MAX);
  lead(1n);
  expect(new Set(await Promise.all(answers))).toEqual(new Set(["here"]));
});

it("forwards thousands of renewals to a slow leader at once", async () => {
  const { lead, leadership, run } = setUp();
  lead(2n);
  let attempts = 0;
  const request = renewal(() => new Promise(() => void attempts++));
  for (let n = 0; n < 3000; n++) void leadership.ask(request, {});
  await run(FORWARD_RETRY_MS);
  expect(attempts).toBe(3000);
});

it("stops waiting for a silent leader when another one is elected", async () => {
  const { lead, leadership, run } = setUp();
  lead(2n);
  const request = renewal((leaderId, signal) =>
    leaderId === 3n
      ? Promise.resolve("yes")
      : new Promise((resolve) => signal.addEventListener("abort", () => resolve(undefined))),
  );
  const answer = leadership.ask(request, {});
  await run(100);
  lead(3n);
  expect(await answer).toBe("yes");
});

it.each([
  ["is sound", async () => SOUND, 2n],
  ["is under repair", async () => undefined, 3n],
  ["is damaged", async () => ({ ...SOUND, isDamaged: true }), 3n],
  ["hangs", () => new Promise(() => {}), 3n],
])("handOver() chooses a sound voter if the one connected longest %s", async (_state, answer, successor) => {
  const { lead, leadership, run } = setUp({ 2: 0, 3: 1 }, async (id) => (id === 2n ? answer() : SOUND) as never);
  const transfer = vi.spyOn(leadership, "transfer").mockResolvedValue();
  lead(1n);
  await Promise.all([leadership.handOver(), run(1_000)]);
  expect(transfer.mock.calls.map(([id]) => id)).toEqual([successor]);
});

it("handOver() gives up after one election timeout if the only connected voter is under repair", async () => {
  const { lead, leadership, run } = setUp({ 2: 0 }, async () => undefined as never);
  const transfer = vi.spyOn(leadership, "transfer").mockReturnValue(new Promise(() => {}));
  lead(1n);
  void leadership.handOver();
  await run(1_200);
  expect(transfer.mock.calls[0]?.[1]?.aborted).toBe(true);
});

it("waits until everything committed has been applied", async () => {
  const { applied, clock, leadership, raft } = setUp();
  raft.committedIndex = 7;
  const waiting = leadership.waitApplied();
  applied.reach(7);
  await waiting;
  raft.committedIndex = 8;
  const late = expect(leadership.waitApplied()).rejects.toMatchObject({ kind: "TimeoutWaitAppliedIndex" });
  clock.advance(APPLIED_INDEX_WAIT_MS);
  await late;
});
