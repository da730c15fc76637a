/** Records members at work: everything that they and the tools write to their disks, and the responses to clients. */
import fs from "node:fs";
import path from "node:path";
import { type Client, connect } from "@etcd-ts/client";
import { systemFiles } from "../../../packages/server/src/storage/file-system.ts";
import { useFormOfLmdb3 } from "../../../packages/server/src/storage/testing/free-list.ts";
import { launchAt, type MemberConfig } from "../harness/cluster.ts";
import { freePort, type Member, must, ourBin, realBin, until } from "../harness/processes.ts";
import { Random } from "../harness/traffic.ts";
import { saveAfterCut } from "./cuts.ts";
import { readLog } from "./disk.ts";
import { fastFolder, RecordedMount } from "./mount.ts";
import { nowNs, type Write, writeUntil } from "./writes.ts";

export interface Recording {
  /** Contains the log of the disks. */
  readonly folder: string;
  /** Each member has a directory of the mount, which is a separate disk. */
  readonly places: readonly MemberConfig[];
  readonly flags: readonly string[];
  readonly writes: readonly Write[];
  /** Power cuts are made between these moments. */
  readonly fromNs: number;
  readonly untilNs: number;
  /** The etcdutl command that creates the data directory; it may need a rerun if the cut comes before `doneNs`. */
  readonly made?: { readonly args: readonly string[]; readonly doneNs: number } | undefined;
}

export interface RecordingOptions {
  readonly seed: number;
  /** Additional flags of the recorded members. */
  readonly flags?: readonly string[] | undefined;
  /** The folder of their program, if it is not ours. */
  readonly bin?: string | undefined;
  /** The same for all members but the first. */
  readonly peerBin?: string | undefined;
}

/** Causes frequent snapshots, new files and database commits. */
const FLAGS = [
  ...["--snapshot-count=100", "--experimental-snapshot-catchup-entries=5", "--max-wals=2", "--max-snapshots=2"],
  ...["--backend-batch-interval=10ms", "--heartbeat-interval=50", "--election-timeout=500"],
];
/** Value sizes that make the WAL write and sync some batches with a single call. */
export const LARGE_BATCH_VALUE_BYTES = [5_000, 300_000];

const WRITERS = 6;
const STALL_LIMIT_MS = 60_000;

/** Members that run on a recorded mount. */
export class Session implements AsyncDisposable {
  readonly folder: string;
  readonly mount: RecordedMount;
  readonly configs: readonly MemberConfig[];
  readonly members: (Member | undefined)[] = [];
  readonly writes: Write[] = [];
  readonly flags: readonly string[];
  readonly #random: Random;
  readonly #fromNs = nowNs();
  #client: Client | undefined;

  private constructor(
    folder: string,
    mount: RecordedMount,
    configs: readonly MemberConfig[],
    options: RecordingOptions,
  ) {
    this.folder = folder;
    this.mount = mount;
    this.configs = configs;
    this.#random = new Random(options.seed);
    this.flags = [...FLAGS, ...(options.flags ?? [])];
  }

  /** Reuses the ports of the `known` members, because their existing data refers to those ports. */
  static async open(count: number, options: RecordingOptions, known: readonly MemberConfig[] = []): Promise<Session> {
    const folder = fs.mkdtempSync(path.join(fastFolder, "etcd-ts-power-"));
    const mount = await RecordedMount.open(folder);
    const configs: MemberConfig[] = [];
    for (let i = 0; i < count; i++) {
      const { peerPort, clientPort } = known[i] ?? { peerPort: await freePort(), clientPort: await freePort() };
      const name = `m${i}`;
      fs.mkdirSync(path.join(mount.path, name));
      const dataDir = path.join(mount.path, name, "data");
      configs.push({
        name,
        peerPort,
        clientPort,
        peerUrl: `http://127.0.0.1:${peerPort}`,
        dataDir,
        bin: (i > 0 ? options.peerBin : undefined) ?? options.bin ?? ourBin,
      });
    }
    return new Session(folder, mount, configs, options);
  }

  /** Starts these members and waits until they serve. */
  async start(...numbers: readonly number[]): Promise<void> {
    for (const i of numbers)
      this.members[i] = await launchAt(this.configs[i] as MemberConfig, this.configs, this.flags);
    await Promise.all(numbers.map((i) => this.members[i]?.ready()));
  }

  async kill(...numbers: readonly number[]): Promise<void> {
    await Promise.all(numbers.map((i) => this.members[i]?.kill()));
  }

  async client(): Promise<Client> {
    this.#client ??= await connect({ endpoints: this.configs.map(({ clientPort }) => `127.0.0.1:${clientPort}`) });
    return this.#client;
  }

  endpoint(i: number): string {
    return `127.0.0.1:${(this.configs[i] as MemberConfig).clientPort}`;
  }

  /** Writes until `count` more writes are acknowledged or no member is running. Throws if the writes stall. */
  async write(count: number, valueBytes?: readonly number[]): Promise<void> {
    const client = await this.client();
    const answered = () => this.writes.reduce((sum, { answeredNs }) => sum + (answeredNs === undefined ? 0 : 1), 0);
    const wanted = answered() + count;
    const progress = { answered: 0, atMs: performance.now() };
    const running = () => this.members.flatMap((member, i) => (member?.isRunning ? [this.endpoint(i)] : []));
    const isStalled = () => performance.now() - progress.atMs > STALL_LIMIT_MS;
    const isDone = () => {
      const now = answered();
      if (now > progress.answered) Object.assign(progress, { answered: now, atMs: performance.now() });
      return now >= wanted || running().length === 0 || isStalled();
    };
    const writer = (_: unknown, n: number) => {
      const random = new Random(this.#random.below(2 ** 31));
      const endpoint = () => random.pick(running()) ?? this.endpoint(0);
      return writeUntil(this.writes, isDone, { client, name: `w${n}`, random, valueBytes, endpoint });
    };
    await Promise.all(Array.from({ length: WRITERS }, writer));
    if (isStalled()) throw new Error(`the running members have acknowledged no write for ${STALL_LIMIT_MS / 1000} s`);
  }

  /** Compacts at the newest acknowledged revision, and defragments these members. */
  async compactAndDefragment(...numbers: readonly number[]): Promise<void> {
    const client = await this.client();
    const revision = Math.max(...this.writes.map((write) => write.revision ?? 1));
    await client.kv.compact(revision, { endpoint: this.endpoint(numbers[0] as number), timeoutMs: 30_000 });
    for (const i of numbers) {
      await client.maintenance.defragment({ endpoint: this.endpoint(i), timeoutMs: 60_000 });
    }
  }

  /** Kills the members and completes the log. */
  async finish(overrides: Partial<Recording> = {}): Promise<Recording> {
    const untilNs = nowNs();
    await this.#end();
    const { folder, configs, flags, writes } = this;
    const recording = { folder, places: configs, flags, writes, fromNs: this.#fromNs, untilNs, ...overrides };
    fs.writeFileSync(path.join(folder, "recording.json"), JSON.stringify(recording));
    return recording;
  }

  async #end(): Promise<void> {
    this.#client?.close();
    await this.kill(...this.configs.keys());
    await this.mount[Symbol.asyncDispose]();
    fs.rmSync(path.join(this.folder, "backing"), { recursive: true, force: true });
  }

  /** Deletes the recording unless {@link finish} has completed it. */
  async [Symbol.asyncDispose](): Promise<void> {
    if (fs.existsSync(path.join(this.folder, "recording.json"))) return;
    await this.#end();
    fs.rmSync(this.folder, { recursive: true, force: true });
  }
}

export function readRecording(folder: string): Recording {
  return JSON.parse(fs.readFileSync(path.join(folder, "recording.json"), "utf8")) as Recording;
}

async function oneMember(options: RecordingOptions): Promise<Recording> {
  await using session = await Session.open(1, options);
  await session.start(0);
  await session.write(30, LARGE_BATCH_VALUE_BYTES);
  for (let round = 0; round < 3; round++) await Promise.all([session.write(500), session.compactAndDefragment(0)]);
  return await session.finish();
}

/** The original etcd leaves it to the kernel to write the names of its directories and of a defragmented database. */
async function syncDirectories(dataDir: string): Promise<void> {
  for (const dir of ["..", ".", "member", "member/snap", "member/wal"])
    await systemFiles.syncDirectory(path.join(dataDir, dir));
}

/** Most rows are short and outdated, so each compaction moves the others together. The cuts fall among the compactions. */
async function packing(options: RecordingOptions): Promise<Recording> {
  await using session = await Session.open(options.peerBin ? 3 : 1, options);
  await session.start(...session.configs.keys());
  for (const { dataDir } of session.configs.slice(1)) await syncDirectories(dataDir);
  const client = await session.client();
  const random = new Random(options.seed);
  // One writer's keys last, between those that the others overwrite.
  const writers = [10_000, 2, 2, 2].map((keys, n) =>
    writeUntil(session.writes, () => session.writes.length >= 1200, {
      ...{ client, random, keys, name: `short${n}`, valueBytes: [200, 700] },
      endpoint: () => session.endpoint(0),
    }),
  );
  await Promise.all(writers);
  const revision = Math.max(...session.writes.map((write) => write.revision ?? 1));
  const fromNs = nowNs();
  for (const share of [0.25, 0.5, 0.75, 1]) {
    const compaction = client.kv.compact(Math.floor(share * revision), {
      physical: true,
      endpoint: session.endpoint(0),
      timeoutMs: 30_000,
    });
    await Promise.all([compaction, session.write(1, [200])]);
  }
  return await session.finish({ fromNs });
}

/** Keeps each member down in turn until the entries it lacks are compacted, so that it needs a snapshot. */
async function cluster(options: RecordingOptions): Promise<Recording> {
  await using session = await Session.open(3, options);
  const all = [0, 1, 2];
  await session.start(...all);
  for (const stopped of all) {
    await session.kill(stopped);
    await session.write(250);
    const others = all.filter((i) => i !== stopped);
    await Promise.all([session.start(stopped), session.write(250), session.compactAndDefragment(...others)]);
    await until("the member has applied a snapshot", () => session.members[stopped]?.log.includes("applied snapshot"));
  }
  return await session.finish();
}

/** The cuts fall between the first byte of the leader's database on a follower, and the deletion of that file. */
async function catchUp(options: RecordingOptions): Promise<Recording> {
  await using session = await Session.open(3, options);
  await session.start(0, 1, 2);
  await session.write(20);
  await session.kill(0);
  await session.write(250);
  await session.start(0);
  await until("the member has applied a snapshot", () => session.members[0]?.log.includes("applied snapshot"));
  const recording = await session.finish();
  const changes = [...readLog(fs.readFileSync(path.join(recording.folder, "log")))].filter(({ path, target }) =>
    [path, target].some((name) => /m0\/.*(?:\/tmp[0-9a-f]{12}|\.snap\.db)$/.test(name)),
  );
  return narrowTo(recording, changes);
}

/** Lets the cuts fall between the first and the last of these changes. */
function narrowTo(recording: Recording, changes: readonly { readonly nanoseconds: number }[]): Recording {
  const [first, last] = [changes[0], changes.at(-1)];
  if (!first || !last) throw new Error("the recording lacks the changes that the scenario is about");
  const narrowed = { ...recording, fromNs: first.nanoseconds, untilNs: last.nanoseconds };
  fs.writeFileSync(path.join(recording.folder, "recording.json"), JSON.stringify(narrowed));
  return narrowed;
}

/** The cuts fall among the two writes and two syncs that convert the list of free pages. */
async function conversion(options: RecordingOptions): Promise<Recording> {
  await using session = await Session.open(1, options);
  await session.start(0);
  await session.write(300);
  await session.members[0]?.stop();
  useFormOfLmdb3(path.join((session.configs[0] as MemberConfig).dataDir, "member/snap/db.lmdb"));

  const fromNs = nowNs();
  await session.start(0);
  await until("the list is converted", () => session.members[0]?.log.includes("converted the list of free pages"));
  const recording = await session.finish();
  const log = [...readLog(fs.readFileSync(path.join(recording.folder, "log")))];
  const database = log.findLast(({ nanoseconds }) => nanoseconds < fromNs)?.inode;
  const changes = log.filter(({ inode, nanoseconds }) => nanoseconds > fromNs && inode === database);
  return narrowTo(recording, changes.slice(0, 4));
}

async function firstStart(options: RecordingOptions): Promise<Recording> {
  await using session = await Session.open(1, options);
  await session.start(0);
  await session.write(5);
  return await session.finish();
}

async function firstStartOfCluster(options: RecordingOptions): Promise<Recording> {
  await using session = await Session.open(3, options);
  await session.start(0, 1, 2);
  await session.write(5);
  return await session.finish();
}

/** Writes values large enough to fill log segments, so that old segments are deleted. */
async function segments(options: RecordingOptions): Promise<Recording> {
  await using session = await Session.open(1, options);
  await session.start(0);
  const hasPurged = () => /"purged".*\.wal/.test(session.members[0]?.log ?? "");
  while (!hasPurged()) {
    await session.write(40, [1_000_000]);
    await session.compactAndDefragment(0);
    // Old segments are deleted every 30 s, so it is not necessary to write all the time.
    if (session.writes.length > 320) await until("old segments are deleted", hasPurged);
  }
  await session.write(40, [1_000_000]);
  return await session.finish();
}

/** Runs a tool that changes the data directory of a stopped member. */
function tool(...commands: readonly (readonly string[])[]) {
  return async (options: RecordingOptions): Promise<Recording> => {
    await using session = await Session.open(1, options);
    await session.start(0);
    await session.write(300);
    await session.compactAndDefragment(0);
    await session.write(30);
    await session.members[0]?.stop();
    const { dataDir } = session.configs[0] as MemberConfig;
    if (options.bin) await syncDirectories(dataDir);
    const fromNs = nowNs();
    for (const command of commands) await must("etcdutl", [...command, "--data-dir", dataDir]);
    return await session.finish({ fromNs });
  };
}

async function restore(options: RecordingOptions): Promise<Recording> {
  await using session = await Session.open(1, options);
  const config = session.configs[0] as MemberConfig;
  await session.start(0);
  await session.write(300);
  const snapshot = path.join(session.folder, "snapshot.db");
  await must("etcdctl", ["--endpoints", session.endpoint(0), "snapshot", "save", snapshot]);
  await session.kill(0);
  fs.rmSync(config.dataDir, { recursive: true });
  // Otherwise a cut before the restore's first sync brings back a part of the old member.
  const parent = fs.openSync(path.dirname(config.dataDir), "r");
  fs.fsyncSync(parent);
  fs.closeSync(parent);
  const args = [
    ...[
      "snapshot",
      "restore",
      snapshot,
      "--name",
      config.name,
      "--initial-cluster",
      `${config.name}=${config.peerUrl}`,
    ],
    ...["--initial-advertise-peer-urls", config.peerUrl],
  ];
  const fromNs = nowNs();
  await must("etcdutl", [...args, "--data-dir", config.dataDir]);
  return await session.finish({ fromNs, made: { args, doneNs: nowNs() } });
}

/** Restarts members after a power cut, and cuts the power again. */
function twice(recordFirst: RecordingScenario["record"]): RecordingScenario["record"] {
  return async (options) => {
    const first = await recordFirst(options);
    try {
      const numbers = first.places.map((_, i) => i);
      await using session = await Session.open(numbers.length, options, first.places);
      const cutNs = saveAfterCut(first, options.seed, session.mount.path);
      for (const { answeredNs, revision, ...write } of first.writes) {
        if (write.sentNs >= cutNs) continue;
        const isAnswered = answeredNs !== undefined && revision !== undefined && answeredNs < cutNs;
        session.writes.push(isAnswered ? { ...write, answeredNs, revision } : write);
      }
      const fromNs = nowNs();
      await session.start(...numbers);
      await session.write(30);
      return await session.finish({ fromNs });
    } finally {
      fs.rmSync(first.folder, { recursive: true, force: true });
    }
  };
}

export interface RecordingScenario {
  readonly about: string;
  /** Number of power cuts before the next recording. */
  readonly cuts?: number;
  record(options: RecordingOptions): Promise<Recording>;
}

export const recordings: Readonly<Record<string, RecordingScenario>> = {
  member: { about: "one member under load, with snapshots, compactions and defragmentations", record: oneMember },
  packing: { about: "one member whose compactions move the remaining rows together", record: packing },
  "packing-beside-etcd": {
    about: "the same in a cluster with two members of the etcd in ETCD_REAL_BIN, if that is set",
    record: (options) => packing({ ...options, peerBin: realBin }),
  },
  cluster: { about: "three members under load; each receives a snapshot after its downtime", record: cluster },
  "catch-up": { about: "a follower replaces its database with the leader's", record: catchUp },
  "first-start": { about: "one member starts for the first time", record: firstStart },
  "first-start-of-three": { about: "three members start for the first time", record: firstStartOfCluster },
  "member-twice": {
    about: "one member starts after a power cut, and loses power again",
    record: twice(oneMember),
    cuts: 10,
  },
  "cluster-twice": {
    about: "three members start after a power cut, and lose power again",
    record: twice(cluster),
    cuts: 10,
  },
  segments: { about: "one member with large values: WAL segments are created and purged", record: segments },
  conversion: { about: "a member converts the list of free pages of release 0.8.0", record: conversion, cuts: 10 },
  defrag: { about: "etcdutl defrag", record: tool(["defrag"]) },
  migrate: {
    about: "etcdutl migrate to bbolt and back",
    record: tool(["migrate", "--to", "bbolt"], ["migrate", "--to", "lmdb"]),
  },
  "migrate-version": {
    about: "etcdutl migrate to version 3.6 and back, on the etcd in ETCD_REAL_BIN if that is set",
    record: (options) =>
      tool(["migrate", "--target-version=3.6"], ["migrate", "--target-version=3.5"])({ ...options, bin: realBin }),
  },
  restore: { about: "etcdutl snapshot restore", record: restore },
};
