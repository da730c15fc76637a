import { expect, test } from "vitest";
import { reportLines, type Size, screenLines, type View } from "./layout.ts";

const bytes = (text: string) => Buffer.from(text);
const latency = (seconds: number, isRecent = true) => ({ seconds, isRecent });

const view: View = {
  report: {
    leader: "b",
    revision: 123456,
    alarms: ["NOSPACE of a"],
    members: [
      {
        ...{ id: "1", name: "a", isLeader: false, isLearner: false, outage: undefined },
        ...{ requestsPerSecond: 1234.5, lag: 12, fsync: latency(0.0012), commit: latency(0.0251) },
        ...{ roundTrip: latency(0.000123, false), readSeconds: 0.00156, watchers: 17 },
        ...{ dbSize: 1_200_000_000, dbSizeInUse: 300_000_000, quotaBytes: 2_000_000_000 },
      },
      { id: "2", name: "b", isLeader: true, isLearner: true, outage: undefined, dbSize: 20_000, dbSizeInUse: 20_000 },
      {
        ...{ id: "3", name: "c", isLeader: false, isLearner: false },
        outage: { problem: "connection refused", forMs: 65_400 },
      },
    ],
    methods: [
      { method: "Put", perSecond: 1200, errorsPerSecond: 0 },
      { method: "LeaseKeepAlive", perSecond: 34.5, errorsPerSecond: 0.5 },
    ],
  },
  leases: 1,
  prefixes: [
    { prefix: bytes(""), level: 0, sums: [1200, 250_000] },
    { prefix: bytes("/registry/"), level: 1, sums: [1000, 240_000] },
    { prefix: bytes("/registry/a/quite/long/prefix/"), level: 2, sums: [1000, 240_000] },
  ],
  problem: undefined,
};

const shown = (given: View, size: Size): string =>
  screenLines(given, size)
    .map(({ text }) => `${text}\n`)
    .join("");

test("screenLines() fills a screen of 80 by 24", () => {
  expect(shown(view, { columns: 80, rows: 24 })).toMatchInlineSnapshot(`
    "2 of 3 members answer, leader b, revision 123456, 1 lease
    alarm: NOSPACE of a

    REQ/S  LAG  FSYNC  COMMIT     RTT   READ    SIZE  USED  QUOTA  MEMBER
     1235   12  1.2ms    25ms  ~120µs  1.6ms  1.2 GB   25%    60%  a
        -    -      -       -       -      -   20 kB  100%      -  b (learner)
    c does not answer (for 1m5s): connection refused

    REQ/S  ERR/S  METHOD            WRITES/S  BYTES/S  PREFIX
     1200      0  Put                   1200   250 kB  (all keys)
       35    0.5  LeaseKeepAlive        1000   240 kB    /registry/
                                        1000   240 kB      /registry/a/quite/long/pr











    q quit   sort: w writes  b bytes  n name
    "
  `);
});

test("screenLines() cuts lines and tables for a smaller screen", () => {
  expect(shown(view, { columns: 40, rows: 12 })).toMatchInlineSnapshot(`
    "2 of 3 members answer, leader b, revisio
    alarm: NOSPACE of a

    REQ/S  LAG  FSYNC    SIZE  MEMBER
     1235   12  1.2ms  1.2 GB  a
        -    -      -   20 kB  b (learner)
    c does not answer (for 1m5s): connection

    REQ/S  ERR/S  METHOD            WRITES/S
     1200      0  Put                   1200

    q quit   sort: w writes  b bytes  n name
    "
  `);
  expect(screenLines(view, { columns: 40, rows: 3 })).toHaveLength(3);
});

test("screenLines() highlights the lines that report a problem", () => {
  const bad = screenLines(view, { columns: 80, rows: 24 }).filter(({ tone }) => tone === "bad");
  expect(bad.map(({ text }) => text)).toEqual([
    "2 of 3 members answer, leader b, revision 123456, 1 lease",
    "alarm: NOSPACE of a",
    "c does not answer (for 1m5s): connection refused",
  ]);
});

test("reportLines() shows why writes cannot be watched", () => {
  const lines = reportLines({ ...view, prefixes: [], problem: "etcdserver: permission denied" });
  expect(lines.map(({ text }) => text)).toContain(
    "REQ/S  ERR/S  METHOD            cannot watch writes: etcdserver: permission denied",
  );
});
