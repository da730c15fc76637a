import { describe, expect, it } from "vitest";
import { VirtualClock } from "../../lib/testing/virtual-clock.ts";
import { silentLogger } from "../../lib/log.ts";
import { type FastForwardDeps, fastForwardElection } from "./fast-forward.ts";

const settle = () => new Promise((resolve) => setImmediate(resolve));

async function run(given: Partial<FastForwardDeps> & { readonly peersAt?: (ms: number) => number }, untilMs: number) {
  const clock = new VirtualClock();
  const done: string[] = [];
  const stop = new AbortController();
  const running = fastForwardElection(
    {
      clock,
      logger: silentLogger,
      memberId: 1n,
      electionTicks: 10,
      tickMs: 100,
      isEnabled: true,
      caughtUp: Promise.resolve(),
      isAlone: () => false,
      isFirstCandidate: () => false,
      reachesQuorum: () => (given.peersAt?.(clock.monotonicMs()) ?? 0) >= 1,
      activePeers: () => given.peersAt?.(clock.monotonicMs()) ?? 0,
      campaign: () => void done.push(`campaign at ${clock.monotonicMs()}`),
      advance: (ticks) => void done.push(`${ticks} ticks at ${clock.monotonicMs()}`),
      ...given,
    },
    stop.signal,
  );
  for (let ms = 0; ms < untilMs; ms += 50) {
    await settle();
    clock.advance(50);
  }
  await settle();
  stop.abort();
  await running;
  return done;
}

describe("fastForwardElection()", () => {
  it("campaigns immediately in a single-member cluster", async () => {
    expect(await run({ isAlone: () => true }, 0)).toEqual(["campaign at 0"]);
    expect(await run({ isAlone: () => true, isEnabled: false }, 0)).toEqual(["campaign at 0"]);
  });

  it("skips all but two ticks once the peers are connected", async () => {
    expect(await run({ peersAt: (ms) => (ms < 300 ? 1 : 2) }, 1000)).toEqual(["8 ticks at 300"]);
  });

  it("lets the first candidate of a new cluster campaign once it reaches a quorum", async () => {
    const first = { isFirstCandidate: () => true, peersAt: (ms: number) => (ms < 300 ? 0 : 1) };
    expect(await run(first, 1000)).toEqual(["campaign at 300"]);
    expect(await run({ ...first, isEnabled: false }, 1000)).toEqual([]);
  });

  it("skips nothing if no peers connect in time", async () => {
    expect(await run({ peersAt: (ms) => (ms <= 5000 ? 1 : 2) }, 6000)).toEqual([]);
  });

  it("skips nothing if disabled", async () => {
    expect(await run({ isEnabled: false, peersAt: () => 2 }, 500)).toEqual([]);
  });

  it("does nothing if the member stops before it has caught up", async () => {
    expect(await run({ caughtUp: Promise.reject(new Error("stopped")), isAlone: () => true }, 100)).toEqual([]);
  });
});
