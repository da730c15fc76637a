import { expect, test } from "vitest";
import { examined } from "../../../testing/examination.ts";
import { checkDisk } from "./disk.ts";

test.each([
  ["a small database on a disk below its quota", 5e8, 3e7, 5e8, []],
  ["a disk with room for one copy", 1.5e8, 3e7, 5e8, []],
  ["a disk without room for a whole copy", 9.5e7, 3e7, 5e8, [/^notice: .* the leader's database may not fit/]],
  ["a disk without room for one", 4e7, 0, 5e8, [/^problem: .* 40 MB free beside a file of 100 MB/]],
  ["a disk near its reserve", 8e7, 3e7, 5e8, [/^problem: .*database has 80 MB free: below 30 MB, it will refuse/]],
  ["a log's disk near its reserve", 5e8, 3e7, 7e7, [/^problem: .*WAL has 70 MB free: below 67 MB, it will refuse/]],
  ["a disk below its reserve", 8e7, 3e7, 1e7, [/^problem: it refuses writes, .*WAL has 10 MB free and needs 67 MB/]],
  ["a short disk that the database shares", 1e7, 0, 1e7, [/which deletes the history$/]],
  ["a short disk that has only the log", 5e8, 0, 1e7, [/accepts writes again by itself$/]],
  ["a disk that buffered writes will fill", 5e8, 7e8, 5e8, [/which deletes the history$/]],
])("checkDisk() judges %s", (_what, free, reserve, walFree, texts) => {
  const page = [
    `etcd_ts_disk_free_bytes ${free}`,
    `etcd_ts_disk_reserve_bytes ${reserve}`,
    `etcd_ts_wal_disk_free_bytes ${walFree}`,
    "etcd_ts_wal_disk_reserve_bytes 67e6",
    "etcd_ts_database_file_bytes 1e8",
    "etcd_server_quota_backend_bytes 2e9",
  ];
  const findings = checkDisk(examined({ b: { metrics: [page, page] } }));
  expect(findings.map(({ severity, text }) => `${severity}: ${text}`)).toEqual(
    texts.map((text) => expect.stringMatching(text)),
  );
});
