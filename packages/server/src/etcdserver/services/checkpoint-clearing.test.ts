import { expect, it } from "vitest";
import { Lessor } from "../../lease/index.ts";
import { VirtualClock } from "../../lib/testing/virtual-clock.ts";
import { yieldToEventLoop } from "../../lib/wait.ts";
import type { BackendTxn } from "../../storage/index.ts";
import { PrimaryLessor, type PrimaryLessorDeps } from "./primary-lessor.ts";

const TTL = 3600;
const tx = { scan: () => {}, put: () => {}, delete: () => {} } as unknown as BackendTxn;
const OLDER = 9999n;

type Checkpoints = readonly { readonly id: bigint; readonly remainingTtl: number }[];

/** Returns a leader with `count` leases of one age, and an older one. All have a remainder. */
async function setUp(count: number) {
  const clock = new VirtualClock();
  const options = { minTtlSeconds: 1, expiredRetryMs: 7000, checkpoints: false, persistsCheckpoints: () => false };
  const lessor = new Lessor(tx, { clock, ...options });
  const apply = (checkpoints: Checkpoints): void => {
    for (const checkpoint of checkpoints) lessor.noteCheckpoint(checkpoint, 1);
    for (const { id, remainingTtl } of checkpoints) lessor.checkpoint(tx, id, remainingTtl);
  };
  const passInterval = async (): Promise<void> => {
    await clock.advance(300_000);
    for (let due = lessor.takeCheckpoints(); due.length > 0; due = lessor.takeCheckpoints())
      apply(due.map(({ id, remainingTtlSeconds }) => ({ id, remainingTtl: remainingTtlSeconds })));
  };

  lessor.promote(0);
  lessor.grant(tx, { id: OLDER, ttlSeconds: TTL });
  await passInterval();
  const ids = Array.from({ length: count }, (_, at) => BigInt(at + 1));
  for (const id of ids) lessor.grant(tx, { id, ttlSeconds: TTL });
  await passInterval();

  const entries: number[] = [];
  const proposeLocally = async ({ leaseCheckpoint }: { leaseCheckpoint: { checkpoints: Checkpoints } }) => {
    entries.push(leaseCheckpoint.checkpoints.length);
    await yieldToEventLoop();
    apply(leaseCheckpoint.checkpoints);
  };
  const primary = new PrimaryLessor({
    leadership: { isLocal: true, isConfirmed: async () => true, waitApplied: async () => {} },
    revocations: new Set(),
    proposals: { proposeLocally },
    state: { lessor },
    env: { clock },
  } as unknown as PrimaryLessorDeps);
  return { entries, ids, lessor, passInterval, primary };
}

it("renewals of long leases share raft entries, and each is answered only once its remainder is gone", async () => {
  const { entries, ids, lessor, primary } = await setUp(1500);
  const renew = async (id: bigint) => [await primary.renewAsLeader(id, {}), lessor.remainders.secondsOf(id)];
  expect(await Promise.all(ids.map(renew))).toEqual(ids.map(() => [TTL, 0]));
  expect(entries).toEqual([1000, 500]);
});

it("a lease that is revoked meanwhile does not fail the renewals that share its entry", async () => {
  const { ids, lessor, primary } = await setUp(3);
  const renewals = Promise.all(ids.map((id) => primary.renewAsLeader(id, {})));
  await yieldToEventLoop();
  lessor.revoke(tx, 2n);
  expect(await renewals).toEqual([TTL, 0, TTL]);
});

it("renewals that a follower forwards one at a time share entries, and other leases keep their deadlines", async () => {
  const { entries, ids, lessor, passInterval, primary } = await setUp(500);
  for (const id of ids.slice(1)) expect(await primary.renewAsLeader(id, {}, { isForwarded: true })).toBe(TTL);
  expect(entries).toEqual([1, 499]);
  expect(lessor.remainders.secondsOf(OLDER)).toBe(TTL - 600);

  await passInterval();
  expect(lessor.remainders.secondsOf(1n)).toBe(TTL - 600);
});
