import { expect, it } from "vitest";
import { VirtualClock } from "../lib/testing/virtual-clock.ts";
import type { BackendTxn } from "../storage/index.ts";
import { Lessor } from "./lessor.ts";

const ID = 7n;
const TTL = 3600;

/** Returns a member that leads in term 1 with default settings, and has granted one lease. */
function setUp() {
  const clock = new VirtualClock();
  let row: Uint8Array | undefined;
  const tx = {
    scan: (_table: string, _options: object, visit: (key: unknown, value: Uint8Array) => void) => row && visit(0, row),
    put: (_table: string, _key: Uint8Array, value: Uint8Array) => {
      row = value;
    },
    delete: () => {},
  } as unknown as BackendTxn;
  const options = { minTtlSeconds: 1, expiredRetryMs: 7000, checkpoints: false, persistsCheckpoints: () => true };
  const lessor = new Lessor(tx, { clock, ...options });

  const apply = (remainingTtl: number): void => {
    lessor.noteCheckpoint({ id: ID, remainingTtl }, lessor.remainders.term);
    lessor.checkpoint(tx, ID, remainingTtl);
  };
  const applyDue = (): void => {
    for (const { remainingTtlSeconds } of lessor.takeCheckpoints()) apply(remainingTtlSeconds);
  };
  /** Returns the seconds that the lease has then. */
  const lead = (term: number, extendMs = 0): number => {
    lessor.demote();
    lessor.remainders.beginTerm(term);
    lessor.promote(extendMs);
    return (lessor.lookup(ID)?.remainingMs ?? 0) / 1000;
  };
  lead(1);
  lessor.grant(tx, { id: ID, ttlSeconds: TTL });
  return { apply, applyDue, clock, lead, lessor, tx };
}

it("each new leader continues with a lease's remainder, however short its predecessor's term was", () => {
  const { applyDue, clock, lead } = setUp();
  clock.advance(3_500_000);
  applyDue();
  for (const term of [2, 5, 6]) {
    expect(lead(term, 1000)).toBe(101);
    applyDue();
  }
});

it("a remainder is written as a negative TTL, which other releases take for none", () => {
  const { clock, lessor } = setUp();
  clock.advance(300_000);
  expect(lessor.takeCheckpoints()).toEqual([{ id: ID, remainingTtlSeconds: -3300 }]);
});

it("a remainder ends after a leader that has not written it, because that leader may have renewed the lease", () => {
  const { applyDue, clock, lead, lessor } = setUp();
  clock.advance(300_000);
  applyDue();
  lessor.remainders.beginTerm(2);
  expect(lead(3)).toBe(TTL);
});

it("a remainder does not come back from the lease's row", () => {
  const { applyDue, clock, lead, lessor, tx } = setUp();
  clock.advance(300_000);
  applyDue();
  lessor.reload(tx);
  expect(lead(2)).toBe(TTL);
});

it("a renewal must clear a remainder, also one that is only proposed", () => {
  const { apply, clock, lead, lessor } = setUp();
  clock.advance(300_000);
  lessor.takeCheckpoints();
  expect(lessor.renew(ID)).toEqual({ kind: "checkpointed" });

  apply(-3300);
  apply(0);
  expect(lessor.renew(ID)).toEqual({ kind: "renewed", ttlSeconds: TTL });
  expect(lead(2)).toBe(TTL);
});

it("a renewal must clear a checkpoint of etcd, although this member writes none", () => {
  const { apply, lead, lessor } = setUp();
  apply(10);
  expect(lead(2)).toBe(10);
  expect(lessor.renew(ID)).toEqual({ kind: "checkpointed" });
});

it("a lease that is renewed often costs no write", () => {
  const { clock, lessor } = setUp();
  for (let round = 0; round < 5; round++) {
    clock.advance(200_000);
    expect(lessor.takeCheckpoints()).toEqual([]);
    expect(lessor.renew(ID).kind).toBe("renewed");
  }
  clock.advance(300_000);
  expect(lessor.takeCheckpoints()).toHaveLength(1);
});

it("a new lease does not get the remainder of a revoked one with its ID", () => {
  const { apply, lead, lessor, tx } = setUp();
  apply(-10);
  lessor.revoke(tx, ID);
  lessor.grant(tx, { id: ID, ttlSeconds: TTL });
  expect(lead(2)).toBe(TTL);
});
