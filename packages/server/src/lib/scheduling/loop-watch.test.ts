import { expect, it } from "vitest";
import { VirtualClock } from "../clock.ts";
import type { Logger } from "../log.ts";
import { sectionEnded, watchLoop } from "./loop-watch.ts";
import { Registry } from "../metrics.ts";
import { yieldToEventLoop } from "../wait.ts";

it("watchLoop() counts delays and logs the longest section, at a limited rate", async () => {
  const clock = new VirtualClock();
  const lines: object[] = [];
  const logger = { warn: (_message: string, fields: object) => lines.push(fields) } as unknown as Logger;
  const metrics = new Registry();
  const jobs = new AbortController();
  const running = watchLoop(clock, logger, metrics, jobs.signal);
  const pass = async (ms: number): Promise<void> => {
    clock.advance(ms);
    await yieldToEventLoop();
  };
  await pass(100);
  sectionEnded(10, () => "short");
  sectionEnded(300, () => "Range of 12 bytes");
  sectionEnded(200, () => "Txn of 99 bytes");
  await pass(600);
  await pass(600);
  await pass(10_000);
  jobs.abort();
  await running;
  expect(lines).toMatchObject([
    { delay: "500ms", "longest-section": "Range of 12 bytes", "section-took": "300ms" },
    { delay: "9.9s", "longest-section": "unknown" },
  ]);
  const counts = metrics.families()[0]?.samples.filter(({ suffix }) => suffix === "_count");
  expect(counts).toMatchObject([{ value: 4 }]);
});
