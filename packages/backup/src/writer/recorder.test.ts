import fs from "node:fs";
import { setImmediate as nextTurn } from "node:timers/promises";
import { KeyValue } from "@etcd-ts/client/wire";
import { afterEach, beforeEach, expect, it, vi } from "vitest";
import {
  AUTH_CHANGED,
  CLOCK_JUMPED,
  DAY_MS,
  type FrameHeader,
  HOUR_MS,
  type LeaseRecord,
  Repository,
  readCatalog,
  readFrames,
  readRecorded,
  type Span,
} from "../index.ts";
import { isIntact } from "../read.ts";
import { FakeCluster } from "./testing/cluster.ts";
import { stageClocks, stageFolder } from "../testing/stage.ts";
import { WriterLock } from "./lock.ts";
import { Recorder } from "./recorder.ts";
import { findResumption } from "./resume.ts";
import type { Cluster } from "./source.ts";

let source: FakeCluster;
let cluster: Cluster;
let repository: Repository;
let recorder: Recorder;
let lock: WriterLock;
let losses: string[];
let pass: (ms: number) => void;

async function start(): Promise<void> {
  lock = await WriterLock.acquire(repository);
  cluster = source.cluster;
  const options = {
    cluster,
    repository,
    lock,
    baseIntervalMs: DAY_MS,
    hashIntervalMs: HOUR_MS,
    intervalMs: 60_000,
    isOnce: false,
    log() {},
    warn() {},
    onLoss: (loss: string) => losses.push(loss),
  };
  recorder = new Recorder(options, await findResumption(repository));
}

async function stop(): Promise<void> {
  await recorder.finish();
  await recorder[Symbol.asyncDispose]();
  await lock.refresh(true);
}

async function settle(): Promise<void> {
  await vi.waitUntil(async () => (await recorder.round()) && recorder.isSettled, { interval: 1, timeout: 60_000 });
}

const spans = async (): Promise<readonly Span[]> => (await readCatalog(repository)).spans;

/** Reads the first span as a restore does. */
async function stored(): Promise<{ changes: string[]; leases: LeaseRecord[]; frames: FrameHeader[] }> {
  const span = (await spans())[0] as Span;
  const found: Awaited<ReturnType<typeof stored>> = { changes: [], leases: [], frames: [] };
  for await (const frame of readFrames(repository, span, span.bases[0] ?? expect.fail("no base"))) {
    found.frames.push(frame.header);
    for await (const records of readRecorded(repository, frame)) {
      found.leases.push(...records.filter((record) => record.kind === "leases"));
      for (const { revision, events } of records.filter((record) => record.kind === "change")) {
        const values = events.map((each) =>
          each.isDeletion ? "deleted" : Buffer.from(KeyValue.decode(each.stored).value),
        );
        found.changes.push(`${revision} ${values}`);
      }
    }
  }
  return found;
}

function failNextWrite(ending: string): void {
  const write = repository.store.write.bind(repository.store);
  const spy = vi.spyOn(repository.store, "write").mockImplementation(async (name, content) => {
    if (!name.startsWith("chain-") || !name.endsWith(ending)) return write(name, content);
    spy.mockRestore();
    throw new Error("disk full");
  });
}

beforeEach(async () => {
  vi.spyOn(fs, "fsync").mockImplementation((_, done) => done(null));
  pass = stageClocks();
  source = new FakeCluster();
  losses = [];
  repository = await Repository.openForWriting({ location: stageFolder() }, { recipients: [], identityFile: "" });
  await start();
  await settle();
  source.change("a");
  await settle();
});

afterEach(async () => {
  await recorder[Symbol.asyncDispose]();
  vi.restoreAllMocks();
});

it("the recorder stores each change once across a restart, and the last one with a hash", async () => {
  source.change("b");
  await stop();
  expect(recorder.revision).toBe(3);
  source.change();
  await start();
  await settle();
  source.change("c");
  await recorder.round();
  await stop();

  const { changes, frames } = await stored();
  expect(changes).toEqual(["2 a", "3 b", "4 deleted", "5 c"]);
  expect(frames.at(-1)?.checkpoint).toEqual({ revision: 5, hash: 5, compactRevision: -1 });
  expect(await spans()).toMatchObject([{ lastRevision: 5, bases: [{ revision: 1 }] }]);
  const base = recorder.base ?? expect.fail("no base");
  expect(await repository.readBytes(base.snapshot.name, 2 ** 20)).toEqual(source.snapshot);
  expect(await isIntact(repository, base)).toBe(true);
});

it("a joined segment that has lost exactly its last frame is refused", async () => {
  source.change("b");
  await settle();
  await stop();
  const joined = (await spans())[0]?.segments.findLast(({ firstFrame, lastFrame }) => firstFrame < lastFrame);
  const file = repository.pathOf(joined?.name ?? expect.fail("no joined segment"));
  fs.truncateSync(file, fs.readFileSync(file).lastIndexOf("ETCB"));
  await expect(stored()).rejects.toThrow("it ends after frame");
});

it("the recorder stores leases, their ends, and alarms", async () => {
  source.leases.set(7n, 60);
  source.change("b", 7n);
  await settle();
  source.leases.clear();
  source.change();
  await settle();
  source.alarms = [{ memberId: "1", alarm: "NOSPACE" }];
  await settle();

  const { leases, frames } = await stored();
  expect(leases.slice(-2)).toMatchObject([{ granted: { 7: 60 } }, { ended: ["7"] }]);
  expect(frames.at(-1)?.alarms).toEqual(source.alarms);
});

it("a change counts only once it is stored, and neither a failed write nor a failed join loses it", async () => {
  failNextWrite(".seg");
  source.change("b");
  await expect(settle()).rejects.toThrow("disk full");
  expect(recorder.revision).toBe(2);
  source.change("c");
  await settle();
  failNextWrite(".seg");
  await recorder[Symbol.asyncDispose]();
  expect((await stored()).changes).toEqual(["2 a", "3 b", "4 c"]);
});

it("a round reports a cluster that is down, and still stores what has arrived", async () => {
  source.change("b");
  await nextTurn();
  source.isDown = true;
  await expect(recorder.round()).rejects.toThrow("cannot follow the cluster");
  expect((await stored()).changes).toEqual(["2 a", "3 b"]);
});

it.each<[string, () => unknown]>([
  ["another cluster", () => source.clusterId++],
  ["its term went back", () => source.raftTerm--],
  ["its revision went back", () => source.events.splice(0)],
  ["another history", () => source.hashOffset++],
  ["another history", () => source.events.splice(0) && source.change("other")],
  ["has compacted", () => Object.assign(source, { compactRevision: 3 })],
])("a new chain with its own base begins for the reason: %s", async (reason, happen) => {
  await stop();
  source.change("unseen");
  happen();
  await start();
  await settle();
  expect((await stored()).changes).toEqual(["2 a"]);
  const origin = { chainReason: expect.stringContaining(reason), isAfterGap: reason === "has compacted" };
  expect((await spans())[1]).toMatchObject({ chain: 2, bases: [origin] });
});

it("a base for changed users does not put off the scheduled one", async () => {
  pass(DAY_MS / 2);
  source.authRevision++;
  await settle();
  expect(recorder.base?.reason).toBe(AUTH_CHANGED);
  pass(DAY_MS / 2);
  await settle();
  expect(recorder.base?.reason).toBe("scheduled");
});

it("a restore is noticed by its term, also if the term has grown since the chain began", async () => {
  source.raftTerm++;
  await settle();
  source.raftTerm--;
  await settle();
  expect(recorder.base?.chain).toBe(2);
});

it.each<[string, () => unknown]>([
  ["scheduled", () => pass(DAY_MS)],
  [AUTH_CHANGED, () => source.authRevision++],
  [
    CLOCK_JUMPED,
    () => {
      const offsetMs = Date.now() - performance.now() + 2 * HOUR_MS;
      vi.mocked(Date.now).mockImplementation(() => Math.round(performance.now() + offsetMs));
    },
  ],
  ["the chain has no base", () => recorder.base && recorder.distrust(recorder.base)],
])("a new base is saved for the reason: %s", async (reason, happen) => {
  happen();
  pass(6_000);
  await settle();
  expect(await spans()).toMatchObject([{ bases: [{ revision: 1 }, { revision: 2, reason }] }]);
});

it("a backup that is told to stop saves the last change of users", async () => {
  source.authRevision++;
  await stop();
  expect(await spans()).toMatchObject([{ bases: [{}, { auth: "enabled 2" }] }]);
});

it.each<[string, () => unknown]>([
  ["wrong sha256", () => source.snapshot.fill(0, 0, 1)],
  ["wrong sha256", () => Object.assign(source, { snapshot: source.snapshot.subarray(0, -32) })],
  ["disk full", () => failNextWrite(".gz")],
  ["disk full", () => failNextWrite(".json")],
])("a snapshot does not become a base after the failure: %s", async (failure, happen) => {
  happen();
  pass(DAY_MS);
  await expect(settle()).rejects.toThrow(failure);
  expect([recorder.base?.revision, (await readCatalog(repository)).chains[0]?.bases.length]).toEqual([1, 1]);
});

it("a snapshot becomes a base only when the changes up to its revision are stored", async () => {
  source.deliveredMax = 2;
  source.beforeSnapshot = () => source.change("b");
  pass(DAY_MS);
  await recorder.round();
  await vi.waitUntil(() => !recorder.isSavingBase, { interval: 1, timeout: 20_000 });
  expect([await recorder.round(), recorder.base?.revision]).toEqual([false, 1]);

  source.deliveredMax = 4;
  source.change("c");
  await settle();
  expect(recorder.base).toMatchObject({ earliestRevision: 2, revision: 3 });
});

it.each([
  [".gz", "running"],
  [".json", "running"],
  [".seg", "running"],
  [".gz", "stopped"],
])("a %s file that is lost while the backup is %s leads to a report and a new base", async (ending, state) => {
  if (state === "stopped") await stop();
  const names = (await repository.store.list("chain-0001/")).map(({ name }) => name).sort();
  await repository.store.remove(names.filter((name) => name.endsWith(ending)).slice(-1));
  if (state === "stopped") await start();
  else pass(HOUR_MS);
  await settle();
  expect([losses, recorder.base?.revision]).toEqual([[expect.stringContaining("saving a new base")], 2]);
});

it("the time of a pause counts as covered only if the cluster has not changed in it", async () => {
  pass(HOUR_MS);
  await settle();
  expect((await spans())[0]?.periods).toHaveLength(1);
  source.change("b");
  pass(HOUR_MS);
  await settle();
  expect((await spans())[0]?.periods).toHaveLength(2);
});

/** Runs a round that gives up waiting for the cluster's revision. That answer arrives before the next round. */
async function roundWithLateAnswer(): Promise<boolean> {
  const header = await cluster.readHeader({});
  let answer = (): void => {};
  const late = new Promise<typeof header>((resolve) => {
    answer = () => resolve(header);
  });
  vi.spyOn(cluster, "readHeader").mockReturnValueOnce(late);

  vi.useFakeTimers({ toFake: ["setTimeout"] });
  const round = recorder.round();
  vi.runOnlyPendingTimers();
  vi.useRealTimers();
  return round.finally(answer);
}

it("a round without an answer is not up to date, and the late answer covers only the time until its question", async () => {
  expect(await roundWithLateAnswer()).toBe(false);
  const askedByMs = Date.now();
  pass(HOUR_MS);
  await nextTurn();

  expect(await recorder.round()).toBe(true);
  expect(lock.head?.untilMs).toBeLessThan(askedByMs + HOUR_MS / 2);
  await settle();
  expect(lock.head?.untilMs).toBeGreaterThan(askedByMs + HOUR_MS / 2);
});

it("the last round asks for the revision again, and does not take a late answer", async () => {
  await roundWithLateAnswer();
  await nextTurn();
  source.change("b");
  await stop();
  expect(recorder.clusterRevision).toBe(3);
});

it("a recorder that has lost its lock writes no further change", async () => {
  vi.spyOn(lock, "confirm").mockRejectedValue(new Error("taken over"));
  source.change("b");
  await expect(settle()).rejects.toThrow("taken over");
  expect((await stored()).changes).toEqual(["2 a"]);
});
