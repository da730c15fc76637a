/**
 * Cuts the power of a stock etcd whose disk reports syncs as done before they are, as a disk with a volatile cache
 * does. `etcdutl salvage` must bring back the keys that had reached the disk, also after etcd has been started on it.
 */
import fs from "node:fs";
import path from "node:path";
import { connect, toText } from "@etcd-ts/client";
import type { KeyValue } from "@etcd-ts/client/wire";
import { launchAt, type MemberConfig } from "../harness/cluster.ts";
import { must, run } from "../harness/processes.ts";
import { Random } from "../harness/traffic.ts";
import { withoutLastZeros } from "../salvage/damages.ts";
import { addToScore, emptyScore } from "../salvage/score.ts";
import { readSnapshot } from "../salvage/snapshot-state.ts";
import { type Cut, chooseCuts, readLarge } from "./cuts.ts";
import { Disks, readLog } from "./disk.ts";
import { keepFolder } from "./mount.ts";
import type { Recording } from "./recordings.ts";
import { LOADS, type Load, recordLoad, recordPast } from "./salvage-recordings.ts";
import { valueText, type Write } from "./writes.ts";

/** Each recording has one of these times that a synced write stays in the cache of the disk. */
const CACHE_MS = [50, 300, 1500, 5000];
const CUTS_PER_RECORDING_MAX = 25;
const START_LIMIT_MS = 30_000;

async function starts(config: MemberConfig, flags: readonly string[]): Promise<boolean> {
  await using member = await launchAt(config, [config], flags);
  try {
    await member.ready(START_LIMIT_MS);
    await using client = await connect({ endpoints: [member.endpoint] });
    await client.kv.get("", { prefix: true, timeoutMs: START_LIMIT_MS });
    return true;
  } catch {
    return false;
  }
}

/** Returns the puts whose whole value is somewhere in the files. */
function writesInFiles(dataDir: string, writes: readonly Write[]): Set<Write> {
  const found = new Set<Write>();
  for (const entry of fs.readdirSync(dataDir, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile() || !/^db$|\.wal$/.test(entry.name)) continue;
    const text = withoutLastZeros(fs.readFileSync(path.join(entry.parentPath, entry.name))).toString("latin1");
    for (const { 1: number, index } of text.matchAll(/(?:w|old)\d:(\d+):/g)) {
      const write = writes[Number(number)];
      if (write?.label !== undefined && text.startsWith(valueText(write) as string, index)) found.add(write);
    }
  }
  return found;
}

const emptyTally = () => ({ cuts: 0, stopped: 0, complete: 0, untouched: emptyScore(), started: emptyScore() });
type Tally = ReturnType<typeof emptyTally>;

/** A write that was sent before the cut. */
type Sent = Write & { readonly isOnDisk: boolean };

/**
 * Compares the salvaged keys with the writes.
 * @param completeAt the revision of a result with exit code 0
 */
function compare(pairs: ReadonlyMap<string, KeyValue>, writes: readonly Sent[], completeAt: number | undefined) {
  const byKey = new Map<string, Sent[]>();
  for (const write of writes) byKey.set(write.key, [...(byKey.get(write.key) ?? []), write]);
  const wrong = [...pairs.keys()].filter((key) => !byKey.has(key));
  const problems = wrong.map((key) => `${key} was never written`);
  let keys = 0;
  for (const [key, sent] of byKey) {
    const pair = pairs.get(key);
    const isResultOf = (write: Write | undefined): boolean =>
      (pair && toText(pair.value)) === (write && valueText(write));
    const reached = sent.findLastIndex(({ isOnDisk }) => isOnDisk);
    if (reached >= 0) keys++;
    const isWrong = reached >= 0 && !sent.slice(reached).some(isResultOf);
    if (isWrong) wrong.push(key);
    if (completeAt === undefined) continue;
    const last = sent.findLast(({ revision = Number.POSITIVE_INFINITY }) => revision <= completeAt);
    const claim = `exit code 0 at revision ${completeAt}`;
    if (!isResultOf(last)) problems.push(`${claim}, but ${key} is wrong for that revision`);
    else if (isWrong) problems.push(`${claim}, but a later write of ${key} has reached the disk`);
  }
  return { keys, wrong, problems: completeAt === undefined ? [] : problems };
}

const folderOfCut = (folder: string, { number }: Cut): string => path.join(folder, `cut-${number}`);

/** If there are problems, leaves the files before etcd's start in `before/data`, and those after it in `data`. */
async function afterCut(
  { folder, places, flags, writes }: Recording,
  { disks, cut, cutNs, cacheNs }: { disks: Disks; cut: Cut; cutNs: number; cacheNs: number },
  tally: Tally,
): Promise<string[]> {
  const work = folderOfCut(folder, cut);
  const config = { ...(places[0] as MemberConfig), dataDir: path.join(work, "data") };
  const { dataDir, bin } = config;
  const salvage = async (state: "untouched" | "started"): Promise<string[]> => {
    const inFiles = writesInFiles(dataDir, writes);
    const sent = writes
      .filter(({ sentNs }) => sentNs < cutNs)
      .map((write) => ({ ...write, isOnDisk: inFiles.has(write) || (write.answeredNs ?? cutNs) < cutNs - cacheNs }));
    const output = path.join(work, `${state}.db`);
    const { code, stdout, stderr } = await run("etcdutl", ["salvage", dataDir, "--output", output, "-w", "json"]);
    if (code !== 0 && code !== 20) return [`${state}: salvage has ended with ${code}: ${stderr}`];
    if (code === 0) tally.complete++;
    await must("etcdutl", ["snapshot", "restore", output, "--data-dir", path.join(work, state)], { bin });
    const { revision, isLossKnown, doubtfulKeys } = JSON.parse(stdout) as {
      revision: number;
      isLossKnown: boolean;
      doubtfulKeys: { key: string }[];
    };
    const compared = compare(readSnapshot(output).pairs, sent, code === 0 ? revision : undefined);
    const named = doubtfulKeys.map(({ key }) => key);
    addToScore(tally[state], { ...compared, named });
    const denied = isLossKnown ? compared.wrong.filter((key) => !named.includes(key)) : [];
    const problems = [
      ...compared.problems,
      ...denied.map((key) => `the loss is called known, but ${key} is not named`),
    ];
    return problems.map((problem) => `${state}: ${problem}`);
  };
  const seed = cut.random.below(2 ** 31);
  // A cache writes in any order, and the other kinds of loss are those of a disk that honours syncs.
  const saveDisk = (into: string): void =>
    disks.save(config.name, into, { content: seed % 2 === 0 ? "torn" : "pages", names: "journal" }, new Random(seed));
  saveDisk(work);
  const problems = await salvage("untouched");
  if (!(await starts(config, flags))) tally.stopped++;
  problems.push(...(await salvage("started")));
  if (problems.length > 0) saveDisk(path.join(work, "before"));
  else fs.rmSync(work, { recursive: true, force: true });
  return problems;
}

export interface SalvageCuts {
  /** The folder of the stock etcd. */
  readonly bin: string;
  readonly cuts: number;
  readonly seed: number;
  print(line: string): void;
}

/** A cut fails if `salvage` writes no snapshot, or denies that a key may be wrong although it is. */
export async function salvageAfterCuts({ bin, cuts, seed, print }: SalvageCuts) {
  let failed = 0;
  const past = await recordPast(bin, seed);
  const kinds = CACHE_MS.flatMap((cacheMs) =>
    (Object.keys(LOADS) as Load[]).map((load) => ({ load, cacheMs, tally: emptyTally() })),
  );
  const perRecording = Math.min(CUTS_PER_RECORDING_MAX, Math.ceil(cuts / kinds.length));
  for (let first = 0; first < cuts; first += perRecording) {
    const { load, cacheMs, tally } = kinds[(first / perRecording) % kinds.length] as (typeof kinds)[number];
    const cacheNs = cacheMs * 1e6;
    const recording = await recordLoad(past, { load, seed: seed + first, cacheNs });
    const log = readLarge(path.join(recording.folder, "log"));
    const numbers = Array.from({ length: Math.min(perRecording, cuts - first) }, (_, i) => first + i);
    const pending = chooseCuts(recording, log, seed, numbers);
    tally.cuts += pending.length;
    const disks = new Disks({ syncDelayNs: cacheNs });
    const failedBefore = failed;
    let count = 0;
    for (const change of readLog(log)) {
      disks.step(change);
      for (count++; pending[0]?.record === count; pending.shift()) {
        const problems = await afterCut(
          recording,
          { disks, cut: pending[0], cutNs: change.nanoseconds, cacheNs },
          tally,
        );
        if (problems.length === 0) continue;
        failed++;
        print(`cut ${pending[0].number}:\n  ${problems.slice(0, 5).join("\n  ")}`);
        keepFolder(recording.folder);
        print(`  its files are kept in ${folderOfCut(recording.folder, pending[0])}`);
      }
    }
    if (failed === failedBefore) fs.rmSync(recording.folder, { recursive: true, force: true });
  }
  for (const { load, cacheMs, tally } of kinds.filter((kind) => kind.tally.cuts > 0)) {
    print(
      `${load}, syncs take effect after ${cacheMs} ms: etcd did not start after ${tally.stopped} of ${tally.cuts} cuts; ` +
        `${tally.complete} of ${2 * tally.cuts} results are complete`,
    );
    for (const state of ["untouched", "started"] as const) {
      const { keys, wrong, wrongUnnamed, rightNamed } = tally[state];
      print(
        `  ${state}: ${wrong} of ${keys} keys are wrong, ${wrongUnnamed} of them not named; ${rightNamed} right keys are named`,
      );
    }
  }
  return { done: cuts, failed };
}
