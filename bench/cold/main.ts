/** Prints the tables of the tools on files that are not in memory, and of reading a snapshot's keys. */
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { Member, ourBin, temporaryFolder } from "../../test/e2e/harness/processes.ts";
import { createDataSets, DATA_SETS } from "./data.ts";
import { type Cost, childCpuSeconds, Disk, type Limits, system } from "./disk.ts";

interface Options {
  readonly peer: string;
  readonly before?: string;
  readonly data?: string;
  readonly only: string;
  readonly rounds: string;
  readonly seconds: string;
}

interface Job extends Limits {
  readonly name: string;
  /** The data set that becomes the folder `member`. */
  readonly member?: string;
  readonly line: string;
  /** The same job with etcd's tool, which needs no old member. */
  readonly peerLine?: string;
}

const MEMORY_BYTES = 256 * 2 ** 20;
const DEFRAG = "etcdutl defrag --data-dir member";
const RESTORE = "etcdutl snapshot restore aged.db --data-dir member";
const REPLACE = `${RESTORE} --replace`;
const BUMP = `${RESTORE} --bump-revision=1000000000 --mark-compacted`;

const COLD: readonly Job[] = [
  { name: "defrag, cold", member: "aged", line: DEFRAG },
  { name: "--replace, cold", member: "aged", line: REPLACE, peerLine: BUMP },
  { name: "defrag, cold, 256 MiB", member: "aged", line: DEFRAG, memoryBytes: MEMORY_BYTES },
  { name: "defrag, cold, 80% free", member: "mostly-free", line: DEFRAG },
  { name: "defrag, cold, 80% free, 256 MiB", member: "mostly-free", line: DEFRAG, memoryBytes: MEMORY_BYTES },
].map((job) => ({ ...job, isCold: true }));

const READING: readonly Job[] = [
  { name: "export", line: "etcdutl export small.db" },
  { name: "get --prefix", line: "etcdutl get small.db --prefix /" },
];

const WARM: readonly Job[] = [
  { name: "defrag, warm", member: "aged", line: DEFRAG },
  { name: "defrag of LMDB, warm", member: "aged-lmdb", line: DEFRAG },
  { name: "--replace, warm", member: "aged", line: REPLACE },
  { name: "verify, warm", line: "etcdutl verify aged.db" },
  { name: "hashkv, warm", line: "etcdutl hashkv aged.db" },
  { name: "get of one key, warm", line: "etcdutl get small.db /registry/events/ns7/app-7" },
];

const row = (...cells: readonly string[]): void => console.log(`| ${cells.join(" | ")} |`);
const ratio = (ours: number, theirs: number): string => `${(ours / theirs).toFixed(2)}x`;
const megabytes = (bytes: number): string => (bytes / 1e6).toFixed(0);

function heading(...cells: readonly string[]): void {
  console.log();
  row(...cells);
  console.log(`|---${"|--:".repeat(cells.length - 1)}|`);
}

function medianOf(costs: readonly Cost[]): Cost {
  const of = (field: keyof Cost): number => {
    const sorted = costs.map((cost) => cost[field]).sort((a, b) => a - b);
    return (sorted[(sorted.length - 1) >> 1]! + sorted[sorted.length >> 1]!) / 2;
  };
  return {
    seconds: of("seconds"),
    cpuSeconds: of("cpuSeconds"),
    peakBytes: of("peakBytes"),
    requests: of("requests"),
    readBytes: of("readBytes"),
  };
}

class Bench {
  readonly #disk: Disk;
  readonly #options: Options;
  readonly #member: string;

  constructor(disk: Disk, options: Options) {
    this.#disk = disk;
    this.#options = options;
    this.#member = path.join(disk.path, "member");
  }

  /** Runs the programs of each folder in turn, and returns their medians. */
  async compare(bins: readonly string[], runOnce: (bin: string) => Promise<Cost>): Promise<Cost[]> {
    const costs = bins.map((): Cost[] => []);
    for (let round = 0; round < Number(this.#options.rounds); round++) {
      for (const [i, bin] of bins.entries()) {
        const spentSeconds = costs[i]!.reduce((sum, { seconds }) => sum + seconds, 0);
        if (spentSeconds < Number(this.#options.seconds)) costs[i]!.push(await runOnce(bin));
      }
    }
    return costs.map(medianOf);
  }

  run(job: Job, bin: string): Promise<Cost> {
    const isPeer = bin === this.#options.peer;
    const peerLine = isPeer ? job.peerLine : undefined;
    fs.rmSync(this.#member, { recursive: true, force: true });
    if (job.member && !peerLine) system("cp", "-al", path.join(this.#disk.path, job.member), this.#member);
    if (job.member && !peerLine && isPeer) {
      // Our tools only replace files, but etcd's writes to the old database too.
      const database = path.join("member", "snap", "db");
      const original = path.join(this.#disk.path, job.member, database);
      system("cp", "--remove-destination", original, path.join(this.#member, database));
    }
    const [program, ...words] = (peerLine ?? job.line).split(" ");
    return this.#disk.measure([path.join(bin, program!), ...words], job);
  }

  /** Restores the small snapshot with etcd's programs, starts a member on it, and gets all keys. */
  async threeSteps(bin: string): Promise<Cost> {
    fs.rmSync(this.#member, { recursive: true, force: true });
    const startCpuSeconds = childCpuSeconds();
    const startMs = performance.now();
    await this.run({ name: "", line: "etcdutl snapshot restore small.db --data-dir member" }, bin);
    await using member = await Member.start({ bin, dataDir: this.#member, flags: ["--log-level=error"] });
    const get = [`--endpoints=${member.endpoint}`, "--command-timeout=5m", "get", "--prefix", "/", "-w", "json"];
    const cost = await this.#disk.measure([path.join(bin, "etcdctl"), ...get]);
    await member.kill();
    return { ...cost, seconds: (performance.now() - startMs) / 1000, cpuSeconds: childCpuSeconds() - startCpuSeconds };
  }
}

export async function measure(given: Options): Promise<void> {
  const peer = path.resolve(given.peer);
  const earlier = given.before === undefined ? [] : [path.resolve(given.before)];
  const selected = (jobs: readonly Job[]) => jobs.filter(({ name }) => new RegExp(given.only).test(name));
  using folder = temporaryFolder("bench-cold");
  const data = path.resolve(given.data ?? folder.path);
  fs.mkdirSync(data, { recursive: true });
  await createDataSets(data, peer);
  using disk = new Disk(folder.path);
  system("cp", "-a", ...DATA_SETS.map((name) => path.join(data, name)), disk.path);
  const bench = new Bench(disk, { ...given, peer });
  const ifEarlier = (...cells: string[]): string[] => (earlier.length > 0 ? cells : []);

  // The first run of a build also saves its bytecode.
  for (const bin of [ourBin, ...earlier]) await bench.run({ name: "", member: "mostly-free", line: DEFRAG }, bin);
  const sizeOf = (file: string): string => megabytes(fs.statSync(path.join(disk.path, file)).size);
  const sizes = `${sizeOf("mostly-free/member/snap/db")} MB, and ${sizeOf("member/member/snap/db")} MB afterwards`;
  console.log(
    `aged file of ${sizeOf("aged.db")} MB; mostly free file of ${sizes}; load ${os.loadavg()[0]!.toFixed(1)}`,
  );

  heading("job", "ours, s", "etcd's, s", "ratio", "requests", "MB read", ...ifEarlier("before, s", "its ratio"));
  for (const job of selected(COLD)) {
    const costs = await bench.compare([ourBin, peer, ...earlier], (bin) => bench.run(job, bin));
    const [ours, theirs, before = ours] = costs as [Cost, Cost, Cost?];
    row(
      job.name,
      ours.seconds.toFixed(1),
      theirs.seconds.toFixed(1),
      ratio(ours.seconds, theirs.seconds),
      costs.map(({ requests }) => requests.toFixed(0)).join(", "),
      costs.map(({ readBytes }) => megabytes(readBytes)).join(", "),
      ...ifEarlier(before.seconds.toFixed(1), ratio(before.seconds, theirs.seconds)),
    );
  }

  heading("job", "ours, CPU s", "etcd's three steps, CPU s", "ratio", ...ifEarlier("before, CPU s", "its ratio"));
  const [steps] = selected(READING).length > 0 ? await bench.compare([peer], (bin) => bench.threeSteps(bin)) : [];
  for (const job of selected(READING)) {
    const costs = await bench.compare([ourBin, ...earlier], (bin) => bench.run(job, bin));
    const [ours, before = ours] = costs.map(({ cpuSeconds }) => cpuSeconds) as [number, number?];
    const theirs = steps!.cpuSeconds;
    const cells = ifEarlier(before.toFixed(1), ratio(before, theirs));
    row(job.name, ours.toFixed(1), theirs.toFixed(1), ratio(ours, theirs), ...cells);
  }

  if (earlier.length === 0) return;
  heading("job", "ours, s", "before, s", "ratio", "ratio of CPU time", "MB of memory ours, before");
  for (const job of selected(WARM)) {
    await bench.run(job, ourBin);
    const [ours, before] = (await bench.compare([ourBin, ...earlier], (bin) => bench.run(job, bin))) as [Cost, Cost];
    row(
      job.name,
      ours.seconds.toFixed(2),
      before.seconds.toFixed(2),
      ratio(ours.seconds, before.seconds),
      ratio(ours.cpuSeconds, before.cpuSeconds),
      `${megabytes(ours.peakBytes)}, ${megabytes(before.peakBytes)}`,
    );
  }
}
