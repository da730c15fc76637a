import { bar, ERROR, exitSilently, startProgress } from "@etcd-ts/cli";
import { type CommandContext, command } from "../../context.ts";
import { type Loads, LoadTest, loadFlags, printErrors } from "./load.ts";

const perfLoads: Loads = {
  s: { limit: 150, clients: 50 },
  m: { limit: 1000, clients: 200 },
  l: { limit: 8000, clients: 500 },
  xl: { limit: 15000, clients: 1000 },
};
const PERF_SECONDS = 60;
const PUT_SIZES = { keyBytes: 256, valueBytes: 1024 };
const PACE_MS = 5;

export const checkPerf = () =>
  command("perf", "[options]")
    .summary("Check latency and throughput by writing for a minute")
    .examples("etcdctl check perf", "etcdctl check perf --load=l --auto-compact --auto-defrag")
    .flags(...loadFlags("/etcdctl-check-perf/"))
    .run(async (context) => {
      const { io } = context;
      await using test = new LoadTest(context, perfLoads);
      const { limit, clients } = test.load;
      await test.connect();
      await test.requireNoKeys("'");
      const progress = await startProgress(io, bar(0, PERF_SECONDS));
      const takePermit = startPace(context, limit, clients, (left) =>
        progress.update(`${bar(PERF_SECONDS - left, PERF_SECONDS)} ${left} s to go`),
      );
      const report = await test.run(PUT_SIZES, takePermit).finally(() => progress.stop());
      const summary = report.summary(io.now());
      await test.cleanUp();
      printErrors(context, report);
      const isGood = evaluatePerf(summary, limit, (line) => io.out.write(`${line}\n`)) && report.errors.size === 0;
      io.out.write(isGood ? "PASS\n" : "FAIL\n");
      if (!isGood) throw exitSilently(ERROR, "the cluster did not pass");
    });

/** Prints the verdict on each measurement. @returns whether all are within their limits */
export function evaluatePerf(
  { perSecond, slowest, deviation }: { perSecond: number; slowest: number; deviation: number },
  limit: number,
  printLine: (line: string) => void,
): boolean {
  const isThroughputOk = perSecond / limit > 0.9;
  const writes = Math.trunc(perSecond) + 1;
  printLine(isThroughputOk ? `PASS: Throughput is ${writes} writes/s` : `FAIL: Throughput too low: ${writes} writes/s`);
  const isSlowestOk = slowest <= 0.5;
  const slow = `${slowest.toFixed(6)}s`;
  printLine(isSlowestOk ? `PASS: Slowest request took ${slow}` : `Slowest request took too long: ${slow}`);
  const isDeviationOk = deviation <= 0.1;
  const spread = `${deviation.toFixed(6)}s`;
  printLine(isDeviationOk ? `PASS: Stddev is ${spread}` : `Stddev too high: ${spread}`);
  return isThroughputOk && isSlowestOk && isDeviationOk;
}

/** Issues permits at an even rate for a minute. At most `queueMax` unused permits are kept. */
function startPace(
  { io }: CommandContext,
  perSecond: number,
  queueMax: number,
  onSecond: (left: number) => void,
): () => Promise<boolean> {
  const start = io.now();
  let given = 0;
  let ready = 0;
  let isOver = false;
  const waiting: ((isPermitted: boolean) => void)[] = [];
  const timer = setInterval(() => {
    const seconds = (io.now() - start) / 1000;
    onSecond(Math.max(0, Math.ceil(PERF_SECONDS - seconds)));
    isOver = seconds >= PERF_SECONDS;
    const due = Math.floor(Math.min(seconds, PERF_SECONDS) * perSecond);
    for (; given < due; given++) {
      const next = waiting.shift();
      if (next) next(true);
      else if (ready < queueMax) ready++;
    }
    if (!isOver) return;
    clearInterval(timer);
    for (const next of waiting.splice(0)) next(false);
  }, PACE_MS);
  return () => {
    if (ready > 0) {
      ready--;
      return Promise.resolve(true);
    }
    return isOver ? Promise.resolve(false) : new Promise((resolve) => waiting.push(resolve));
  };
}
