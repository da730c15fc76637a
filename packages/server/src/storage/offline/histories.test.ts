// The comparison of directories and the choice of the newest, on plain records that go through the traces' JSON.
import { expect, test } from "vitest";
import { compareTraces, traceText } from "./traces.ts";
import type { Verified } from "./verify/index.ts";

interface Directory {
  /** Entries from `first` on, each as its term and its content, such as `2x`. */
  readonly log: string;
  readonly first?: number;
  /** The stored commit index; by default the last entry. */
  readonly commit?: number;
  readonly applied?: number;
  /** One letter for each revision from 2 on. A dot is a row that was compacted. */
  readonly rows?: string;
  readonly state?: "damaged" | "learner";
  readonly hasUnappliedWrites?: boolean;
  /** Set for a member that takes writes. */
  readonly earlierCommit?: number;
}

/** The directories are those of the first members of five. */
function compare(directories: readonly Directory[]) {
  const traces = directories.map(({ first = 10, rows = "a", state, hasUnappliedWrites = false, ...directory }, at) => {
    const entries = directory.log.split(" ");
    const lastIndex = first + entries.length - 1;
    const { commit = lastIndex, applied = commit } = directory;
    const termOf = (index: number) =>
      entries[index - first] ? Number.parseInt(entries[index - first]!, 10) : undefined;
    const members = [0, 1, 2, 3, 4].map((i) => {
      return { id: BigInt(i), name: "", isLearner: directories[i]?.state === "learner", peerUrls: [], clientUrls: [] };
    });
    const position = { consistentIndex: applied, lastIndex, lastTerm: termOf(lastIndex), commit };
    return traceText({
      dataDir: "",
      walDir: "",
      verified: { ...position, memberId: BigInt(at), clusterId: 1n, judgement: { state } } as Verified,
      members,
      removed: new Set(),
      log: {
        firstIndex: first,
        commit,
        lastIndex,
        isFromEmpty: first === 1 && termOf(lastIndex) !== 1,
        termOf,
        signatureOf: (index) => (entries[index - first] ? Number.parseInt(entries[index - first]!, 36) : undefined),
        [Symbol.dispose]() {},
      },
      logAfter: undefined,
      revision: state === "damaged" ? undefined : rows.length + 1,
      provenIndex: Math.max(commit, applied),
      isKeyless: false,
      hasUnappliedWrites,
      rows: new Map([...rows].flatMap((row, i) => (row === "." ? [] : [[i + 2, row.charCodeAt(0)] as const]))),
      alarms: [],
      isAuthEnabled: false,
    });
  });
  return compareTraces(
    traces,
    directories.map(({ earlierCommit = Number.POSITIVE_INFINITY }) => earlierCommit),
  );
}

const LATER = { log: "3p 3q", first: 100 };

test.each<[string, Directory, Directory, string]>([
  ["a log that continues the other", { log: "2a 2b" }, { log: "2a 2b 3c" }, "one"],
  ["an uncommitted entry that a later leader has overwritten", { log: "2a 2b", commit: 10 }, { log: "2a 3c" }, "one"],
  [
    "the same log and a row that differs, which is corruption",
    { log: "2a", rows: "a" },
    { log: "2a", rows: "b" },
    "one",
  ],
  ["different committed entries", { log: "2a 2b" }, { log: "2a 3c" }, "two"],
  [
    "an entry that only the database shows to be committed",
    { log: "2a 2b", commit: 10, applied: 11 },
    { log: "2a 3c" },
    "two",
  ],
  ["two entries of one term, as after --force-new-cluster", { log: "2a 2b", commit: 10 }, { log: "2a 2c" }, "two"],
  ["a later term in the place of a committed entry", { log: "2a 3c", commit: 10 }, { log: "2a 2b" }, "two"],
  ["an earlier entry with a later term", { log: "9a" }, LATER, "two"],
  ["an earlier entry with a higher revision", { log: "2a", rows: "ab" }, LATER, "two"],
  ["a restore beside a log that began without keys", { log: "1a", first: 1 }, { log: "1a 2b", first: 1 }, "two"],
  ["no common entry, and the newest row of the lower", { log: "2a", rows: "ab" }, { ...LATER, rows: ".bc" }, "one"],
  ["no common entry, and a row that differs", { log: "2a", rows: "axy" }, { ...LATER, rows: "ab.d" }, "two"],
  ["no common entry, and only older rows", { log: "2a", rows: "ax" }, { ...LATER, rows: "a.c" }, "unproven"],
  [
    "no common entry, and writes after the newest row",
    { log: "2a", hasUnappliedWrites: true },
    { ...LATER, rows: "ab" },
    "unproven",
  ],
])("compareTraces() counts the histories of two directories with %s", (_, a, b, expected) => {
  for (const clusters of [compare([a, b]), compare([b, a])]) {
    const isUnproven = clusters[0]?.copies.some((copy) => copy.isUnproven);
    expect(clusters.length > 1 ? "two" : isUnproven ? "unproven" : "one").toBe(expected);
  }
});

test("compareTraces() links an old directory to the newest through a third, but not two newer ones through an old one", () => {
  const unproven = (...all: Directory[]) =>
    compare(all)[0]?.copies.flatMap(({ at, isUnproven }) => (isUnproven ? at : []));
  const old = { log: "2a", rows: "a" };
  expect(unproven(old, { log: "2a 2b", rows: ".b" }, { log: "2b 2c", first: 11, rows: "..c" })).toEqual([]);
  expect(unproven(old, { log: "2a 2b", rows: "ab" }, { ...LATER, rows: "a.c" })).toEqual([1]);
});

test.each<[string, Directory, Directory]>([
  ["more committed entries", { log: "2a 2b" }, { log: "2a" }],
  ["a longer end that may have been acknowledged", { log: "2a 2b", commit: 10 }, { log: "2a" }],
  ["a later term, although its log is shorter", { log: "2a 3c", commit: 10 }, { log: "2a 2b 2d", commit: 10 }],
  ["committed entries beyond the end of a log with a later term", LATER, { log: "2a 9b", commit: 10 }],
  ["more entries, although it is a learner", { log: "2a 2b", state: "learner" }, { log: "2a" }],
  ["more entries, although it is damaged", { log: "2a 2b", state: "damaged" }, { log: "2a" }],
  ["the same entries as a damaged one", { log: "2a" }, { log: "2a", state: "damaged" }],
  [
    "a later term than the end of a learner's log",
    { log: "2a 3c", commit: 10 },
    { log: "2a 2b 2d", commit: 10, state: "learner" },
  ],
  [
    "a later term at its end, although it is a learner",
    { log: "2a 3c", commit: 10, state: "learner" },
    { log: "2a 2b", commit: 10 },
  ],
])("compareTraces() takes the directory with %s for the newest", (_, newer, older) => {
  expect([compare([newer, older]), compare([older, newer])].map(([cluster]) => cluster?.source.at)).toEqual([0, 1]);
});

test.each<[string, Directory]>([
  ["has stopped cleanly", { log: "2a" }],
  ["was the leader, and has an uncommitted entry", { log: "2a 2x", commit: 10 }],
  ["has no entry or row in common with the others", { log: "2z", first: 5, rows: "." }],
])("compareTraces() allows for the time between the traces of running members, beside one that %s", (_, stopped) => {
  const outcomeWith = (earlierCommit: number) => {
    const [early, late] = ["2a 3b", "2a 3b 3c"].map((log) => ({ log, earlierCommit }));
    const clusters = compare([stopped, early!, early!, late!]);
    return { count: clusters.length, hasOutdated: clusters[0]?.copies.some(({ problem }) => problem === "outdated") };
  };
  const healthy = { count: 1, hasOutdated: false };
  expect(outcomeWith(11)).toEqual(healthy);
  expect(outcomeWith(12)).not.toEqual(healthy);
});
