import http from "node:http";
import type { AddressInfo } from "node:net";
import { bar } from "@etcd-ts/cli";
import { expect, onTestFinished, test } from "vitest";
import { etcdctl, header, kv } from "../testing/harness.ts";
import { Report } from "./check/load.ts";
import { evaluatePerf } from "./check/perf.ts";

test("bar() draws a progress bar with a percentage", () => {
  expect(bar(0, 60)).toBe(`[${" ".repeat(30)}]   0%`);
  expect(bar(30, 60)).toBe(`[${"=".repeat(14)}>${" ".repeat(15)}]  50%`);
  expect(bar(60, 60)).toBe(`[${"=".repeat(30)}] 100%`);
});

const judge = (perSecond: number, slowest: number, deviation: number) => {
  const lines: string[] = [];
  const isGood = evaluatePerf({ perSecond, slowest, deviation }, 150, (line) => lines.push(line));
  return { isGood, lines };
};

test("evaluatePerf() uses the messages and thresholds of Go's etcdctl", () => {
  expect(judge(149.6, 0.5, 0.1)).toEqual({
    isGood: true,
    lines: ["PASS: Throughput is 150 writes/s", "PASS: Slowest request took 0.500000s", "PASS: Stddev is 0.100000s"],
  });
  expect(judge(135, 0.51, 0.2)).toEqual({
    isGood: false,
    lines: [
      "FAIL: Throughput too low: 136 writes/s",
      "Slowest request took too long: 0.510000s",
      "Stddev too high: 0.200000s",
    ],
  });
});

test("Report counts results and computes mean and standard deviation", () => {
  const report = new Report(1000);
  for (const seconds of [0.1, 0.3]) report.success(seconds);
  report.failure("boom");
  report.failure("boom");
  const { perSecond, slowest, deviation } = report.summary(3000);
  expect([perSecond, slowest, Number(deviation.toFixed(9))]).toEqual([1, 0.3, 0.1]);
  expect([...report.errors]).toEqual([["boom", 2]]);
});

test.each([
  ["perf", "'"],
  ["datascale", ""],
])("check %s rejects a prefix that already contains keys", async (command, mark) => {
  const answers = { Range: () => ({ header: header(1), kvs: [kv("p/x", "1")], count: 1 }) };
  expect(await etcdctl(["check", command, "--prefix=p/"], { answers })).toMatchObject({
    exit: 3,
    err: `Error: prefix "p/" has keys. Delete with ${mark}etcdctl del --prefix p/${mark} first\n`,
  });
});

test("check rejects an unknown load", async () => {
  expect(await etcdctl(["check", "perf", "--load=huge"])).toMatchObject({
    exit: 4,
    err: "Error: unknown load option huge\n",
  });
});

const emptyCluster = {
  Range: () => ({ header: header(1) }),
  Put: () => ({ header: header(2) }),
  DeleteRange: () => ({ header: header(3) }),
  Compact: () => ({ header: header(3) }),
};

test("check datascale writes its load, deletes it, and prints how much the memory has grown", async () => {
  let megabytes = 0;
  const server = http.createServer((_, response) => {
    megabytes += 5;
    response.end(`process_resident_memory_bytes ${megabytes << 20}\n`);
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  onTestFinished(() => void server.close());
  const endpoints = `--endpoints=127.0.0.1:${(server.address() as AddressInfo).port}`;
  const { exit, out, calls } = await etcdctl(["check", "datascale", "--auto-compact", endpoints], {
    answers: emptyCluster,
  });
  expect(exit).toBe(0);
  expect(out).toMatch(/Compacted with revision 3\nPASS: Approximate system memory used : 5.00 MB.\n$/);
  expect(calls.filter(({ method }) => method === "Put")).toHaveLength(10_000);
  expect(calls.at(-2)?.method).toBe("DeleteRange");
});

test("check perf counts failed puts and fails", async () => {
  const answers = { ...emptyCluster, Put: () => Promise.reject(new Error("disk full")) };
  const { exit, out, calls } = await etcdctl(["check", "perf", "--load=xl"], { answers });
  const puts = calls.filter(({ method }) => method === "Put").length;
  expect(exit).toBe(1);
  expect(out).toContain(`FAIL: too many errors\nFAIL: ERROR(disk full) -> ${puts}\n`);
  expect(calls.at(-1)?.method).toBe("DeleteRange");
});
