import fs from "node:fs";
import { afterEach, expect, it } from "vitest";
import { systemClock } from "../../lib/clock.ts";
import { InternalRaftRequest, Metadata } from "../../pb/etcdserverpb.ts";
import { ConfState, Entry, EntryType } from "../../pb/raftpb.ts";
import { SnapStore } from "../snap/index.ts";
import { logger, removeFolders, temporaryFolder } from "../testing/small-members.ts";
import { createWal } from "../wal/index.ts";
import { readClusterLog } from "./log.ts";

afterEach(removeFolders);

it("readClusterLog() keeps the cluster's entries among megabytes of puts, and can skip old segments", async () => {
  const files = { snapDir: temporaryFolder(), walDir: temporaryFolder() };
  const options = { clock: systemClock, logger, unsafeNoFsync: true, segmentBytes: 3_000_000 };
  const put = InternalRaftRequest.encode({ put: { key: Buffer.from("k"), value: Buffer.alloc(700_000, 1) } });
  const wal = await createWal(files.walDir, Metadata.encode({ nodeId: 7n, clusterId: 9n }), options);
  const metadata = { index: 12, term: 1, confState: ConfState.create({ voters: [7n] }) };
  for (let index = 1; index <= 18; index++) {
    const content = index % 2 === 0 ? { data: put } : { type: EntryType.EntryConfChange, data: Buffer.of(index) };
    await wal.save({ term: 1, vote: 7n, commit: index }, [Entry.create({ term: 1, index, ...content })]);
    if (index === metadata.index) await wal.saveSnapshot(metadata);
  }
  await wal.close();
  await new SnapStore({ ...options, dir: files.snapDir }).save({ data: Buffer.from("{}"), metadata });
  const log = await readClusterLog(files);
  expect(log).toMatchObject({ memberId: 7n, clusterId: 9n });
  expect(log.entries.map(({ data }) => data?.[0])).toEqual([13, undefined, 15, undefined, 17, undefined]);

  const first = `${files.walDir}/0000000000000000-0000000000000000.wal`;
  fs.writeFileSync(first, fs.readFileSync(first).fill(2, 5000, 5001));
  await expect(readClusterLog(files)).rejects.toThrow("crc mismatch");
  expect(await readClusterLog({ ...files, skipsOldSegments: true })).toEqual(log);
});
