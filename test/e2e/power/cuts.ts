/**
 * Cuts the power of recorded members at random moments, and restarts them with the remaining content of their disks.
 */
import fs from "node:fs";
import path from "node:path";
import { connect } from "@etcd-ts/client";
import { launchAt, type MemberConfig } from "../harness/cluster.ts";
import { type Member, must, until } from "../harness/processes.ts";
import { Random } from "../harness/traffic.ts";
import { type ContentLoss, Disks, type NameLoss, readLog } from "./disk.ts";
import type { Recording } from "./recordings.ts";
import { problemsAfterCut } from "./writes.ts";

const CONTENT_LOSSES: readonly ContentLoss[] = ["nothing", "everything", "prefix", "torn", "torn"];
const NAME_LOSSES: readonly NameLoss[] = ["journal", "posix"];
/** A member that does not serve within this time after a power cut counts as failed. */
const START_LIMIT_MS = 60_000;

export interface Cut {
  readonly number: number;
  /** Number of log records before the cut. */
  readonly record: number;
  readonly how: { readonly content: ContentLoss; readonly names: NameLoss };
  readonly random: Random;
}

export interface CutFailure {
  readonly cut: Cut;
  readonly problems: readonly string[];
}

/**
 * Chooses the cuts. Each one depends only on the seed and its number. About half of them are near a directory
 * change, a directory sync or a truncation; the others can be anywhere.
 */
export function chooseCuts(recording: Recording, log: Buffer, seed: number, numbers: readonly number[]): Cut[] {
  const moments: number[] = [];
  const nameChanges: number[] = [];
  let record = 0;
  for (const { nanoseconds, operation } of readLog(log)) {
    record++;
    if (nanoseconds < recording.fromNs || nanoseconds > recording.untilNs) continue;
    moments.push(record);
    if ("cmrutd".includes(operation)) nameChanges.push(record);
  }
  const [first, last] = [moments[0] as number, moments.at(-1) as number];
  return numbers
    .map((number) => {
      const random = new Random(seed * 1_000_003 + number);
      const near = random.pick(nameChanges.length > 0 ? nameChanges : moments) + random.below(12) - 4;
      const at = random.below(2) === 0 ? random.pick(moments) : Math.min(last, Math.max(first, near));
      const how = { content: random.pick(CONTENT_LOSSES), names: random.pick(NAME_LOSSES) };
      return { number, record: at, how, random };
    })
    .sort((a, b) => a.record - b.record);
}

/** Reads a file that may be larger than 2 GiB, the limit of `readFileSync`. */
export function readLarge(file: string): Buffer {
  const opened = fs.openSync(file, "r");
  try {
    const bytes = Buffer.allocUnsafe(fs.fstatSync(opened).size);
    for (let at = 0; at < bytes.length;) at += fs.readSync(opened, bytes, at, Math.min(2 ** 30, bytes.length - at), at);
    return bytes;
  } finally {
    fs.closeSync(opened);
  }
}

/** Performs the cuts in `options.numbers` one after the other and returns those that revealed a problem. */
export async function cutPower(
  recording: Recording,
  options: { readonly seed: number; readonly numbers: readonly number[]; print?(line: string): void },
): Promise<CutFailure[]> {
  const log = readLarge(path.join(recording.folder, "log"));
  const cuts = chooseCuts(recording, log, options.seed, options.numbers);
  const failures: CutFailure[] = [];
  const disks = new Disks();
  let record = 0;
  // The cut may happen at any time before the next change, so all writes acknowledged until then count.
  const cutBefore = async (nextChangeNs: number) => {
    for (; cuts[0]?.record === record; cuts.shift()) {
      const [cut] = cuts as [Cut];
      const problems = await afterCut(recording, disks, cut, nextChangeNs);
      if (problems.length === 0) continue;
      failures.push({ cut, problems });
      const { number, how } = cut;
      options.print?.(
        `cut ${number} after record ${record} (content: ${how.content}, names: ${how.names}):\n  ${problems.slice(0, 5).join("\n  ")}`,
      );
    }
  };
  for (const change of readLog(log)) {
    await cutBefore(change.nanoseconds);
    if (cuts.length === 0) return failures;
    disks.step(change);
    record++;
  }
  await cutBefore(Number.POSITIVE_INFINITY);
  return failures;
}

/** Chooses one power cut and writes the resulting disks into the members' folders; returns the time of the cut. */
export function saveAfterCut(recording: Recording, seed: number, folder: string): number {
  const log = readLarge(path.join(recording.folder, "log"));
  const [cut] = chooseCuts(recording, log, seed, [0]) as [Cut];
  const disks = new Disks();
  let record = 0;
  let cutNs = Number.POSITIVE_INFINITY;
  for (const change of readLog(log)) {
    cutNs = change.nanoseconds;
    if (record++ === cut.record) break;
    disks.step(change);
  }
  saveDisks(recording.places, disks, cut, folder);
  return cutNs;
}

function saveDisks(configs: readonly MemberConfig[], disks: Disks, { how, random }: Cut, folder: string): void {
  for (const { name } of configs) {
    if (disks.names.includes(name)) disks.save(name, path.join(folder, name), how, random);
    else fs.mkdirSync(path.join(folder, name), { recursive: true });
  }
}

/** Cuts the power at the end of the recording: only synced data remains. */
export async function cutPowerAtEnd(recording: Recording): Promise<string[]> {
  const disks = new Disks();
  for (const entry of readLog(fs.readFileSync(path.join(recording.folder, "log")))) disks.step(entry);
  const how = { content: "nothing", names: "posix" } as const;
  return afterCut(recording, disks, { number: 0, record: 0, how, random: new Random(0) }, Number.POSITIVE_INFINITY);
}

async function afterCut(recording: Recording, disks: Disks, cut: Cut, cutNs: number): Promise<string[]> {
  const folder = path.join(recording.folder, `cut-${cut.number}`);
  const configs = recording.places.map((config) => ({ ...config, dataDir: path.join(folder, config.name, "data") }));
  try {
    saveDisks(configs, disks, cut, folder);
    return await check(recording, configs, cutNs, cut.random);
  } catch (error) {
    return [(error as Error).message];
  } finally {
    fs.rmSync(folder, { recursive: true, force: true });
  }
}

const hasTemporaryFile = ({ dataDir }: MemberConfig): boolean =>
  fs.readdirSync(path.join(dataDir, "member/snap")).some((name) => name.startsWith("tmp"));

/** Starts members on these disks. They must serve, have all acknowledged writes, accept new ones, and agree. */
async function check(
  { made, writes, flags }: Recording,
  configs: readonly MemberConfig[],
  cutNs: number,
  random: Random,
): Promise<string[]> {
  const [config] = configs as [MemberConfig];
  if (made && cutNs < made.doneNs && !fs.existsSync(path.join(config.dataDir, "member"))) {
    await must("etcdutl", [...made.args, "--data-dir", config.dataDir]);
  }
  const members: Member[] = [];
  const start = async (these: readonly MemberConfig[]) => {
    const started = await Promise.all(these.map((one) => launchAt(one, configs, flags)));
    members.push(...started);
    await Promise.all(started.map((member) => member.ready(START_LIMIT_MS)));
  };
  try {
    // Acknowledged writes are on a majority of the disks, so any majority must have them.
    const late = configs.length > 1 ? [random.pick(configs)] : [];
    const early = configs.filter((one) => !late.includes(one));
    await start(early);
    await using client = await connect({ endpoints: members.map(({ endpoint }) => endpoint) });
    const { kvs, header } = await client.kv.get("", { prefix: true });
    const problems = problemsAfterCut(writes, cutNs, { kvs, revision: header?.revision ?? 0 });
    const { header: written } = await client.kv.put("after-the-cut", "v");
    await start(late);
    const revision = written?.revision ?? 0;
    const hashes = await Promise.all(members.map(({ endpoint }) => client.maintenance.hashKv({ endpoint, revision })));
    if (new Set(hashes.map(({ hash }) => hash)).size > 1) {
      problems.push(`hashKV at revision ${revision} differs: ${hashes.map(({ hash }) => hash).join(", ")}`);
    }
    await until("no member has a temporary file", () => !configs.some(hasTemporaryFile));
    return problems;
  } finally {
    await Promise.all(members.map((member) => member.kill()));
  }
}
