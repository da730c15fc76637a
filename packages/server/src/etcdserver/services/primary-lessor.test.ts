import { expect, it, onTestFinished } from "vitest";
import { EXPIRED_LEASE_SCAN_MS, Lessor } from "../../lease/index.ts";
import { VirtualClock } from "../../lib/testing/virtual-clock.ts";
import { silentLogger } from "../../lib/log.ts";
import { yieldToEventLoop } from "../../lib/wait.ts";
import type { BackendTxn } from "../../storage/index.ts";
import { LEASE_REVOKES_IN_FLIGHT_MAX, LEASE_REVOKES_POLL_MS } from "../limits.ts";
import { PrimaryLessor, type PrimaryLessorDeps } from "./primary-lessor.ts";

const RETRY_MS = 7000;
const tx = { scan: () => {}, put: () => {}, delete: () => {} } as unknown as BackendTxn;

/** Returns a leader whose leases have all expired. Its proposals stay in flight until `proposalsEnd` is resolved. */
async function setUp(count: number) {
  const clock = new VirtualClock();
  const options = { minTtlSeconds: 1, expiredRetryMs: RETRY_MS, checkpoints: false, persistsCheckpoints: () => false };
  const lessor = new Lessor(tx, { clock, ...options });
  lessor.promote(0);
  const ids = Array.from({ length: count }, (_, n) => BigInt(n + 1));
  for (const id of ids) lessor.grant(tx, { id, ttlSeconds: 1 });

  const proposed: bigint[] = [];
  const proposalsEnd = Promise.withResolvers<void>();
  const proposeLocally = ({ leaseRevoke }: { leaseRevoke: { id: bigint } }): Promise<void> => {
    proposed.push(leaseRevoke.id);
    return proposalsEnd.promise;
  };
  const leadership = { isLocal: true, hasTicked: () => true, isConfirmed: async () => true };
  const primary = new PrimaryLessor({
    leadership,
    headers: { now: () => ({ memberId: 1n }) },
    revocations: new Set(),
    proposals: { proposeLocally },
    state: { lessor, auth: { root: () => undefined } },
    env: { clock, logger: silentLogger },
  } as unknown as PrimaryLessorDeps);
  primary.waitBeforeRenewal = async () => {};

  const pass = async (ms: number): Promise<void> => {
    await yieldToEventLoop();
    await clock.advance(ms);
    await yieldToEventLoop();
  };
  await pass(1000);
  const stop = new AbortController();
  onTestFinished(() => stop.abort());
  void primary.watchExpiry(stop.signal);
  const renew = (id: bigint) => primary.renewAsLeader(id, {}, { isForwarded: true });
  return { ids, leadership, lessor, pass, primary, proposalsEnd, proposed, renew };
}

it("a forwarded renewal of an expired lease does not wait for other revocations, and frees its ID", async () => {
  const { ids, lessor, pass, proposalsEnd, proposed, renew } = await setUp(LEASE_REVOKES_IN_FLIGHT_MAX + 1);
  await pass(EXPIRED_LEASE_SCAN_MS);
  const id = ids.find((each) => !proposed.includes(each)) as bigint;
  const answers = Promise.all([renew(id), renew(id)]);
  await pass(0);
  expect(proposed.slice(LEASE_REVOKES_IN_FLIGHT_MAX)).toEqual([id]);
  lessor.revoke(tx, id);
  expect(await answers).toEqual([0, 0]);

  // The scan still has the ID on its list.
  lessor.grant(tx, { id, ttlSeconds: 60 });
  proposalsEnd.resolve();
  await pass(LEASE_REVOKES_POLL_MS);
  expect(proposed).toHaveLength(ids.length);
});

it("the scan repeats a revocation that a renewal has proposed only if it was lost", async () => {
  const { pass, proposed, renew } = await setUp(1);
  void renew(1n);
  await pass(EXPIRED_LEASE_SCAN_MS);
  expect(proposed).toEqual([1n]);
  await pass(RETRY_MS);
  await pass(EXPIRED_LEASE_SCAN_MS);
  expect(proposed).toEqual([1n, 1n]);
});

it("a leader that may have been replaced during a pause neither renews nor revokes a lease", async () => {
  const { leadership, lessor, pass, primary, proposed, renew } = await setUp(1);
  lessor.grant(tx, { id: 2n, ttlSeconds: 60 });
  expect(primary.renewNow(2n)).toBe(60);

  leadership.hasTicked = () => false;
  leadership.isConfirmed = async () => false;
  expect(primary.renewNow(2n)).toBeUndefined();
  await expect(renew(2n)).rejects.toMatchObject({ kind: "NotPrimaryLessor" });
  await pass(EXPIRED_LEASE_SCAN_MS);
  expect(proposed).toEqual([]);
});

it.each(["raft", "its lessor"])(
  "a member leaves a renewal to the new leader as soon as %s has stepped down",
  async (first) => {
    const { leadership, lessor, primary, renew } = await setUp(0);
    lessor.grant(tx, { id: 1n, ttlSeconds: 60 });
    if (first === "raft") leadership.isLocal = false;
    else lessor.demote();
    expect([primary.renewNow(1n), await renew(1n)]).toEqual([undefined, undefined]);
  },
);
