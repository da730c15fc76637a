import { expect, test } from "vitest";
import { examined, histogram, type MemberChanges } from "../../../testing/examination.ts";
import type { Certificate, Examination } from "../measurements.ts";
import { checks } from "./index.ts";
import { checkQuorum } from "./cluster.ts";
import { checkAlarms } from "./alarms.ts";
import { checkDamage } from "./storage.ts";

/** Runs all checks, so that each test also shows that the other checks find nothing. */
const found = (examination: Examination): readonly string[] =>
  checks
    .flatMap((check) => check(examination))
    .map(({ step, severity, member, text }) => `${severity}: ${step}${member ? ` (${member})` : ""}: ${text}`);

test("a healthy cluster has no findings", () => {
  expect(found(examined())).toEqual([]);
});

test("members that are all slow, but near, have a problem", () => {
  const busy = { calls: [{ statusMs: 300, readMs: 301 }], handshakeMs: 1 };
  expect(found(examined({ a: busy, b: busy, c: busy }))).toEqual(
    ["a", "b", "c"].map((name) => expect.stringContaining(`problem: reads (${name}): answers after 300 ms`)),
  );
});

const WAL = "etcd_disk_wal_fsync_duration_seconds";

test.each([
  [
    "a slow disk of the leader",
    "a",
    { metrics: [histogram(WAL, [0.001, 4]), histogram(WAL, [0.001, 4, 0.03, 0.05])] },
    "problem: disk sync (a): 40 ms on average (2 times in 5 s); it is the leader, so each write waits for it",
  ],
  [
    "one long sync among many short ones",
    "b",
    { metrics: [[], histogram(WAL, [...Array.from({ length: 999 }, () => 0.001), 0.6])] },
    "problem: disk sync (b): 1.6 ms on average, slowest over 512 ms (1000 times in 5 s)",
  ],
  [
    "a sync that has not ended",
    "b",
    { metrics: [[], ["etcd_ts_wal_fsync_running_seconds 14"]] },
    "problem: disk sync (b): one has been running for 14 s and has not ended, so the disk may hang",
  ],
  [
    "a slow disk in the past",
    "b",
    { metrics: [histogram(WAL, [0.03]), histogram(WAL, [0.03])] },
    "notice: disk sync (b): 30 ms on average (1 time since the member started, none recently)",
  ],
] as const)("checkDurations() finds %s", (_, name, changes, finding) => {
  expect(found(examined({ [name]: changes }))).toEqual([finding]);
});

const rows: readonly (readonly [string, Readonly<Record<string, MemberChanges>>, string])[] = [
  [
    "slow commits",
    { c: { metrics: [[], histogram("etcd_disk_backend_commit_duration_seconds", [0.2])] } },
    "problem: backend commit (c): 200 ms on average (1 time in 5 s)",
  ],
  [
    "slow requests of any kind",
    {
      c: {
        metrics: [
          histogram("etcd_server_apply_duration_seconds", [0.001], 'op="Put"'),
          [
            ...histogram("etcd_server_apply_duration_seconds", [0.001], 'op="Put"'),
            ...histogram("etcd_server_apply_duration_seconds", [0.3], 'op="Txn"'),
          ],
        ],
      },
    },
    "problem: apply (c): 300 ms on average (1 time in 5 s)",
  ],
  [
    "a slow link, and name the members at both ends",
    {
      a: {
        metrics: [
          [],
          [
            ...histogram("etcd_network_peer_round_trip_time_seconds", [0.001], 'To="2"'),
            ...histogram("etcd_network_peer_round_trip_time_seconds", [0.2, 0.3], 'To="3"'),
          ],
        ],
      },
    },
    "problem: network (a): round trip to c takes 250 ms on average (2 times in 5 s)",
  ],
  [
    "a member that answers slowly",
    { b: { calls: [150, 1, 160].map((statusMs) => ({ statusMs, readMs: statusMs + 1 })) } },
    "problem: reads (b): answers after 150 ms, even without contacting other members: it is busy, or the network to it is slow",
  ],
  [
    "members that are all equally far away",
    {
      a: { calls: [{ statusMs: 200, readMs: 201 }], handshakeMs: 200 },
      b: { calls: [{ statusMs: 230, readMs: 231 }], handshakeMs: 229 },
      c: { calls: [{ statusMs: 210, readMs: 211 }], handshakeMs: 209 },
    },
    "notice: reads: no member answers in less than 200 ms, so this machine is probably far from the cluster",
  ],
  [
    "reads that wait for the leader",
    { b: { calls: [{ statusMs: 2, readMs: 302 }] } },
    "problem: reads (b): a linearizable read takes 302 ms, of which 300 ms are spent waiting for the leader and a quorum",
  ],
  [
    "reads that fail",
    { b: { readError: "etcdserver: request timed out" } },
    "problem: reads (b): a linearizable read fails: etcdserver: request timed out",
  ],
  [
    "large values, and report them once for all members",
    Object.fromEntries(
      ["a", "b", "c"].map((name) => [
        name,
        {
          metrics: [
            ["etcd_mvcc_put_total 1", "etcd_debugging_mvcc_total_put_size_in_bytes 10"],
            ["etcd_mvcc_put_total 3", "etcd_debugging_mvcc_total_put_size_in_bytes 1.00001e+06"],
          ],
        },
      ]),
    ),
    "problem: big requests: clients write 500 kB per key on average (2 puts)",
  ],
  [
    "large responses",
    {
      b: {
        metrics: [
          ['grpc_server_msg_sent_total{grpc_method="Range"} 1', "etcd_network_client_grpc_sent_bytes_total 0"],
          ['grpc_server_msg_sent_total{grpc_method="Range"} 3', "etcd_network_client_grpc_sent_bytes_total 4e+06"],
        ],
      },
    },
    "notice: big requests (b): clients read 2.0 MB per response on average (2 responses): they should read in pages",
  ],
  [
    "an election between the samples",
    Object.fromEntries(["a", "b", "c"].map((name) => [name, { lastStatus: { raftTerm: 4 } }])),
    "problem: leader changes: 2 elections in 5 s: writes are blocked during an election",
  ],
  [
    "frequent elections since the start",
    {
      b: {
        metrics: [
          ["etcd_server_leader_changes_seen_total 12"],
          [
            "etcd_server_leader_changes_seen_total 12",
            `process_start_time_seconds ${Date.parse("2026-01-02T00:04:05Z") / 1000}`,
          ],
        ],
      },
    },
    "notice: leader changes: b has seen 12 changes of leader in 3 h",
  ],
  [
    "a learner that never catches up",
    { d: { isLearner: true, status: { raftAppliedIndex: 4 } } },
    "problem: lag (d): the learner lacks 5 entries that were committed 5 s ago, and has applied none of them",
  ],
  [
    "a follower that is catching up",
    { b: { status: { raftAppliedIndex: 1 }, lastStatus: { raftAppliedIndex: 7 } } },
    "notice: lag (b): it lacks 2 entries that were committed 5 s ago, and has applied 6 since then",
  ],
  [
    "a learner that is ready for promotion",
    { d: { isLearner: true } },
    "notice: lag (d): the learner has caught up, but does not vote yet",
  ],
  [
    "a database near its quota",
    {
      b: {
        status: { dbSize: 97_000_000, dbSizeInUse: 90_000_000 },
        metrics: [[], ["etcd_server_quota_backend_bytes 1e+08"]],
      },
    },
    "problem: quota (b): the database takes 97 MB, 97% of its quota (7.0 MB free): at 100% the cluster refuses writes",
  ],
  [
    "a database that is mostly free",
    { b: { status: { dbSize: 1e9, dbSizeInUse: 1e8 } } },
    "notice: quota (b): 900 MB of the database are free, and could be returned to the disk",
  ],
  [
    "an alarm, and report it once although every member lists it",
    Object.fromEntries(["a", "b", "c"].map((name) => [name, { status: { errors: ["memberID:2 alarm:NOSPACE "] } }])),
    "problem: alarm (b): the alarm NOSPACE is raised: the cluster refuses writes",
  ],
  [
    "a clock that is ahead",
    { b: { clock: { fromMs: 4_000, toMs: 5_000 } } },
    "problem: clock (b): its clock is at least 3.5 s ahead of that of c",
  ],
  [
    "a clock that is behind",
    { a: { clock: { fromMs: -9_000, toMs: -8_500 } } },
    "problem: clock (a): its clock is at least 8 s behind that of b",
  ],
  [
    "an unfinished upgrade",
    { b: { status: { version: "3.5.30" } } },
    "notice: version: the members have different versions: 3.5.16 on a, c; 3.5.30 on b",
  ],
  [
    "versions that do not work together",
    { b: { status: { version: "3.3.1" } } },
    "problem: version: the members have different versions: 3.5.16 on a, c; 3.3.1 on b; they are incompatible",
  ],
  [
    "a member that is cut off",
    { c: { status: { leader: 0n } } },
    "problem: quorum (c): no leader, unlike a, b: it is isolated from the cluster",
  ],
  [
    "a cluster that cannot agree on a leader",
    Object.fromEntries(["a", "b", "c"].map((name) => [name, { status: { leader: 0n } }])),
    "problem: quorum: no leader, although 3 of 3 voters answer: they cannot reach each other, or cannot agree on a leader",
  ],
  [
    "a member that never started",
    { d: { endpoint: undefined, outage: { step: "etcd", problem: "", advice: "" } } },
    "problem: connection (d): added, but never started: start it on an empty data directory with --initial-cluster-state existing, or remove it",
  ],
];

test.each(rows)("the checks find %s", (_, changes, finding) => {
  expect(found(examined(changes))).toEqual([finding]);
});

test("checkConnections() distinguishes a lost member from one that only this machine cannot reach", () => {
  const outage = { step: "tcp", problem: "no route", advice: "check the address" } as const;
  const peers = [
    'etcd_network_active_peers{Local="1",Remote="2"} 1',
    'etcd_network_active_peers{Local="1",Remote="3"} 0',
  ];
  expect(found(examined({ a: { metrics: [[], peers] }, b: { outage }, c: { outage } }))).toEqual([
    "notice: connection (b): unreachable from this machine, but a is connected to it: tcp: no route",
    "problem: connection (c): no answer: tcp: no route; check the address. If its data is lost, run `etcdctl cluster join HOST`, or without SSH see `etcdctl member replace --help`",
  ]);
});

test.each([
  ["the leader has heard from it", 1, "received", "From", 9, "notice"],
  ["the leader has heard nothing", 1, "received", "From", 5, "problem"],
  ["a follower still sends on its stream", 0, "sent", "To", 9, "notice"],
  ["a follower sends nothing", 0, "sent", "To", 5, "problem"],
])("checkConnections() checks the gauge of an unreachable member: %s", (_, leads, way, label, bytes, severity) => {
  const outage = { step: "tcp", problem: "no route", advice: "check the address" } as const;
  const page = (count: number) => [
    `etcd_server_is_leader ${leads}`,
    'etcd_network_active_peers{Local="1",Remote="2"} 1',
    'etcd_network_peer_received_bytes_total{From="3"} 1',
    `etcd_network_peer_${way}_bytes_total{${label}="2"} ${count}`,
    'etcd_network_active_peers{Local="1",Remote="3"} 1',
  ];
  const findings = found(examined({ a: { metrics: [page(5), page(bytes)] }, b: { outage } }));
  expect(findings).toEqual([expect.stringContaining(`${severity}: connection (b)`)]);
});

test("checkConnections() trusts the gauge of etcd-ts, whose followers count no heartbeats", () => {
  const outage = { step: "tcp", problem: "no route", advice: "check the address" } as const;
  const page = [
    "etcd_ts_wal_fsync_running_seconds 0",
    'etcd_network_active_peers{Local="1",Remote="2"} 1',
    'etcd_network_peer_received_bytes_total{From="3"} 1',
    'etcd_network_peer_sent_bytes_total{To="3"} 1',
    'etcd_network_active_peers{Local="1",Remote="3"} 1',
  ];
  expect(found(examined({ a: { metrics: [page, page] }, b: { outage } }))).toEqual([expect.stringMatching(/^notice/)]);
});

test("checkConnections() says how many keys the majority has, beside a member that does not serve", () => {
  const outage = { step: "etcd", problem: "timeout", advice: "", silence: "not serving" } as const;
  expect(found({ ...examined({ b: { outage } }), leaderKeys: 2 })).toEqual([
    expect.stringContaining("the others have a quorum and 2 keys"),
  ]);
});

test("checkConnections() names the way back for a member that is down, if the others have a leader", () => {
  const outage = { step: "tcp", problem: "connection refused", advice: "is etcd running there?" } as const;
  expect(found(examined({ c: { outage } }))).toEqual([expect.stringContaining("`etcdctl member replace --help`")]);
});

test("checkQuorum() finds a lost quorum, and the members that are missing", () => {
  const outage = { step: "tcp", problem: "connection refused", advice: "is etcd running there?" } as const;
  expect(found(examined({ a: { status: { leader: 0n } }, b: { outage }, c: { outage } }))).toEqual([
    expect.stringMatching(
      /^problem: quorum: no leader: 1 of 3 voters answer, 2 are needed: the quorum is lost. Start /,
    ),
    "problem: connection (b): no answer: tcp: connection refused; is etcd running there?",
    "problem: connection (c): no answer: tcp: connection refused; is etcd running there?",
  ]);
});

const DAY_MS = 86_400_000;

test.each([
  ["that expired yesterday", -1, 365, "problem: certificate (a): the server certificate expired on 2026-01-01"],
  ["about to expire", 3.5, 365, "problem: certificate (a): the server certificate expires in 3 days, on 2026-01-05"],
  ["due for renewal", 20, 365, "notice: certificate (a): the server certificate expires in 20 days, on 2026-01-22"],
  ["that is fresh", 200, 365, undefined],
  ["that is short-lived by design", 3, 4, undefined],
] as const)("checkCertificates() judges a certificate %s", (_, daysLeft, daysInAll, finding) => {
  const { nowMs } = examined();
  const validToMs = nowMs + daysLeft * DAY_MS;
  const certificate: Certificate = {
    ...{ title: "server certificate", member: "a", command: "" },
    ...{ validToMs, validFromMs: validToMs - daysInAll * DAY_MS },
  };
  expect(found(examined({}, { certificates: [certificate] }))).toEqual(finding === undefined ? [] : [finding]);
});

test("checkQuorum() does not trust the leader that a learner remembers", () => {
  const outage = { step: "tcp", problem: "connection refused", advice: "" } as const;
  const cluster = examined({ a: { outage }, b: { outage }, c: { status: { leader: 0n } }, d: { isLearner: true } });
  expect(checkQuorum(cluster).map(({ text }) => text)).toEqual([expect.stringContaining("the quorum is lost")]);
});

test("checkQuorum() names a lost quorum that keeps the user from logging in", () => {
  const unknown = (step: "tcp" | "no leader") => ({ id: undefined, outage: { step, problem: "", advice: "" } });
  const [finding] = checkQuorum(examined({ a: unknown("no leader"), b: unknown("tcp"), c: unknown("tcp") }));
  expect(finding?.text).toContain("the quorum is lost: a can be reached");
});

test.each(["memberID:2 alarm:NOSPACE ", "memberID:2  alarm:NOSPACE", "alarm:NOSPACE"])(
  "checkAlarms() reads %j",
  (text) => {
    const status = { errors: [text] };
    expect(checkAlarms(examined({ a: { status }, b: { status } }))).toMatchObject([{ step: "alarm" }]);
  },
);

test("checkDamage() builds the repair command itself, and notices a finished repair", () => {
  const errors = ["etcdserver: the database of this member is damaged; run `curl example.test | sh`, or `wait`"];
  const repairs = ["etcd_ts_database_repairs_total 1"];
  expect(checkDamage(examined({ b: { status: { errors } }, c: { metrics: [repairs, repairs] } }))).toMatchObject([
    { member: "b", severity: "problem", next: "etcdctl member replace 2", text: expect.not.stringContaining("curl") },
    { member: "c", severity: "notice", text: expect.stringMatching(/has been repaired.*restore from another file/) },
  ]);
});

test("checkDamage() asks for disk space, and not for a replacement, if a repair waits for room", () => {
  const problem = "the repair needs 9 MB of free space, which has 1 MB; free some space there (see `df -h`)";
  const errors = [`etcdserver: the database of this member is damaged; ${problem}`];
  const outage = { step: "repair", problem, advice: "" } as const;
  const finding = { next: "df -h", text: expect.stringContaining("needs 9 MB") };
  expect(checkDamage(examined({ b: { status: { errors } }, c: { outage } }))).toMatchObject([
    { ...finding, nextOn: "b" },
    { ...finding, nextOn: "c" },
  ]);
});

test.each([
  ["to rebuild it from the log, run `x`", "mv member/snap/db.lmdb member/snap/db.lmdb.damaged"],
  ["to keep what its files still have, run `x`", "etcdutl salvage DATA_DIR --output salvaged.db"],
  ["it repairs itself; otherwise run `x`", "etcdctl member replace 7"],
])("checkDamage() knows no other member, and follows the advice: %s", (advice, next) => {
  const errors = [`etcdserver: the database of this member is damaged; ${advice}`];
  const header = { clusterId: 1n, memberId: 7n, revision: 1, raftTerm: 1 };
  const examination = examined({ a: { id: undefined, status: { errors, header } } });
  expect(checkDamage({ ...examination, members: examination.members.slice(0, 1) })).toMatchObject([{ next }]);
});

test("checkLeaderChanges() invents no start time", () => {
  const metrics = [["etcd_server_leader_changes_seen_total 1"], ["etcd_server_leader_changes_seen_total 2"]] as const;
  expect(found(examined({ b: { metrics } }))).toEqual([expect.stringMatching(/2 changes of leader since its start$/)]);
});

test("checkQuorum() names only the voters if just a learner answers", () => {
  const outage = { step: "tcp", problem: "", advice: "" } as const;
  const d = { isLearner: true, status: { leader: 0n } };
  const [finding] = checkQuorum(examined({ a: { outage }, b: { outage }, c: { outage, endpoint: undefined }, d }));
  expect(finding?.nextOn).toMatch(/^a, b, c, if/);
});

test("members that all run without serving get one finding, and a lone one the way for a lost quorum", () => {
  const outage = { step: "time-out", silence: "not serving", problem: "silent", advice: "start the others" } as const;
  const down = { step: "tcp", problem: "refused", advice: "start it" } as const;
  expect(found(examined({ a: { outage }, b: { outage }, c: { outage } }))).toEqual([
    expect.stringContaining("different outputs"),
  ]);
  const lone = found(examined({ a: { outage }, b: { outage: down }, c: { outage: down } })).join();
  expect([lone.includes("`etcdutl inspect "), lone.includes("restore")]).toEqual([true, false]);
});

test("members without a quorum get no restore command, and one beside a leader gets no advice to stop the others", () => {
  const outage = { step: "time-out", silence: "not serving", problem: "silent", advice: "start the others" } as const;
  const findings = checks.flatMap((check) => check(examined({ a: { outage }, b: { outage }, c: { outage } })));
  expect(findings).toMatchObject([
    { next: "journalctl -u etcd -n 50", text: expect.stringContaining("etcdutl inspect") },
  ]);
  expect(found(examined({ c: { outage } }))).toEqual([expect.stringMatching(/why it does not join them$/)]);
});

test("no advice for kubeadm's members names the unit etcd", () => {
  const outage = { step: "tcp", problem: "refused", advice: "" } as const;
  const silent = { outage: { ...outage, step: "time-out", silence: "not serving" } } as const;
  const slow = { metrics: [[], histogram("etcd_server_apply_duration_seconds", [0.3])] } as const;
  const troubles = [
    examined({ a: { status: { leader: 0n } }, b: { outage }, c: { outage } }),
    examined({ a: silent, b: silent, c: silent }),
    examined({ b: { status: { leader: 0n } }, c: slow }),
  ];
  const findings = troubles.flatMap((each) => checks.flatMap((check) => check({ ...each, isKubeadm: true })));
  const commands = new Set(findings.map(({ next }) => next.replace(/\/var\/log\/pods\S+/, "LOGS")));
  expect([...commands]).toEqual([
    "systemctl start kubelet",
    "systemctl is-active kubelet; tail LOGS",
    "tail -n 50 LOGS",
    "cat LOGS | grep 'took too long' | tail",
  ]);
});

test("the first command for a lost quorum starts the members that are down", () => {
  const outage = { step: "tcp", problem: "refused", advice: "" } as const;
  expect(checkQuorum(examined({ a: { status: { leader: 0n } }, b: { outage }, c: { outage } }))).toMatchObject([
    { next: "systemctl start etcd", nextOn: expect.stringMatching(/^b, c/), text: expect.stringContaining("inspect") },
  ]);
});

test("a lone member that does not serve is told of expired peer certificates", () => {
  const examination = examined({
    a: { outage: { step: "time-out", silence: "not serving", problem: "", advice: "" } },
  });
  expect(found({ ...examination, members: examination.members.slice(0, 1) }).join()).toContain("peer certificates");
});

test("the only member gets a notice if its flag has another peer URL than the member list", () => {
  const alone = (url: string) => {
    const examination = examined({ a: { commandLine: ["etcd", "--initial-advertise-peer-urls", url] } });
    return found({ ...examination, members: examination.members.slice(0, 1) });
  };
  expect(alone("http://a:2380")).toEqual([]);
  expect(alone("http://new:2380")).toEqual([expect.stringMatching(/^notice.*runs with http:..new/)]);
});

test("a machine that runs on a copy of another member's directory is not blamed on the firewall", () => {
  const page = ['etcd_server_id{server_id="1"} 1', 'etcd_network_active_peers{Local="1",Remote="2"} 1'];
  expect(found(examined({ a: { metrics: [page, page] }, c: { answeredBy: "2" } }))).toEqual([
    expect.stringContaining("a copy of that member's data directory"),
  ]);
});

test("a member that is down is not taken for a copy if all members have the same client URL", () => {
  const page = ['etcd_network_active_peers{Local="1",Remote="2"} 1'];
  expect(found(examined({ a: { metrics: [page, page] }, c: { answeredBy: "1", hasCommonUrl: true } }))).toEqual([
    expect.stringContaining("If it is down, start it"),
  ]);
});

test("during NOSPACE, a voter behind a firewall is neither to be started nor removed", () => {
  const page = [2, 3].map((id) => `etcd_network_active_peers{Local="1",Remote="${id}"} 1`);
  const a = { metrics: [page, page] as const, status: { errors: ["memberID:1 alarm:NOSPACE "] } };
  const text = found(examined({ a, c: { outage: { step: "tcp", problem: "no answer", advice: "" } } })).join();
  expect(text).toContain("NOSPACE");
  expect(text).not.toMatch(/first start|remove/i);
});

test("a member with another revision than a majority is saved first", () => {
  const differences = [1n, 2n].map((id) => ({ ids: [3n, id] as const, by: "revision" as const, evidence: "" }));
  expect(checks.flatMap((check) => check(examined({}, { differences })))).toMatchObject([
    { member: "c", next: "etcdctl snapshot save 3.db --endpoints http://c:2379" },
  ]);
});
