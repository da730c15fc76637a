// @module-tag slow
/** Snapshots between members, and recovery after a crash. Each test runs whole members in this process. */
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { PutRequest, RangeRequest, RangeResponse } from "@etcd-ts/client/wire";
import { afterEach, describe, expect, it, vi } from "vitest";
import { type RunningMember, startMember } from "./boot.ts";
import type { Config } from "./config/index.ts";
import { configFromArguments } from "./config/testing/from-arguments.ts";
import { decodeAnswer, MemberDisk, type Server } from "./etcdserver/index.ts";
import { hexId, utf8Bytes, utf8Text } from "./lib/bytes.ts";
import { systemClock } from "./lib/clock.ts";
import { silentLogger } from "./lib/log.ts";
import { systemRandom } from "./lib/random.ts";
import { yieldToEventLoop } from "./lib/wait.ts";
import { Cluster, type Member, memberToJson, storedMembers } from "./membership/index.ts";
import { Metadata } from "./pb/etcdserverpb.ts";
import { Entry, EntryType, Message, MessageType, type Snapshot } from "./pb/raftpb.ts";
import {
  type BackendOptions,
  type DataDirPaths,
  createWal,
  dataDirPaths,
  indexOfDatabase,
  openBackend,
  openBolt,
  openWal,
  SnapStore,
  systemFiles,
  validSnapshots,
  type Wal,
} from "./storage/index.ts";
import { restoreSnapshot } from "./storage/offline/index.ts";
import { openInline, plain, restoreOptions, writeSnapshotFile } from "./storage/testing/small-members.ts";

const storageOptions = { clock: systemClock, logger: silentLogger };

const cleanUps: (() => Promise<void> | void)[] = [];
afterEach(async () => {
  for (const cleanUp of cleanUps.splice(0).reverse()) await cleanUp();
});

function temporaryDir(): string {
  const dir = fs.mkdtempSync(path.join(os.tmpdir(), "snapshot-test-"));
  cleanUps.push(() => fs.rmSync(dir, { recursive: true, force: true }));
  return dir;
}

async function startWithoutQuorum(
  dataDir: string,
  { backendCommits = "inline", ...changes }: Partial<Config> & { backendCommits?: BackendOptions["commits"] } = {},
): Promise<RunningMember> {
  const config = { ...configFromArguments(["--data-dir", dataDir]), ...changes };
  const member = await startMember(config, {
    clock: systemClock,
    random: systemRandom,
    logger: silentLogger,
    onFatal: (error) => {
      throw error;
    },
    backendCommits,
  });
  cleanUps.push(() => member.stop());
  return member;
}

const start: typeof startWithoutQuorum = async (dataDir, changes) => {
  const member = await startWithoutQuorum(dataDir, changes);
  await member.server.ready;
  return member;
};

const put = async (server: Server, key: string) =>
  server.keys.put(PutRequest.create({ key: utf8Bytes(key), value: utf8Bytes("v") }), {});

async function keysOf(server: Server): Promise<string[]> {
  const all = RangeRequest.create({ key: new Uint8Array(1), rangeEnd: new Uint8Array(1) });
  return decodeAnswer(RangeResponse, await server.reads.range(all, {})).kvs.map(({ key }) => utf8Text(key));
}

/** Copies the data directory, in the state that a kill would leave. */
function killedCopy(dataDir: string): string {
  const copy = temporaryDir();
  fs.cpSync(dataDir, copy, { recursive: true, filter: (source) => !source.endsWith(".sock") });
  return copy;
}

/** Returns what a follower would receive now: the snapshot and its database. */
async function snapshotOf(server: Server): Promise<{ readonly snapshot: Snapshot; readonly database: Buffer }> {
  const { message, ...image } = await server.openRaftSnapshot(Message.create({ type: MessageType.MsgSnap }));
  try {
    const chunks: Buffer[] = [];
    for await (const chunk of image.chunks()) chunks.push(Buffer.from(chunk));
    return { snapshot: message.snapshot as Snapshot, database: Buffer.concat(chunks) };
  } finally {
    await image.close();
  }
}

it("a snapshot for a follower contains the database at exactly its index, also during writes", async () => {
  const { server } = await start(temporaryDir(), { backendCommits: "worker" });
  const stop = new AbortController();
  const others = Array.from({ length: 8 }, async (_, writer) => {
    for (let i = 0; !stop.signal.aborted; i++) await put(server, `${writer}/${i}`);
  });
  // Keep commits running: a commit delays the snapshot, so more writes are applied after it is requested.
  const flush = async () => {
    while (!stop.signal.aborted) {
      await server.maintenance.hash({});
      await yieldToEventLoop();
    }
  };
  others.push(flush());
  const file = path.join(temporaryDir(), "received.db");
  for (let i = 0; i < 3; i++) {
    const { snapshot, database } = await snapshotOf(server);
    fs.writeFileSync(file, database);
    const bolt = openBolt(file);
    const number = (name: string) => Number(Buffer.from(bolt.get("meta", utf8Bytes(name)) ?? []).readBigUInt64BE());
    const { index, term, confState } = snapshot.metadata;
    expect([index, term]).toEqual([number("consistent_index"), number("term")]);
    expect(confState.voters).toEqual([server.member.id]);
    bolt.close();
  }
  stop.abort();
  await Promise.all(others);
});

it("a received snapshot is usable at the next start as soon as it is saved", async () => {
  const dataDir = temporaryDir();
  const { server, stop } = await start(dataDir);
  await put(server, "k");
  const { snapshot } = await snapshotOf(server);
  await stop();
  const { walDir, snapDir } = dataDirPaths(dataDir);
  const { wal, hardState } = await openWal(walDir, { index: 0, term: 0 }, storageOptions);
  cleanUps.push(() => wal.close());
  const disk = new MemberDisk(
    wal,
    new SnapStore({ dir: snapDir, ...storageOptions }),
    configFromArguments(["--data-dir", dataDir]),
  );
  const index = snapshot.metadata.index + 100;
  const received = { ...snapshot, metadata: { ...snapshot.metadata, index } };
  // Only the commit index changes, which alone does not cause a sync of the log.
  await disk.saveSnapshot(received, { ...hardState, commit: index }, []);
  expect((await validSnapshots(walDir)).map((valid) => valid.index)).toContain(index);
});

describe("a member killed after it has recorded a received snapshot", () => {
  interface Killed {
    readonly dataDir: string;
    readonly paths: DataDirPaths;
    readonly wal: Wal;
    readonly snapshot: Snapshot;
    readonly database: Buffer;
    /** Data directory of the sender, whose backend is at the snapshot's index. */
    readonly sender: DataDirPaths;
  }

  /**
   * Creates a member with a short log, calls `leave` to write the rest of the state that the kill leaves on disk, and
   * restarts the member. Returns its keys.
   */
  async function restart(leave: (killed: Killed) => Promise<void>): Promise<string[]> {
    const original = temporaryDir();
    const { server, stop } = await start(original);
    await put(server, "early");
    await server.maintenance.hash({}); // flushes the backend
    const dataDir = killedCopy(original);
    for (let i = 0; i < 5; i++) await put(server, `late${i}`);
    const { snapshot, database } = await snapshotOf(server);
    await stop();

    const paths = dataDirPaths(dataDir);
    const { wal } = await openWal(paths.walDir, { index: 0, term: 0 }, storageOptions);
    await leave({ dataDir, paths, wal, snapshot, database, sender: dataDirPaths(original) });
    await new SnapStore({ dir: paths.snapDir, ...storageOptions }).save(snapshot);
    await wal.saveSnapshot(snapshot.metadata);
    await wal.close();
    const keys = await keysOf((await start(dataDir)).server);
    // A second start does not depend on repairs that the first one made in memory.
    expect(await keysOf((await start(killedCopy(dataDir))).server)).toEqual(keys);
    return keys;
  }

  const all = ["early", "late0", "late1", "late2", "late3", "late4"];

  async function* piecesOf(database: Buffer) {
    yield database;
  }

  const receive = async ({ paths, snapshot, database }: Killed) => {
    const snaps = new SnapStore({ dir: paths.snapDir, ...storageOptions });
    await snaps.saveDatabase(piecesOf(database), snapshot.metadata.index);
  };

  const install = async ({ paths, sender }: Killed) => fs.copyFileSync(sender.backendFile, paths.backendFile);

  /** Appends unreplicated entries from an earlier term in which this member was leader. */
  const diverge = async ({ wal, snapshot }: Killed) => {
    const { index, term } = snapshot.metadata;
    const stale = Array.from({ length: 20 }, (_, i) =>
      Entry.create({ type: EntryType.EntryNormal, term: term - 1, index: index - 3 + i, data: utf8Bytes("stale") }),
    );
    await wal.save(undefined, stale);
  };

  it("installs the snapshot at the next start", async () => {
    expect(await restart(receive)).toEqual(all);
  });

  it("starts after a further kill at each rename of that installation", async () => {
    const copies: string[] = [];
    const leave = async (killed: Killed) => {
      await receive(killed);
      const { dataDir, paths } = killed;
      const kill = (to: fs.PathLike) => {
        if (String(to).startsWith(paths.snapDir) && String(to).includes(".lmdb")) copies.push(killedCopy(dataDir));
      };
      const [{ renameSync }, { rename }] = [fs, systemFiles];
      vi.spyOn(fs, "renameSync").mockImplementation((from, to) => {
        kill(to);
        renameSync(from, to);
      });
      vi.spyOn(systemFiles, "rename").mockImplementation((from, to) => {
        kill(to);
        return rename(from, to);
      });
      cleanUps.push(() => void vi.restoreAllMocks());
    };
    expect(await restart(leave)).toEqual(all);
    // The kills have met the old database, the empty one and the new one.
    const indexes = new Set(copies.map((copy) => indexOfDatabase(dataDirPaths(copy).backendFile)));
    expect([...indexes]).toEqual([expect.any(Number), undefined, expect.any(Number)]);
    const check = async (copy: string) => {
      expect(await keysOf((await start(copy)).server)).toEqual(all);
      expect(fs.readdirSync(dataDirPaths(copy).snapDir).filter((name) => /tmp|snap\.db/.test(name))).toEqual([]);
    };
    await Promise.all(copies.map(check));
  });

  it("takes the members of a snapshot without data from its database", async () => {
    const leave = async (killed: Killed) => {
      await receive(killed);
      const snaps = new SnapStore({ dir: killed.paths.snapDir, ...storageOptions });
      const disk = new MemberDisk(killed.wal, snaps, { maxSnapshotFiles: 5, maxWalFiles: 5 });
      await disk.saveSnapshot({ ...killed.snapshot, data: undefined }, undefined, []);
      expect(Buffer.from((await snaps.newest())?.data ?? [])).toEqual(Buffer.from(killed.snapshot.data ?? []));
    };
    expect(await restart(leave)).toEqual(all);
  });

  it("continues from the snapshot if it was installed already", async () => {
    expect(await restart(install)).toEqual(all);
  });

  it("drops its own log entries that the snapshot replaces", async () => {
    const leave = async (killed: Killed) => {
      await install(killed);
      await diverge(killed);
    };
    expect(await restart(leave)).toEqual(all);
  });
});

it("a member whose log ends before the backend's index starts only with --force-new-cluster", async () => {
  const original = temporaryDir();
  const { server, stop } = await start(original);
  await put(server, "early");
  await server.maintenance.hash({}); // flushes the backend
  const dataDir = killedCopy(original);
  for (const key of ["late0", "late1"]) await put(server, key);
  await stop();
  fs.copyFileSync(dataDirPaths(original).backendFile, dataDirPaths(dataDir).backendFile);

  await expect(start(dataDir)).rejects.toThrow(/write-ahead log ends at \d+.*start it once with --force-new-cluster/);
  const forced = await start(dataDir, { forceNewCluster: true });
  expect(await keysOf(forced.server)).toEqual(["early", "late0", "late1"]);
  await put(forced.server, "new");
  await forced.stop();
  const again = await start(dataDir);
  expect(await keysOf(again.server)).toEqual(["early", "late0", "late1", "new"]);
  expect((await again.server.members.list({ linearizable: true }, {})).members).toHaveLength(1);
});

it("a member killed after creating its database, and before its log, starts as a new one", async () => {
  const dataDir = temporaryDir();
  const { snapDir, backendFile } = dataDirPaths(dataDir);
  fs.mkdirSync(snapDir, { recursive: true, mode: 0o700 });
  await (await openInline(backendFile)).close();
  const { server } = await start(dataDir);
  await put(server, "k");
  expect(await keysOf(server)).toEqual(["k"]);
});

it("a member killed while converting etcd's database converts it again", async () => {
  const folder = temporaryDir();
  const member = { name: "default", initialCluster: "default=http://127.0.0.1:1" };
  const options = restoreOptions(folder, { ...member, backend: "bbolt" });
  await writeSnapshotFile(options.snapshotPath);
  await restoreSnapshot({ ...options, files: plain() });
  const unfinished = `${dataDirPaths(options.dataDir).backendFile}.tmp.load`;
  fs.writeFileSync(unfinished, Buffer.alloc(100_000, 1));
  const { server } = await start(options.dataDir);
  expect(await keysOf(server)).toEqual(["k0", "k1", "k2", "k3", "k4", "k5", "k6"]);
  expect(fs.existsSync(unfinished)).toBe(false);
});

it("a member killed while saving its first entries starts as a new one", async () => {
  const dataDir = temporaryDir();
  const config = configFromArguments(["--data-dir", dataDir]);
  const initialCluster = new Map(["a", "b", "c"].map((name, i) => [name, [`http://127.0.0.1:${i + 1}`]]));
  const changes = { name: "a", initialCluster, advertisePeerUrls: ["http://127.0.0.1:1"] };
  const options = { logger: silentLogger, emulatedVersion: "3.5" as const };
  const cluster = Cluster.fromInitial({ urls: initialCluster, token: config.initialClusterToken }, options);
  const nodeId = cluster.memberByName("a")?.id as bigint;
  const { walDir } = dataDirPaths(dataDir);
  const wal = await createWal(walDir, Metadata.encode({ nodeId, clusterId: cluster.id }), storageOptions);
  // Save only the first of three entries, without the hard state that completes the write.
  await wal.save(undefined, [Entry.create({ type: EntryType.EntryConfChange, term: 1, index: 1 })]);
  await wal.close();
  const { server } = await startWithoutQuorum(dataDir, changes);
  expect(server.raftView()).toMatchObject({ term: 1, committedIndex: 3 });
});

it("startup deletes received databases that no snapshot refers to", async () => {
  const dataDir = temporaryDir();
  await (await start(dataDir)).stop();
  const snaps = new SnapStore({ dir: dataDirPaths(dataDir).snapDir, ...storageOptions });
  fs.writeFileSync(snaps.databasePath(1_000_000), "received, and killed before raft heard of it");
  await start(dataDir);
  expect(await snaps.hasDatabase(1_000_000)).toBe(false);
});

it("a log that continues from a missing snapshot file is refused, with the name of the file", async () => {
  const dataDir = temporaryDir();
  const { server, stop } = await start(dataDir);
  await put(server, "k");
  const { snapshot } = await snapshotOf(server);
  await stop();
  const { walDir } = dataDirPaths(dataDir);
  const { wal, hardState } = await openWal(walDir, { index: 0, term: 0 }, storageOptions);
  // Record a received snapshot that replaces conflicting entries, but do not write its file.
  const term = snapshot.metadata.term + 1;
  await wal.saveSnapshot({ ...snapshot.metadata, term });
  await wal.save({ ...hardState, term }, []);
  await wal.close();
  await expect(start(dataDir)).rejects.toThrow(
    /continues a snapshot whose file is missing or damaged: 0{15}3-.*\.snap$/,
  );
});

it("the member records in the backend are corrected from the log if etcd before 3.5.26 left stale ones", async () => {
  const dataDir = temporaryDir();
  const { server, stop } = await start(dataDir);
  const { id } = server.member;
  await stop();
  const open = () =>
    openBackend({ path: dataDirPaths(dataDir).backendFile, ...storageOptions, onFatal: () => {}, commits: "inline" });
  const backend = await open();
  const right = storedMembers(backend);
  backend.write((tx) => {
    // Stale records: a voter that is still marked as a learner, and a member that was removed.
    for (const zombie of [
      { ...(right[0] as Member), isLearner: true },
      { ...(right[0] as Member), id: 7n },
    ]) {
      tx.put("members", utf8Bytes(hexId(zombie.id)), utf8Bytes(memberToJson(zombie)));
    }
  });
  expect(storedMembers(backend).map((member) => member.id)).toEqual([7n, id]);
  await backend.close();
  await (await start(dataDir)).stop();
  const corrected = await open();
  expect(storedMembers(corrected)).toEqual(right);
  await corrected.close();
});
