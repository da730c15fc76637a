import fs from "node:fs";
import path from "node:path";
import { afterEach, expect, test } from "vitest";
import { utf8Bytes } from "../../lib/bytes.ts";
import { systemClock } from "../../lib/clock.ts";
import { InternalRaftRequest } from "../../pb/etcdserverpb.ts";
import { EntryType } from "../../pb/raftpb.ts";
import { dataDirPaths } from "../data-dir/data-dir.ts";
import { logger, removeFolders, temporaryFolder, writeMember } from "../testing/small-members.ts";
import { openWal } from "../wal/index.ts";
import { isAsNew } from "./as-new.ts";

afterEach(removeFolders);

test("isAsNew() knows that a copy of the database lacks a write that is only in the WAL", async () => {
  const folder = temporaryFolder();
  const { boltFile: database, walDir } = dataDirPaths(await writeMember(folder, "bbolt"), undefined);
  const copy = path.join(folder, "copy.db");
  fs.copyFileSync(database, copy);
  expect(await isAsNew(copy, { database, walDir, lastIndex: 2 })).toBe(true);

  const { wal, hardState } = await openWal(walDir, { index: 2, term: 1 }, { clock: systemClock, logger });
  const data = InternalRaftRequest.encode({ put: { key: utf8Bytes("late") } });
  await wal.save({ ...hardState, commit: 3 }, [{ index: 3, term: 1, type: EntryType.EntryNormal, data }]);
  await wal.close();
  expect(await isAsNew(copy, { database, walDir, lastIndex: 3 })).toBe(false);
});
