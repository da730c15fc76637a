import { expect, it, onTestFinished } from "vitest";
import { configFromArguments } from "../../config/testing/from-arguments.ts";
import { DivergenceError } from "../../lib/damage.ts";
import { silentLogger } from "../../lib/log.ts";
import { VirtualClock } from "../../lib/testing/virtual-clock.ts";
import { yieldToEventLoop } from "../../lib/wait.ts";
import { VERIFICATION_RETRY_MS } from "../limits.ts";
import { Verification, type VerificationDeps } from "./verification.ts";

function marker(isSet: boolean) {
  const made = {
    isSet,
    set: async () => void Object.assign(made, { isSet: true }),
    clear: async () => void Object.assign(made, { isSet: false }),
  };
  return made;
}

/** Returns member 1 of three voters. A member without a hash is connected but does not answer. */
function setUp(hashes: Record<string, number>, markerName?: string) {
  const clock = new VirtualClock();
  const stop = new AbortController();
  onTestFinished(() => stop.abort());
  const members = [1n, 2n, 3n].map((id) => ({ id, peerUrls: [`${id}`] }));
  const hashOf = async (id: string) => ({ hash: hashes[id], compactRevision: -1, revision: 5, currentRevision: 5 });
  const store = {
    withheld: false,
    hashKv: () => hashOf("1"),
    withhold: () => Object.assign(store, { withheld: true }),
    release: () => Object.assign(store, { withheld: false }),
  };
  const names = ["fromImport", "fromLeader", "unverified"];
  const verification = new Verification({
    env: { clock, config: configFromArguments([]), logger: silentLogger },
    backend: { flush: async () => {} },
    cluster: { localId: 1n, members: () => members, votingMembers: () => members },
    markers: Object.fromEntries(names.map((name) => [name, marker(name === markerName)])),
    store,
    stop: stop.signal,
    transport: {
      activeSinceMs: (id: bigint) => (id === 1n ? undefined : 0),
      isDowngradeEnabled: async (id: bigint) => (`${id}` in hashes ? false : undefined),
      hashKv: hashOf,
    },
    untilCurrent: async () => {},
    onDisagreement: () => {},
  } as unknown as VerificationDeps);

  /** Returns how the work has ended after 10 s on the virtual clock. */
  const outcomeOf = async (work: Promise<void>): Promise<unknown> => {
    let outcome: unknown = "waiting";
    work.then(
      () => (outcome = "done"),
      (error: unknown) => (outcome = error),
    );
    for (let step = 0; step < 20; step++) {
      await yieldToEventLoop();
      await clock.advance(VERIFICATION_RETRY_MS);
    }
    return outcome;
  };
  return { outcomeOf, store, verification };
}

it.each([
  ["serves if one other member agrees", { 1: 7, 2: 7 }, "fromImport", "done", false],
  ["serves if the majority agrees", { 1: 7, 2: 7, 3: 8 }, "fromImport", "done", false],
  ["serves if nobody answers, and compares later", { 1: 7 }, "fromImport", "done", true],
  ["does not serve a rebuilt database if nobody answers", { 1: 7 }, "unverified", "waiting", true],
  ["does not serve if the only answer differs", { 1: 7, 2: 8 }, "fromImport", "waiting", true],
  ["needs a repair if the majority differs", { 1: 7, 2: 8, 3: 8 }, "fromLeader", expect.any(DivergenceError), true],
])("a starting member %s", async (_name, hashes, markerName, outcome, isNeeded) => {
  const { outcomeOf, verification } = setUp(hashes, markerName);
  expect(await outcomeOf(verification.beforeServing())).toEqual(outcome);
  expect(verification.isNeeded).toBe(isNeeded);
});

it.each([
  ["until it is compared", { 1: 7, 2: 7, 3: 7 }, false],
  ["until it is clear that nobody answers", { 1: 7 }, false],
  ["while it is disputed", { 1: 7, 2: 8 }, true],
  ["for good if the majority differs", { 1: 7, 2: 8, 3: 8 }, true],
])("a running member withholds each snapshot %s", async (_name, hashes, isWithheld) => {
  const { outcomeOf, store, verification } = setUp(hashes);
  const watching = verification.watch();
  for (let round = 0; round < 2; round++) {
    await verification.beforeInstall();
    await outcomeOf(watching);
    expect(store.withheld).toBe(true);

    verification.afterInstall();
    await outcomeOf(watching);
    expect(store.withheld).toBe(isWithheld);
  }
});
