/** Automatic defragmentation under writes and compactions. The tests run it for seconds, `npm run soak` for minutes. */
import fs from "node:fs";
import path from "node:path";
import { errorSummary, pause, WriteLoad } from "./load.ts";
import { httpRequest, ourBin, until } from "./processes.ts";
import type { Print } from "./scenarios.ts";
import { type Slot, TestCluster } from "./test-cluster.ts";

const VALUE_BYTES = 8000;
/** Writes between two compactions; their history is what the files must give back. */
const ROUND_WRITES = 400;
const FILE_BYTES_MAX = 8 * ROUND_WRITES * VALUE_BYTES;
const RULE = "free > 1MB && free > 30%";

/** Returns the value of a metric, such as `name{label="x"}`. */
export async function metricOf({ endpoint }: { readonly endpoint: string }, sample: string): Promise<number> {
  const { text } = await httpRequest(`http://${endpoint}/metrics`, { timeout: 30_000 });
  const line = text.split("\n").find((each) => each.startsWith(`${sample} `));
  return Number(line?.substring(sample.length));
}

export const runsOf = (slot: { readonly endpoint: string }) =>
  metricOf(slot, 'etcd_ts_auto_defrag_runs_total{result="ok"}');

export const untilWaiting = (slot: { readonly endpoint: string }, reason: string) =>
  until(
    `${slot.endpoint} waits because of ${reason}`,
    async () => (await metricOf(slot, `etcd_ts_auto_defrag_waiting{reason="${reason}"}`)) === 1,
  );

const fileBytes = ({ dataDir }: Pick<Slot, "dataDir">): number =>
  fs.statSync(path.join(dataDir, "member/snap/db.lmdb")).size;

/** What is deleted before it was committed leaves no free pages. */
export const untilFilesHave = (slots: readonly Pick<Slot, "dataDir">[], bytes: number) =>
  until(`the files have ${bytes} bytes`, () => slots.every((slot) => fileBytes(slot) >= bytes));

/** Returns the start and end of each run, from the members' logs, in order. */
function runTimes(slots: readonly Slot[]): { startMs: number; endMs: number }[] {
  const timesOf = ({ dataDir }: Slot, message: string): number[] =>
    fs
      .readFileSync(`${dataDir}.log`, "utf8")
      .split("\n")
      .filter((line) => line.includes(`"msg":"${message} automatic defragmentation"`))
      .map((line) => Date.parse(JSON.parse(line).ts));
  const runs = slots.flatMap((slot) => {
    const ends = timesOf(slot, "finished");
    return timesOf(slot, "starting").map((startMs, i) => ({ startMs, endMs: ends[i] ?? Number.POSITIVE_INFINITY }));
  });
  return runs.sort((a, b) => a.startMs - b.startMs);
}

export interface AutoDefragOptions {
  /** The last member is the one that goes down. */
  readonly bins: readonly string[];
  readonly minutes: number;
  readonly pauseMs: number;
  readonly writePauseMs: number;
  readonly print?: Print | undefined;
  readonly onEnded?: ((slot: Slot) => void) | undefined;
}

/** Throws if a file keeps growing, two members run at once, a request fails, or a run starts with a member down. */
export async function autoDefragUnderLoad({
  bins,
  minutes,
  pauseMs,
  writePauseMs,
  print,
  onEnded,
}: AutoDefragOptions): Promise<void> {
  const flags = ["--auto-defrag-when", RULE, "--auto-defrag-pause", `${pauseMs}ms`];
  await using cluster = await TestCluster.start({
    bins,
    onEnded,
    electionMs: 2000,
    flagsOf: async ({ bin, dataDir }) => (bin === ourBin ? [...flags, "--log-outputs", `${dataDir}.log`] : []),
  });
  const ours = cluster.slots.filter(({ bin }) => bin === ourBin);
  const client = await cluster.client;
  const endpoints = cluster.slots.map(({ endpoint }) => endpoint);
  const options = {
    endpoints,
    workers: 3,
    keysPerWorker: 10,
    valueBytes: VALUE_BYTES,
    pauseMs: writePauseMs,
    timeoutMs: 20_000,
  };
  await using load = await WriteLoad.start(options);
  const compact = async (): Promise<void> => {
    const endpoint = endpoints[0];
    const { header } = await client.kv.put("tick", "", { endpoint });
    await client.kv.compact(header?.revision ?? 0, { physical: true, endpoint });
  };
  let largestBytes = 0;
  const hasRunTwice = async (): Promise<boolean> => (await Promise.all(ours.map(runsOf))).every((runs) => runs >= 2);
  for (const endMs = performance.now() + minutes * 60_000; performance.now() < endMs || !(await hasRunTwice());) {
    await load.writes(ROUND_WRITES);
    largestBytes = Math.max(largestBytes, ...ours.map(fileBytes));
    if (largestBytes > FILE_BYTES_MAX) throw new Error(`a file has grown to ${largestBytes} bytes`);
    await compact();
  }
  await load.stop();
  if (load.errors.size > 0) throw new Error(`requests failed: ${errorSummary(load.errors)}`);
  await cluster.settledHash();

  const [first] = cluster.slots as [Slot];
  const down = cluster.slots.at(-1) as Slot;
  const up = ours.filter((slot) => slot !== down);
  await cluster.moveLeader(first);
  await cluster.kill(down);
  const downMs = Date.now();
  for (let i = 0; i < 10; i++) await client.kv.put("large", Buffer.alloc(1_000_000), { endpoint: first.endpoint });
  await untilFilesHave(up, 10_000_000);
  await client.kv.delete("large", { endpoint: first.endpoint });
  await compact();
  for (const slot of up) await untilWaiting(slot, "unhealthy");
  if (minutes > 0) await pause(10 * pauseMs);
  const upMs = Date.now();
  await cluster.restart(down);
  await until("the files have shrunk", () => up.every((slot) => fileBytes(slot) < 5_000_000));

  const runs = runTimes(ours);
  // A member may have had its answers just before the kill.
  if (runs.some(({ startMs }) => startMs > downMs + 2000 && startMs < upMs))
    throw new Error("a run began with a member down");
  const leastGapMs = Math.min(...runs.slice(1).map(({ startMs }, i) => startMs - (runs[i]?.endMs ?? 0)));
  if (leastGapMs < 0) throw new Error("two members defragmented at once");
  const writtenMb = Math.round((load.acknowledged.size * VALUE_BYTES) / 1e6);
  print?.(
    `   ${load.acknowledged.size} writes (${writtenMb} MB), none failed; ${runs.length} runs, at least ${leastGapMs} ms apart; ` +
      `largest file ${(largestBytes / 1e6).toFixed(1)} MB`,
  );
}
