/**
 * Clients and watchers record what they observe while members are killed, paused and isolated. Afterwards the
 * operations must be linearizable and the watches must match the sequence of changes. Real members pass the same
 * checks, which shows that the checks require no more than etcd guarantees; falsified histories must fail.
 */
import { describe, expect, it } from "vitest";
import { SEED } from "../../seed.ts";
import { checkLinearizable, type Operation } from "../harness/linearizability.ts";
import { checkListings, type Listing } from "../harness/listings.ts";
import { realBin } from "../harness/processes.ts";
import { robustness, type RobustnessOutcome } from "../harness/robustness.ts";

/** Changes one answer to what a lagging member would have returned. */
function withStaleRead(operations: readonly Operation[]): Operation[] {
  const at = operations.findLastIndex(({ answer }) => answer?.results[0]?.kind === "got" && answer.revision > 50);
  return operations.map((operation, i) => {
    if (i !== at || !operation.answer) return operation;
    return { ...operation, answer: { ...operation.answer, results: [{ kind: "got", found: undefined }], revision: 2 } };
  });
}

/** Changes one write so that it claims another one's revision. */
function withSharedRevision(operations: readonly Operation[]): Operation[] {
  const isPut = ({ answer }: Operation) => answer?.results[0]?.kind === "put" && answer.revision > 50;
  const at = operations.findIndex(isPut);
  const claimed = operations.find((operation, i) => i > at && isPut(operation))?.answer?.revision ?? 0;
  return operations.map((operation, i) => {
    if (i !== at || !operation.answer) return operation;
    return { ...operation, answer: { ...operation.answer, revision: claimed } };
  });
}

/** Changes one range response so that it shows an outdated version number for a key. */
function withOldValue(listings: readonly Listing[]): Listing[] {
  const at = listings.findLastIndex(({ rows }) => rows.length > 0);
  expect(at).toBeGreaterThanOrEqual(0);
  return listings.map((listing, i) => {
    if (i !== at) return listing;
    const [first, ...others] = listing.rows;
    return { ...listing, rows: first ? [{ ...first, version: first.version - 1 }, ...others] : [] };
  });
}

function expectSound(outcome: RobustnessOutcome): void {
  const { operations, answered, changes, listings, watched, streams } = outcome;
  expect(answered).toBeGreaterThan(100);
  expect(changes.length).toBeGreaterThan(50);
  expect(streams).toBeGreaterThanOrEqual(4);
  expect(watched).toBeGreaterThanOrEqual(4 * changes.length);
  expect(listings.filter(({ revision }) => revision > 0).length).toBeGreaterThan(10);
  expect(listings.filter(({ revision, isSerializable }) => revision === 0 && !isSerializable).length).toBeGreaterThan(
    10,
  );
  expect(checkListings(withOldValue(listings), changes)).not.toEqual([]);
  expect(checkLinearizable(withStaleRead(operations)).kind).toBe("violated");
  expect(checkLinearizable(withSharedRevision(operations)).kind).toBe("violated");
}

describe("the history recorded by clients and watchers under faults", () => {
  it("passes the checks on three of our members", async () => {
    expectSound(await robustness({ rounds: 3, seed: SEED }));
  }, 300_000);

  it.skipIf(!realBin)(
    "passes the checks on three real members",
    async () => {
      const real = realBin as string;
      expectSound(await robustness({ bins: [real, real, real], rounds: 3, seed: SEED }));
    },
    300_000,
  );
});
