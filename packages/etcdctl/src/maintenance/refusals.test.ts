// The states of a cluster in which a planned defragmentation must block no member.
import { afterEach, expect, test, vi } from "vitest";
import { FILE_METRIC } from "../members/disk.ts";
import { MemberMetrics } from "../members/member-metrics.ts";
import { Metrics } from "../members/metrics.ts";
import { changes, fakeCluster, urls } from "../testing/cluster.ts";
import { type Answers, etcdctl } from "../testing/harness.ts";

afterEach(() => void vi.restoreAllMocks());

async function expectRefusal(answers: Answers, reason: string): Promise<void> {
  // Each look at the clock takes an hour, so that every wait reaches its limit.
  let nowMs = 0;
  vi.spyOn(performance, "now").mockImplementation(() => (nowMs += 3_600_000));
  const { exit, err, calls } = await etcdctl(["defrag", "--cluster", "--when=size > 0"], { answers });
  expect([exit, err, changes(calls)]).toEqual([1, expect.stringContaining(reason), []]);
}

test.each([
  ["has no leader", { leader: 0n }],
  ["has not caught up", { raftAppliedIndex: 1 }],
])("defrag --when refuses a cluster with a voter that %s", async (reason, fields) => {
  const healthy = fakeCluster();
  const answers = fakeCluster({
    Status: (request, options) => ({
      ...(healthy["Status"]?.(request, options) as object),
      ...(options.endpoint === urls[2] && fields),
    }),
  });
  await expectRefusal(answers, reason);
});

test.each(['grpc_server_started_total{grpc_method="Snapshot"} 1', "etcd_network_snapshot_send_inflights_total 1"])(
  "defrag --when leaves a member alone while it reports %s",
  async (line) => {
    vi.spyOn(MemberMetrics.prototype, "read").mockResolvedValue(new Metrics(`${line}\n`));
    await expectRefusal(fakeCluster(), "is still sending a snapshot");
  },
);

const DISK_FULL = "no space left on device";

test.each([
  ["defrag --cluster --when=size>0", "etcd-ts", DISK_FULL, [1]],
  ["space recover", "etcd", DISK_FULL, [1]],
  ["space recover", "etcd-ts", "input/output error", [1]],
  ["space recover", "etcd-ts", DISK_FULL, [1, 2, 0]],
])("if %s fails on a member of %s with '%s', it tries only the members %j", async (line, server, reason, tried) => {
  const page = server === "etcd-ts" ? `${FILE_METRIC} 1000000\n` : "";
  vi.spyOn(MemberMetrics.prototype, "read").mockResolvedValue(new Metrics(page));
  const healthy = fakeCluster();
  const Defragment: Answers[string] = (request, options) => {
    if (options.endpoint === urls[1]) throw new Error(reason);
    return healthy["Defragment"]?.(request, options);
  };

  const { exit, out, err, calls } = await etcdctl(line.split(" "), { answers: { ...healthy, Defragment } });
  expect(changes(calls).filter((call) => call !== "Compact")).toEqual(tried.map((i) => `Defragment ${i}`));
  expect([exit, err]).toEqual([1, expect.stringContaining(tried.length > 1 ? "free space on its disk" : reason)]);
  expect(out + err).not.toContain(`${urls[1]}: defragmented`);
});

test("defrag --when notices a voter that has failed while the next one was compacting", async () => {
  let nowMs = 0;
  let isFirstDone = false;
  let hasFailed = false;
  vi.spyOn(performance, "now").mockImplementation(() => nowMs);
  const healthy = fakeCluster();
  const answers = fakeCluster({
    Defragment: () => {
      isFirstDone = true;
      return {};
    },
    Compact: () => {
      nowMs += 60_000;
      hasFailed = isFirstDone;
      return {};
    },
    Status: (request, options) => {
      const status = healthy["Status"]?.(request, options) as object;
      if (!hasFailed || options.endpoint !== urls[1]) return status;
      // Ends the wait for its return.
      nowMs += 3_600_000;
      return { ...status, leader: 0n };
    },
  });

  const { exit, err, calls } = await etcdctl(["defrag", "--cluster", "--when=size > 0"], { answers });
  expect([exit, err, changes(calls)]).toEqual([1, expect.stringContaining("has no leader"), ["Defragment 1"]]);
});
