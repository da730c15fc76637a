/**
 * A short version of `npm run torment`, with fixed seeds and without latency limits, which a busy machine would exceed.
 */
import { expect, it } from "vitest";
import { attacks, torment } from "../torment/torment.ts";

const SHARE = 1 / 20;
const CASES_MIN = 6;
/** Attacks not run here. The first two have unit tests in rpc; long-writes.test.ts covers the third. */
const LEFT_OUT: ReadonlySet<string> = new Set(["http2-in-process", "readers", "deletions"]);

it("hostile clients of every kind affect neither a member nor its honest clients", { timeout: 600_000 }, async () => {
  const report: string[] = [];
  const findings = await torment({
    kinds: Object.keys(attacks).filter((kind) => !LEFT_OUT.has(kind)),
    seed: 1,
    casesOf: ({ cases }) => Math.min(cases, Math.max(CASES_MIN, Math.ceil(cases * SHARE))),
    responseTimeoutMs: 60_000,
    print: (line) => report.push(line),
  });
  expect(findings, report.join("\n")).toBe(0);
});
