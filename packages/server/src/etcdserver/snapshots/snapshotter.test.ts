import { expect, it } from "vitest";
import { VirtualClock } from "../../lib/testing/virtual-clock.ts";
import { silentLogger } from "../../lib/log.ts";
import { SNAPSHOT_BYTES, SNAPSHOT_CATCH_UP_MS } from "../limits.ts";
import { Snapshotter, type SnapshotterDeps } from "./snapshotter.ts";

const LEADER = 1n;
const FOLLOWER = 2n;

/** Creates a snapshotter that takes a snapshot every 10 entries and keeps 5. Records the indexes it compacts to. */
function setUp() {
  const clock = new VirtualClock();
  const progress = new Map([[FOLLOWER, { match: 0 }]]).set(LEADER, { match: Number.POSITIVE_INFINITY });
  const connection = { isActive: true };
  const compacted: number[] = [];
  const done = async () => {};
  const disk = { saveSnapshotFile: done, saveSnapshotRecord: done, releaseTo: done };
  const storage = {
    snapshot: () => ({ metadata: { index: 0 } }),
    createSnapshot: () => ({}),
    firstIndex: () => (compacted.at(-1) ?? 0) + 1,
    compact: (index: number) => void compacted.push(index),
  };
  const cluster = { forcedSnapshots: 0, localId: LEADER, v2StoreBytes: () => new Uint8Array() };
  const snapshotter = new Snapshotter({
    state: { backend: { flush: done }, cluster },
    env: { clock, config: { snapshotCount: 10, snapshotCatchupEntries: 5 }, logger: silentLogger },
    raft: { disk, node: { status: () => ({ progress }) }, storage },
    failed: (error: unknown) => expect.fail(`${error}`),
    snapshotIndex: 0,
    transport: { snapshotsInFlight: 0, activeSinceMs: () => (connection.isActive ? 0 : undefined) },
  } as unknown as SnapshotterDeps);
  const appliedTo = async (index: number, bytes = 0) => {
    snapshotter.appliedTo(index, {} as never, bytes);
    await snapshotter.idle();
    return compacted.at(-1);
  };
  return { appliedTo, clock, cluster, compacted, connection, progress, snapshotter };
}

it("keeps the log for a follower that has just received a snapshot, for a limited time", async () => {
  const { appliedTo, clock, progress, snapshotter } = setUp();
  expect(await appliedTo(20)).toBe(15);
  snapshotter.sentTo(FOLLOWER);
  // The follower has not confirmed the snapshot yet.
  expect(await appliedTo(40)).toBe(15);
  progress.set(FOLLOWER, { match: 22 });
  expect(await appliedTo(60)).toBe(22);
  progress.set(FOLLOWER, { match: 79 });
  expect(await appliedTo(80)).toBe(75);
  clock.advance(SNAPSHOT_CATCH_UP_MS + 1);
  expect(await appliedTo(100)).toBe(95);
});

it("takes one snapshot for a new cluster version, even while another one is being saved", async () => {
  const { appliedTo, cluster, compacted, snapshotter } = setUp();
  snapshotter.appliedTo(20, {} as never, 0);
  cluster.forcedSnapshots++;
  await appliedTo(21);
  await appliedTo(22);
  expect(compacted).toEqual([15, 16]);
});

it("keeps no log for a receiver that has disconnected", async () => {
  const { appliedTo, connection, snapshotter } = setUp();
  snapshotter.sentTo(FOLLOWER);
  expect(await appliedTo(20)).toBeUndefined();
  connection.isActive = false;
  expect(await appliedTo(40)).toBe(35);
});

it("takes a snapshot early if the entries are large", async () => {
  const { appliedTo, progress } = setUp();
  progress.clear(); // as on a follower
  expect(await appliedTo(7, SNAPSHOT_BYTES)).toBeUndefined();
  expect(await appliedTo(8, 1)).toBe(3);
  expect(await appliedTo(9, SNAPSHOT_BYTES)).toBe(3);
});

it("keeps up to --snapshot-count entries for a slow follower after an early snapshot", async () => {
  const { appliedTo, progress } = setUp();
  progress.set(FOLLOWER, { match: 2 });
  expect(await appliedTo(9, SNAPSHOT_BYTES + 1)).toBe(2);
  expect(await appliedTo(18, SNAPSHOT_BYTES + 1)).toBe(8);
});

it("keeps no entries after an early snapshot if the cluster has no other member", async () => {
  const { appliedTo, progress } = setUp();
  progress.delete(FOLLOWER);
  expect(await appliedTo(3, SNAPSHOT_BYTES + 1)).toBe(3);
});
