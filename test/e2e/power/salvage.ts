/**
 * Cuts the power of a stock etcd whose disk reports syncs as done before they are, as a disk with a volatile cache
 * does. Whenever etcd no longer starts, `etcdutl salvage` must bring back the keys that had reached the disk.
 */
import fs from "node:fs";
import path from "node:path";
import { connect, toText } from "@etcd-ts/client";
import type { KeyValue } from "@etcd-ts/client/wire";
import { launchAt, type MemberConfig } from "../harness/cluster.ts";
import { must, run } from "../harness/processes.ts";
import { Random } from "../harness/traffic.ts";
import { readSnapshot } from "../salvage/snapshot-state.ts";
import { type Cut, chooseCuts, readLarge } from "./cuts.ts";
import { Disks, readLog } from "./disk.ts";
import { type Recording, Session } from "./recordings.ts";
import { nowNs, valueText, type Write, writeUntil } from "./writes.ts";

/** Each recording has one of these times that a synced write stays in the cache of the disk. */
const CACHE_MS = [50, 300, 1500, 5000];
const CUTS_PER_RECORDING_MAX = 25;
const OLD_WRITERS = 10;
const START_LIMIT_MS = 30_000;

/** The member comes from a snapshot, so that most of its keys are in no log. */
async function record(bin: string, seed: number, cacheNs: number): Promise<Recording> {
  await using session = await Session.open(1, { seed, bin });
  const { name, peerUrl, dataDir } = session.configs[0] as MemberConfig;
  await session.start(0);
  const writer = {
    client: await session.client(),
    endpoint: () => session.endpoint(0),
    valueBytes: [100, 1_000, 5_000],
  };
  const writeOld = (i: number, count: number) =>
    writeUntil(session.writes, () => session.writes.length >= count, {
      ...writer,
      name: `old${i}`,
      random: new Random(seed + i + count),
    });
  await Promise.all(Array.from({ length: OLD_WRITERS }, (_, i) => writeOld(i, 2_000)));
  await session.compactAndDefragment(0);
  const snapshot = path.join(session.folder, "snapshot.db");
  await must("etcdctl", ["--endpoints", session.endpoint(0), "snapshot", "save", snapshot], { bin });
  await session.kill(0);
  fs.rmSync(dataDir, { recursive: true });
  const cluster = ["--name", name, "--initial-cluster", `${name}=${peerUrl}`, "--initial-advertise-peer-urls", peerUrl];
  await must("etcdutl", ["snapshot", "restore", snapshot, "--data-dir", dataDir, ...cluster], { bin });
  await session.start(0);
  const fromNs = nowNs() + cacheNs;
  for (let rounds = 0; rounds < 4; rounds += nowNs() > fromNs ? 1 : 0) {
    await session.write(300);
    const revision = Math.max(...session.writes.map((write) => write.revision ?? 1)) - 100;
    await Promise.all([session.write(100), writer.client.kv.compact(revision, { timeoutMs: 30_000 })]);
  }
  return await session.finish({ fromNs });
}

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
    const text = fs.readFileSync(path.join(entry.parentPath, entry.name), "latin1");
    for (const { 1: number, index } of text.matchAll(/(?:w|old)\d:(\d+):/g)) {
      const write = writes[Number(number)];
      if (write?.label !== undefined && text.startsWith(valueText(write) as string, index)) found.add(write);
    }
  }
  return found;
}

interface Tally {
  stopped: number;
  complete: number;
  doubtful: number;
  keys: number;
  wrongKeys: number;
}

/** Compares the salvaged keys with the writes, and returns the problems. */
function compare(
  pairs: ReadonlyMap<string, KeyValue>,
  truth: {
    readonly writes: readonly Write[];
    readonly completeAt: number | undefined;
    isOnDisk(write: Write): boolean;
  },
  tally: Tally,
): string[] {
  const byKey = new Map<string, Write[]>();
  for (const write of truth.writes) byKey.set(write.key, [...(byKey.get(write.key) ?? []), write]);
  const problems = [...pairs.keys()].filter((key) => !byKey.has(key)).map((key) => `${key} was never written`);
  const { completeAt } = truth;
  for (const [key, sent] of byKey) {
    const pair = pairs.get(key);
    const isResultOf = (write: Write | undefined): boolean =>
      (pair && toText(pair.value)) === (write && valueText(write));
    const reached = sent.findLastIndex(truth.isOnDisk);
    if (reached >= 0) tally.keys++;
    if (reached >= 0 && !sent.slice(reached).some(isResultOf)) tally.wrongKeys++;
    if (completeAt === undefined) continue;
    const last = sent.findLast(({ revision = Number.POSITIVE_INFINITY }) => revision <= completeAt);
    if (!isResultOf(last)) problems.push(`exit code 0, but ${key} is not as at revision ${completeAt}`);
  }
  return completeAt === undefined ? [] : problems;
}

async function afterCut(
  { folder, places, flags, writes }: Recording,
  { disks, cut, cutNs, cacheNs }: { disks: Disks; cut: Cut; cutNs: number; cacheNs: number },
  tally: Tally,
): Promise<string[]> {
  const work = path.join(folder, `cut-${cut.number}`);
  const config = { ...(places[0] as MemberConfig), dataDir: path.join(work, "data") };
  const seed = cut.random.below(2 ** 31);
  const saveDisk = (): void => {
    fs.rmSync(work, { recursive: true, force: true });
    // A cache writes in any order, and the other kinds of loss are those of a disk that honours syncs.
    disks.save(config.name, work, { content: seed % 2 === 0 ? "torn" : "pages", names: "journal" }, new Random(seed));
  };
  try {
    saveDisk();
    if (await starts(config, flags)) return [];
    tally.stopped++;
    saveDisk();
    const output = path.join(work, "salvaged.db");
    const { code, stdout, stderr } = await run("etcdutl", [
      "salvage",
      config.dataDir,
      "--output",
      output,
      "-w",
      "json",
    ]);
    if (code !== 0 && code !== 20) return [`salvage has ended with ${code}: ${stderr}`];
    tally[code === 0 ? "complete" : "doubtful"]++;
    await must("etcdutl", ["snapshot", "restore", output, "--data-dir", path.join(work, "restored")], {
      bin: config.bin,
    });
    const inFiles = writesInFiles(config.dataDir, writes);
    const isOnDisk = (write: Write): boolean => inFiles.has(write) || (write.answeredNs ?? cutNs) < cutNs - cacheNs;
    const completeAt = code === 0 ? (JSON.parse(stdout) as { revision: number }).revision : undefined;
    const sent = writes.filter(({ sentNs }) => sentNs < cutNs);
    return compare(readSnapshot(output).pairs, { writes: sent, completeAt, isOnDisk }, tally);
  } finally {
    fs.rmSync(work, { recursive: true, force: true });
  }
}

export interface SalvageCuts {
  /** The folder of the stock etcd. */
  readonly bin: string;
  readonly cuts: number;
  readonly seed: number;
  print(line: string): void;
}

/** A cut fails if `salvage` writes no snapshot, or exits with 0 although a key is wrong. */
export async function salvageAfterCuts({ bin, cuts, seed, print }: SalvageCuts) {
  let failed = 0;
  const tallies = new Map(
    CACHE_MS.map((ms) => [ms, { cuts: 0, stopped: 0, complete: 0, doubtful: 0, keys: 0, wrongKeys: 0 }]),
  );
  const perRecording = Math.min(CUTS_PER_RECORDING_MAX, Math.ceil(cuts / CACHE_MS.length));
  for (let first = 0; first < cuts; first += perRecording) {
    const [cacheMs, tally] = [...tallies][(first / perRecording) % tallies.size] as [number, Tally & { cuts: number }];
    const cacheNs = cacheMs * 1e6;
    const recording = await record(bin, seed + first, cacheNs);
    const log = readLarge(path.join(recording.folder, "log"));
    const numbers = Array.from({ length: Math.min(perRecording, cuts - first) }, (_, i) => first + i);
    const pending = chooseCuts(recording, log, seed, numbers);
    tally.cuts += pending.length;
    const disks = new Disks({ syncDelayNs: cacheNs });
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
      }
    }
    fs.rmSync(recording.folder, { recursive: true, force: true });
  }
  for (const [cacheMs, { cuts: count, stopped, complete, doubtful, keys, wrongKeys }] of tallies) {
    if (count === 0) continue;
    print(
      `syncs take effect after ${cacheMs} ms: etcd did not start after ${stopped} of ${count} cuts; ${complete} were ` +
        `salvaged completely and ${doubtful} with doubts; ${keys - wrongKeys} of ${keys} keys on the disk are right`,
    );
  }
  return { done: cuts, failed };
}
