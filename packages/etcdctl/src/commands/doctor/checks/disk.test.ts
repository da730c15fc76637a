import { expect, test } from "vitest";
import { examined } from "../../../testing/examination.ts";
import { checkDisk } from "./disk.ts";

test.each([
  [5.9e9, 1e9, []],
  [3e9, 1e9, [/^notice: its disk has 3.1 GB for the database, which needs up to 6.0 GB/]],
  [3e9, -1, []],
  [4e7, 1e9, [/^problem: its disk has 40 MB free beside a database file of 100 MB/]],
])("checkDisk() judges %d free bytes at a quota of %d", (free, quota, texts) => {
  const page = [
    `etcd_ts_disk_free_bytes ${free}`,
    "etcd_ts_database_file_bytes 1e8",
    `etcd_server_quota_backend_bytes ${quota}`,
  ];
  const findings = checkDisk(examined({ b: { metrics: [page, page] } }));
  expect(findings.map(({ severity, text }) => `${severity}: ${text}`)).toEqual(
    texts.map((text) => expect.stringMatching(text)),
  );
});
