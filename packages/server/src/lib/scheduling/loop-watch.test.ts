import { expect, it } from "vitest";
import { VirtualClock } from "../testing/virtual-clock.ts";
import type { Logger } from "../log.ts";
import { sectionEnded, watchLoop } from "./loop-watch.ts";
import { Registry } from "../metrics.ts";

/** Fires its timers only at the end of a step, like a blocked event loop. */
class BlockedClock extends VirtualClock {
  #nowMs = 0;

  override monotonicMs(): number {
    return this.#nowMs;
  }

  pass(ms: number): void {
    this.#nowMs += ms;
    this.advance(100);
  }
}

it("watchLoop() counts delays and logs the longest section, at a limited rate", () => {
  const clock = new BlockedClock();
  const lines: object[] = [];
  const logger = { warn: (_message: string, fields: object) => lines.push(fields) } as unknown as Logger;
  const metrics = new Registry();
  const jobs = new AbortController();
  watchLoop(clock, logger, metrics, jobs.signal);
  clock.pass(100);
  sectionEnded(10, () => "short");
  sectionEnded(300, () => "Range of 12 bytes");
  sectionEnded(200, () => "Txn of 99 bytes");
  clock.pass(600);
  clock.pass(600);
  clock.pass(10_000);
  jobs.abort();
  clock.pass(20_000);
  expect(lines).toMatchObject([
    { delay: "500ms", "longest-section": "Range of 12 bytes", "section-took": "300ms" },
    { delay: "9.9s", "longest-section": "unknown" },
  ]);
  const counts = metrics.families()[0]?.samples.filter(({ suffix }) => suffix === "_count");
  expect(counts).toMatchObject([{ value: 4 }]);
});
