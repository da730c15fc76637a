import { EtcdError } from "@etcd-ts/client/wire";
import { describe, expect, it } from "vitest";
import { VirtualClock } from "../../lib/testing/virtual-clock.ts";
import { silentLogger } from "../../lib/log.ts";
import { yieldToEventLoop } from "../../lib/wait.ts";
import { READS_RELEASED_AT_ONCE } from "../limits.ts";
import { ReadIndex } from "./read-index.ts";
import { IndexWaiters } from "./waiters.ts";

function setUp() {
  const clock = new VirtualClock();
  const applied = new IndexWaiters();
  const requests: Uint8Array[] = [];
  let id = 0n;
  const reads = new ReadIndex({
    clock,
    logger: silentLogger,
    timeoutMs: 7000,
    applied,
    nextId: () => ++id,
    request: (context) => void requests.push(context),
  });
  const answer = (index: number) => reads.receive([{ index, context: requests.at(-1) as Uint8Array }]);
  const outcome = (promise: Promise<void>) =>
    promise.then(
      () => "ok",
      (error) => (error instanceof EtcdError ? error.kind : String(error)),
    );
  return { clock, applied, requests, reads, answer, outcome };
}

describe("ReadIndex", () => {
  it("reads that arrive during a round share the next one", async () => {
    const { requests, reads, answer, applied, outcome } = setUp();
    applied.reach(10);
    const first = outcome(reads.wait());
    const second = outcome(reads.wait());
    const third = outcome(reads.wait());
    expect(requests).toHaveLength(1);
    answer(10);
    expect(await first).toBe("ok");
    await yieldToEventLoop();
    expect(requests).toHaveLength(2);
    answer(10);
    expect(await Promise.all([second, third])).toEqual(["ok", "ok"]);
    expect(requests).toHaveLength(2);
  });

  it("releases thousands of reads of one round over several turns of the event loop", async () => {
    const { reads, answer } = setUp();
    void reads.wait();
    let served = 0;
    const all = Promise.all(Array.from({ length: 5000 }, () => reads.wait().then(() => served++)));
    answer(0);
    await yieldToEventLoop();
    answer(0);
    await yieldToEventLoop();
    expect(served).toBe(READS_RELEASED_AT_ONCE);
    await all;
  });

  it("confirms the leader while an earlier read still waits for apply", async () => {
    const { reads, answer, applied, outcome } = setUp();
    const read = outcome(reads.wait());
    answer(10);
    await yieldToEventLoop();
    const confirmed = reads.confirmLeader().then(() => "confirmed");
    await yieldToEventLoop();
    answer(10);
    expect(await Promise.race([read, confirmed])).toBe("confirmed");
    applied.reach(10);
    expect(await read).toBe("ok");
  });

  it("waits until the index is applied locally", async () => {
    const { reads, answer, applied, outcome } = setUp();
    let result: string | undefined;
    const waiting = outcome(reads.wait()).then((text) => {
      result = text;
    });
    answer(5);
    await yieldToEventLoop();
    expect(result).toBeUndefined();
    applied.reach(5);
    await waiting;
    expect(result).toBe("ok");
  });

  it("repeats a lost request with a new ID each time, and gives up after the request timeout", async () => {
    const { clock, requests, reads, outcome } = setUp();
    const waiting = outcome(reads.wait());
    clock.advance(1000);
    reads.firstCommitInTerm();
    expect(requests).toHaveLength(4);
    expect(new Set(requests.map(String)).size).toBe(4);
    clock.advance(6000);
    expect(await waiting).toBe("Timeout");
  });

  it("accepts the response to the first request after that has been repeated", async () => {
    const { clock, requests, reads, outcome } = setUp();
    const waiting = outcome(reads.wait());
    clock.advance(2000);
    reads.receive([{ index: 0, context: requests[0] as Uint8Array }]);
    expect(await waiting).toBe("ok");
  });

  it("ignores a late response to an older request", async () => {
    const { clock, requests, reads, answer, applied, outcome } = setUp();
    applied.reach(10);
    const old = outcome(reads.wait());
    clock.advance(7000);
    expect(await old).toBe("Timeout");
    const waiting = outcome(reads.wait());
    reads.receive([{ index: 1, context: requests[0] as Uint8Array }]);
    expect(await Promise.race([waiting, yieldToEventLoop().then(() => "waiting")])).toBe("waiting");
    answer(10);
    expect(await waiting).toBe("ok");
  });

  it("fails the round on a leader change, and all reads when the server stops", async () => {
    const { reads, outcome } = setUp();
    const waiting = outcome(reads.wait());
    reads.leaderChanged();
    expect(await waiting).toBe("LeaderChanged");
    const last = outcome(reads.wait());
    reads.stop();
    expect(await last).toBe("Stopped");
    expect(await outcome(reads.wait())).toBe("Stopped");
  });
});
