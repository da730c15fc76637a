import { renderReport } from "@etcd-ts/cli";
import { expect, test } from "vitest";
import { Metrics } from "../../members/metrics.ts";
import { fakeCluster } from "../../testing/cluster.ts";
import { histogram } from "../../testing/examination.ts";
import { etcdctl } from "../../testing/harness.ts";
import { pausesReport } from "./pauses.ts";

function textFor(seconds: readonly number[], { voters = 3, isOwnServer = false } = {}): string {
  const defragmentations = new Metrics(histogram("took", seconds).join("\n")).durations("took");
  return renderReport({}, pausesReport([{ endpoint: "a", facts: { isOwnServer, defragmentations } }], voters));
}

test("a dry run names the rolling defragmentation only for a pause of over five seconds", () => {
  expect(textFor([0.1, 4.5])).toMatch(/a: 2.3 s on average, slowest over 4.1 s \(2 times\)\n$/);
  expect(textFor([12])).toMatch(/a: 12 s \(once\)\n.*rolling defragmentation avoids.*healthy before you stop the next/);
  expect(textFor([12], { voters: 1 })).toContain("needs at least three voters");
  expect(textFor([12], { isOwnServer: true })).toMatch(/keeps answering\n$/);
});

test.each([true, false])("a dry run says that a pause is unknown (terminal: %s)", async (isTerminal) => {
  const { out, err } = await etcdctl(["defrag", "--cluster", "--dry-run"], { answers: fakeCluster(), isTerminal });
  expect(err).toContain("unknown, because its metrics");
  expect(out).not.toContain("pause");
});
