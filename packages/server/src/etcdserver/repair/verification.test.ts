import { EtcdError } from "@etcd-ts/client/wire";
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

/** Returns member 1 of three voters, whose leader is 2. A member without a hash is connected but does not answer. */
function setUp(hashes: Record<string, number>, markerName?: string) {
  const clock = new VirtualClock();
  const stop = new AbortController();
  onTestFinished(() => stop.abort());
  const members = [1n, 2n, 3n].map((id) => ({ id, peerUrls: [`${id}`] }));
  const state = {
    leaderId: 2n,
    /** A member that never ends a request. */
    stalledId: 0n,
    revisions: { 1: 5, 2: 5, 3: 5 } as Record<string, number>,
    asked: [] as string[],
    disagreement: undefined as string | undefined,
    afterHash: (_id: string): void => {},
  };
  const hashOf = async (id: string, at: number) => {
    const currentRevision = state.revisions[id] as number;
    if (at > currentRevision) throw new EtcdError("FutureRevision");
    const hash = hashes[id];
    state.asked.push(id);
    state.afterHash(id);
    return { hash, compactRevision: -1, revision: at || currentRevision, currentRevision };
  };
  const catchUp = async (id: bigint) => {
    if (id === state.stalledId) await Promise.withResolvers<void>().promise;
    return `${id}` in hashes ? false : undefined;
  };
  const store = {
    withheld: false,
    hashKv: (at: number) => hashOf("1", at),
    withhold: () => Object.assign(store, { withheld: true }),
    release: () => Object.assign(store, { withheld: false }),
  };
  const names = ["fromImport", "fromLeader", "unverified"];
  const verification = new Verification({
    env: { clock, config: configFromArguments([]), logger: silentLogger },
    backend: { flush: async () => {} },
    cluster: { localId: 1n, votingMembers: () => members },
    markers: Object.fromEntries(names.map((name) => [name, marker(name === markerName)])),
    store,
    stop: stop.signal,
    transport: {
      activeSinceMs: (id: bigint) => (id === 1n ? undefined : 0),
      isDowngradeEnabled: catchUp,
      hashKv: hashOf,
    },
    untilCurrent: async () => {},
    leaderId: () => state.leaderId,
    onDisagreement: (disagreement: string | undefined) => Object.assign(state, { disagreement }),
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
  return { outcomeOf, state, store, verification };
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

it.each([
  ["only the leader if that agrees", { 1: 7, 2: 7, 3: 7 }, 3n, 0n, ["1", "3"]],
  ["the third member if the leader differs", { 1: 7, 2: 8, 3: 7 }, 2n, 0n, ["1", "2", "3"]],
  ["the leader without waiting for a stalled member", { 1: 7, 2: 7, 3: 7 }, 2n, 3n, ["1", "2"]],
  ["the follower that is not stalled, if it leads", { 1: 7, 2: 7, 3: 7 }, 1n, 2n, ["1", "3"]],
])("a member asks %s", async (_name, hashes, leaderId, stalledId, asked) => {
  const { outcomeOf, state, verification } = setUp(hashes, "fromImport");
  Object.assign(state, { leaderId, stalledId });
  expect(await outcomeOf(verification.beforeServing())).toBe("done");
  expect(state.asked).toEqual(asked);
});

it("a member under writes asks the leader for one hash, and repeats its own", async () => {
  const { outcomeOf, state, verification } = setUp({ 1: 7, 2: 7, 3: 7 }, "fromImport");
  state.afterHash = () => {
    for (const id of ["1", "2", "3"]) state.revisions[id] = 5 + state.asked.length;
  };
  expect(await outcomeOf(verification.beforeServing())).toBe("done");
  expect(state.asked).toEqual(["1", "2", "1"]);
});

it.each([4, 6])("a member at revision %i differs from a majority at 5 with the same history", async (revision) => {
  const { outcomeOf, state, verification } = setUp({ 1: 7, 2: 7, 3: 7 }, "fromImport");
  state.revisions["1"] = revision;
  expect(await outcomeOf(verification.beforeServing())).toBeInstanceOf(DivergenceError);
});

it("a member that has once seen another hash of the leader does not serve when all fall silent", async () => {
  const hashes: Record<string, number> = { 1: 7, 2: 8 };
  const { outcomeOf, state, verification } = setUp(hashes, "fromImport");
  state.afterHash = (id) => id === "2" && delete hashes[id];
  expect(await outcomeOf(verification.beforeServing())).toBe("waiting");
});

it("a serving member holds calls from when it differs from the leader until a majority is on its side", async () => {
  const hashes: Record<string, number> = { 1: 7, 2: 8 };
  const { outcomeOf, store, verification } = setUp(hashes, "fromImport");
  const watching = verification.watch();
  await outcomeOf(watching);
  expect(store.withheld).toBe(true);

  hashes["3"] = 7;
  await outcomeOf(watching);
  expect(store.withheld).toBe(false);
});

it.each([
  ["a start of the others while a majority is possible", { 1: 7, 2: 8 }, /start the members that are down/],
  [
    "only a restore if all differ",
    { 1: 7, 2: 8, 3: 9 },
    /revision 5; [^;`]*restore all members from one snapshot file$/,
  ],
])("a member without a majority advises %s", async (_name, hashes, advice) => {
  const { outcomeOf, state, verification } = setUp(hashes, "fromImport");
  expect(await outcomeOf(verification.beforeServing())).toBe("waiting");
  expect(state.disagreement).toMatch(advice);
});
