import { AlarmType } from "@etcd-ts/client/wire";
import { expect, it } from "vitest";
import { VirtualClock } from "../../lib/testing/virtual-clock.ts";
import { silentLogger } from "../../lib/log.ts";
import { Cluster } from "../../membership/index.ts";
import { Headers } from "../headers.ts";
import { SNAPSHOT_WARNING_MS } from "../limits.ts";
import { Maintenance, type MaintenanceDeps } from "./maintenance.ts";

function setUp() {
  const clock = new VirtualClock();
  const warnings: string[] = [];
  const maintenance = new Maintenance({
    access: { requireUser: async () => {} },
    disk: { disks: { database: { freeBytes: 100 } } },
    state: {
      alarms: { get: () => [{ memberId: 5n, alarm: AlarmType.NoSpace }] },
      backend: { sizeBytes: () => 20, sizeInUseBytes: () => 10, fileSizes: () => ({ fileBytes: 30 }), usage: {} },
      cluster: new Cluster({ logger: silentLogger, emulatedVersion: "auto" }),
    },
    env: { clock, logger: { ...silentLogger, warn: (message: string) => warnings.push(message) } },
    exportImage: async () => ({ applied: { index: 7, term: 2 }, sizeBytes: 20, close: async () => {} }),
    headers: new Headers({ clusterId: 1n, memberId: 2n, currentRevision: () => 9, raftTerm: () => 3 }),
    raftView: () => ({ leaderId: 0n, term: 3, committedIndex: 8, appliedIndex: 7, isLearner: false }),
  } as unknown as MaintenanceDeps);
  return { clock, maintenance, warnings };
}

it("status() reports alarms and a missing leader as errors", async () => {
  expect(await setUp().maintenance.status({})).toMatchObject({
    dbSize: 20,
    dbSizeInUse: 10,
    raftIndex: 8,
    raftAppliedIndex: 7,
    errors: ["etcdserver: no leader", "memberID:5 alarm:NOSPACE "],
  });
});

it("openImage() warns about a slow reader until the image is closed", async () => {
  const { clock, maintenance, warnings } = setUp();
  const image = await maintenance.openImage({});
  clock.advance(SNAPSHOT_WARNING_MS - 1);
  expect(warnings).toEqual([]);
  clock.advance(1);
  expect(warnings).toEqual(["snapshotting taking too long to transfer"]);
  await image.close();
  clock.advance(10 * SNAPSHOT_WARNING_MS);
  expect(warnings.length).toBe(1);
});
