// Maintenance from the machine of the second member, whose peers advertise the same loopback URL.
import { afterEach, expect, test, vi } from "vitest";
import { MemberMetrics } from "../members/member-metrics.ts";
import { Metrics } from "../members/metrics.ts";
import { changes, fakeCluster, urls } from "../testing/cluster.ts";
import { type Answers, etcdctl } from "../testing/harness.ts";

afterEach(() => void vi.restoreAllMocks());

interface Link {
  readonly gauge: number;
  readonly hasTraffic: boolean;
}
const UP: Link = { gauge: 1, hasTraffic: true };
const DOWN: Link = { gauge: 0, hasTraffic: false };

/** @param linkAt the link to the third member at each reading; undefined if there are no metrics */
async function run(line: string, linkAt: (readings: number) => Link | undefined, status: object = {}) {
  let readings = 0;
  vi.spyOn(MemberMetrics.prototype, "read").mockImplementation(async () => {
    const link = linkAt(++readings);
    const lines = [
      'etcd_network_active_peers{Remote="1"} 1',
      `etcd_network_peer_received_bytes_total{From="1"} ${readings}`,
      `etcd_network_active_peers{Remote="3"} ${link?.gauge}`,
      `etcd_network_peer_sent_bytes_total{To="3"} ${link?.hasTraffic ? readings : 0}`,
    ];
    return link && new Metrics(lines.join("\n"));
  });
  const members = [1, 2, 3].map((n) => ({
    id: BigInt(n),
    name: `m${n}`,
    clientUrls: [urls[1]],
    peerUrls: [`http://127.0.0.1:1${n}`],
  }));
  const cluster = fakeCluster({ MemberList: () => ({ members }) });
  const answers: Answers = {
    ...cluster,
    Status: (...given) => ({ ...(cluster["Status"]?.(...given) as object), ...status }),
  };
  const { exit, err, calls } = await etcdctl([`--endpoints=${urls[1]}`, ...line.split(" ")], { answers });
  return { exit, err, changed: changes(calls) };
}

const refusal = (text: RegExp) => ({ exit: 1, changed: [], err: expect.stringMatching(text) });

test("defrag --when accepts the peer links of voters that are out of reach, and says so", async () => {
  expect(await run("defrag --when=size>0", () => UP)).toEqual({
    exit: 0,
    changed: ["Defragment 1"],
    err: expect.stringContaining("only the peer connection was checked for member 1 (m1) and member 3 (m3)"),
  });
});

test("defrag --when refuses if a voter that is out of reach goes down after the first check", async () => {
  expect(await run("defrag --when=size>0", (readings) => (readings > 2 ? DOWN : UP))).toEqual(refusal(/m3\) is down/));
});

test("defrag --when does not trust a gauge without traffic", { tags: ["slow"] }, async () => {
  expect(await run("defrag --when=size>0", () => ({ gauge: 1, hasTraffic: false }))).toEqual(refusal(/m3\) is down/));
});

test("defrag --when refuses if no metrics tell whether the other voters run", async () => {
  expect(await run("defrag --when=size>0", () => undefined)).toEqual(refusal(/--metrics-urls/));
});

test.each([
  ["defrag --cluster --when=size>0", /runs, but.*--endpoints.*without --cluster/],
  ["space recover", /runs, but.*--endpoints.*compaction 7.*if each has reported room.*alarm disarm/],
  ["member replace m3", /can be checked: member 1 \(m1\) runs, but.*--endpoints.*member add/],
])("%s needs an answer of every voter, and names another way", async (line, advice) => {
  expect(await run(line, () => UP)).toEqual(refusal(advice));
});

test("defrag --when does not only lead back to `space recover` if the member stays full", async () => {
  const full = { dbSize: 900_000, dbSizeInUse: 900_000, dbSizeQuota: 1_000_000, errors: ["memberID:2 alarm:NOSPACE "] };
  const { err } = await run("defrag --when=size>0", () => UP, full);
  expect(err).toMatch(/NOSPACE alarm is raised.*delete keys/);
});
