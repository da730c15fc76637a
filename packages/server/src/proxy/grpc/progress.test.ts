import { ResponseHeader } from "@etcd-ts/client/wire";
import { expect, it } from "vitest";
import { VirtualClock } from "../../lib/testing/virtual-clock.ts";
import { yieldToEventLoop } from "../../lib/wait.ts";
import { PROGRESS_ATTEMPTS_MAX, PROGRESS_RETRY_MS } from "./limits.ts";
import { Progress } from "./progress.ts";

/** Two watchers that need revision 11 next, of a cluster at `revision`. */
function setUp(revision: number) {
  const watcher = (id: bigint) => ({ id, nextRevision: 11, sentRevision: 0 });
  const [a, b] = [watcher(0n), watcher(1n)];
  const clock = new VirtualClock();
  const sent: string[] = [];
  const asked: number[] = [];
  const progress = new Progress({
    clock,
    watchers: () => [a, b],
    ask: ({ size }) => void asked.push(size),
    currentHeader: async () => ResponseHeader.create({ revision }),
    send: (id, header) => void sent.push(`${id}@${header.revision}`),
  });
  const report = (which: typeof a, at: number) => {
    which.nextRevision = at + 1;
    progress.report(which, ResponseHeader.create({ revision: at }));
  };
  progress.request();
  return { a, b, clock, sent, asked, progress, report };
}

it("a progress request is answered with the lowest revision, once all watchers have reported", async () => {
  const { a, b, sent, report } = setUp(20);
  report(a, 21);
  await yieldToEventLoop();
  expect(sent).toEqual([]);
  report(b, 20);
  expect(sent).toEqual(["-1@20"]);
});

it("a progress request is answered if nothing was written since the watchers were created", async () => {
  const { sent } = setUp(10);
  await yieldToEventLoop();
  expect(sent).toEqual(["-1@10"]);
});

it("each watcher gets its own progress if one has sent events that are ahead of another", () => {
  const { a, b, sent, report } = setUp(20);
  report(b, 20);
  a.sentRevision = 22;
  report(a, 22);
  expect(sent).toEqual(["0@22", "1@20"]);
});

it("a progress request that arrives during another one gets an answer of its own", () => {
  const { a, b, sent, report, progress } = setUp(20);
  progress.request();
  for (const revision of [20, 25, 30]) for (const each of [a, b]) report(each, revision);
  expect(sent).toEqual(["-1@20", "-1@25"]);
});

it("a watcher that stays behind is asked a limited number of times, and no progress is claimed", () => {
  const { a, clock, sent, asked, report } = setUp(20);
  report(a, 20);
  for (let i = 0; i < 2 * PROGRESS_ATTEMPTS_MAX; i++) clock.advance(PROGRESS_RETRY_MS);
  expect([asked.length, asked.at(-1), sent]).toEqual([PROGRESS_ATTEMPTS_MAX, 1, []]);
});
