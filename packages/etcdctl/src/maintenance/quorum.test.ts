// A defragmentation blocks its member, so none may begin once another voter has failed, whenever that happens.
import { afterEach, expect, test, vi } from "vitest";
import { MemberMetrics } from "../members/member-metrics.ts";
import { Metrics } from "../members/metrics.ts";
import { changes, fakeCluster, urls } from "../testing/cluster.ts";
import { etcdctl } from "../testing/harness.ts";

afterEach(() => void vi.restoreAllMocks());

test.each([
  ["Compact", 0, []],
  ["Defragment", 0, ["Defragment 1"]],
  ["LeaseLeases", 60_000, ["Defragment 1", "Defragment 2"]],
  ["MoveLeader", 0, ["Defragment 1", "Defragment 2", "MoveLeader 0"]],
])("defrag --when stops if a voter fails during its first call of %s", async (method, takesMs, expected) => {
  let nowMs = 0;
  let hasFailed = false;
  vi.spyOn(performance, "now").mockImplementation(() => nowMs);
  vi.spyOn(MemberMetrics.prototype, "read").mockResolvedValue(undefined);
  const healthy = fakeCluster({ LeaseLeases: () => ({ leases: [] }), MoveLeader: () => ({}) });
  const answers = fakeCluster({
    ...healthy,
    [method]: () => {
      hasFailed = true;
      nowMs += takesMs;
      return { leases: [] };
    },
    Status: (request, options) => {
      if (hasFailed && options.endpoint === urls[1]) throw new Error("connection refused");
      // A leader of this size hands over before its turn.
      return { ...(healthy["Status"]?.(request, options) as object), dbSize: 1e9, dbSizeInUse: 2e8, dbSizeQuota: 2e9 };
    },
  });

  const { exit, calls } = await etcdctl(["defrag", "--cluster", "--when=size > 0"], { answers });
  expect([exit, changes(calls)]).toEqual([1, expected]);
});

test("defrag --when waits for a voter that has applied its whole log, but has not received all of the leader's", async () => {
  let nowMs = 0;
  vi.spyOn(performance, "now").mockImplementation(() => (nowMs += 3_600_000));
  const healthy = fakeCluster();
  const answers = fakeCluster({
    Status: (request, options) => ({
      ...(healthy["Status"]?.(request, options) as object),
      ...(options.endpoint === urls[2] && { raftIndex: 8, raftAppliedIndex: 8 }),
    }),
  });
  const { exit, calls } = await etcdctl(["defrag", "--cluster", "--when=size > 0"], { answers });
  expect([exit, changes(calls)]).toEqual([1, []]);
});

test.each([
  ["goes on answering", false, ["Defragment 1"]],
  ["stops answering", true, []],
])("peer links vouch only for a voter that was never in reach, while another one %s", async (_, stops, expected) => {
  let bytes = 0;
  const linkTo = (id: number): string =>
    `etcd_network_active_peers{Remote="${id}"} 1\netcd_network_peer_received_bytes_total{From="${id}"} ${++bytes}\n`;
  vi.spyOn(MemberMetrics.prototype, "read").mockImplementation(async () => new Metrics(linkTo(1) + linkTo(3)));
  const outOfReach = new Set([urls[2]]);
  const healthy = fakeCluster();
  const answers = fakeCluster({
    Compact: () => {
      if (stops) outOfReach.add(urls[0]);
      return {};
    },
    Status: (request, { endpoint }) =>
      healthy["Status"]?.(request, { endpoint: outOfReach.has(endpoint) ? urls[1] : endpoint }),
  });
  const { calls } = await etcdctl(["defrag", `--endpoints=${urls[1]}`, "--when=size > 0"], { answers });
  expect(changes(calls)).toEqual(expected);
});
