import { expect, test, vi } from "vitest";
import { Metrics } from "../../members/metrics.ts";
import { etcdctl } from "../../testing/harness.ts";

const FULL_WAL_DISK = [
  "etcd_ts_wal_disk_free_bytes 1",
  "etcd_ts_wal_disk_reserve_bytes 1000",
  "etcd_ts_disk_write_refused 1",
  "",
].join("\n");

vi.mock("../../members/metrics.ts", async (original) => ({
  ...(await original<object>()),
  readMetrics: async () => new Metrics(FULL_WAL_DISK),
}));

test.each([[[]], [["--dry-run"]]])(
  "space recover %j fails if a smaller database cannot help a full disk",
  async (flags) => {
    const { exit, err } = await etcdctl(["space", "recover", ...flags], { answers: { Alarm: () => ({}) } });
    expect([exit, err]).toEqual([1, expect.stringContaining("there is no NOSPACE alarm, but")]);
  },
);
