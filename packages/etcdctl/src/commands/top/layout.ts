// Lays out a report for a terminal of a given size.
import {
  alignColumns,
  formatDuration,
  humanBytes,
  type PrefixSum,
  percent,
  prefixCell,
  terminalText,
} from "@etcd-ts/cli";
import { refusalAdvice } from "../../members/observer.ts";
import type { Latency, MemberReport, Report } from "./report.ts";

export interface View {
  readonly report: Report;
  /** Undefined if it is not known. */
  readonly leases: number | undefined;
  /** Writes and bytes per second by prefix; undefined before the second sample, and without a watch. */
  readonly prefixes: readonly PrefixSum[] | undefined;
  /** Why writes are not known. */
  readonly problem: string | undefined;
}

export interface Size {
  readonly columns: number;
  readonly rows: number;
}

export interface Line {
  readonly text: string;
  readonly tone: "plain" | "heading" | "bad";
}

const NONE = "-";
const KEYS_HELP = "q quit   sort: w writes  b bytes  n name";
/** Blanks between the tables of methods and of prefixes. */
const GAP = "    ";

/** Returns all lines of a report, regardless of the terminal's size. */
export const reportLines = (view: View): readonly Line[] => [
  ...clusterLines(view, Number.POSITIVE_INFINITY),
  ...rateLines(view),
];

/** Returns lines for a whole screen: the tables of methods and prefixes fill the space below the members. */
export function screenLines(view: View, { columns, rows }: Size): readonly Line[] {
  const { ratesProblem } = view.report;
  const top = [...clusterLines(view, columns), ...(ratesProblem === undefined ? [] : [plain(ratesProblem)])];
  const rates = rateLines(view).slice(0, Math.max(0, rows - top.length - 2));
  const lines = [...top, ...rates].slice(0, Math.max(0, rows - 1));
  const blanks = Array.from({ length: Math.max(0, rows - 1 - lines.length) }, () => plain(""));
  return [...lines, ...blanks, heading(KEYS_HELP)].map(({ text, tone }) => ({ text: cut(text, columns), tone }));
}

const plain = (text: string): Line => ({ text: terminalText(text), tone: "plain" });
const heading = (text: string): Line => ({ text: terminalText(text), tone: "heading" });
const bad = (text: string): Line => ({ text: terminalText(text), tone: "bad" });

/** Cuts between characters, not within one. */
const cut = (text: string, columns: number): string =>
  text.length <= columns ? text : [...text.slice(0, 2 * columns)].slice(0, columns).join("");

function clusterLines(view: View, columns: number): readonly Line[] {
  const { members, leader, quorumProblem, revision, alarms } = view.report;
  const present = members.filter(({ outage }) => !outage);
  const refusing = members.filter(({ outage }) => outage?.isRefused);
  const refusal = refusing[0]?.outage?.problem;
  const isKnown = present.length > 0 || refusal === undefined;
  const unchecked = members.filter(({ outage }) => outage?.isUnchecked).length;
  const summary = [
    `${present.length + refusing.length} of ${members.length} members answer`,
    ...(unchecked > 0 ? [`${unchecked} not checked`] : []),
    ...(isKnown ? [leader === undefined ? "no leader" : `leader ${leader}`, `revision ${revision}`] : []),
    ...(view.leases === undefined ? [] : [`${view.leases} ${view.leases === 1 ? "lease" : "leases"}`]),
  ].join(", ");
  const isHealthy = present.length + unchecked === members.length && leader !== undefined;
  const [first = "", ...rest] = fitColumns([memberTitles, ...present.map(memberCells)], columns);
  return [
    isHealthy ? plain(summary) : bad(summary),
    ...(quorumProblem === undefined ? [] : [bad(quorumProblem)]),
    ...(alarms.length === 0 ? [] : [bad(`alarm: ${alarms.join(", ")}`)]),
    plain(""),
    heading(first),
    ...rest.map(plain),
    ...members.flatMap(({ name, outage }) => {
      if (!outage || outage.isRefused) return [];
      if (outage.isUnchecked) return plain(`${name} is not checked: ${outage.problem}`);
      return bad(`${name} does not answer (for ${wholeSeconds(outage.forMs)}): ${outage.problem}`);
    }),
    ...(refusal === undefined
      ? []
      : [
          bad(`no status of ${refusing.map(({ name }) => name).join(", ")}: ${refusal}`),
          plain(refusalAdvice(refusal)),
        ]),
    plain(""),
  ];
}

const tableLines = (rows: readonly (readonly string[])[]): readonly string[] =>
  alignColumns(rows).trimEnd().split("\n");

/** Columns that are omitted, in this order, until the table fits the terminal. */
const OPTIONAL_COLUMNS = ["WATCH", "RTT", "USED", "COMMIT", "QUOTA", "READ", "FSYNC", "SIZE"];

function fitColumns(rows: readonly (readonly string[])[], columns: number): readonly string[] {
  let left = rows;
  for (const title of OPTIONAL_COLUMNS) {
    const lines = tableLines(left);
    if (lines.every(({ length }) => length <= columns)) return lines;
    const at = left[0]?.indexOf(title) ?? 0;
    left = left.map((row) => row.toSpliced(at, 1));
  }
  return tableLines(left);
}

const memberTitles = ["REQ/S", "LAG", "FSYNC", "COMMIT", "RTT", "READ", "SIZE", "USED", "QUOTA", "WATCH", "MEMBER"];

const memberCells = (member: MemberReport): readonly string[] => {
  const { dbSize, dbSizeInUse = 0, quotaBytes } = member;
  return [
    known(member.requestsPerSecond, rate),
    known(member.lag, String),
    known(member.fsync, latencyText),
    known(member.commit, latencyText),
    known(member.roundTrip, latencyText),
    known(member.readSeconds, duration),
    known(dbSize, humanBytes),
    known(dbSize, (size) => percent(dbSizeInUse, size)),
    known(quotaBytes, (quota) => percent(dbSize ?? 0, quota)),
    known(member.watchers, String),
    `${member.name}${member.isLearner ? " (learner)" : ""}`,
  ];
};

const known = <T>(value: T | undefined, text: (value: T) => string): string =>
  value === undefined ? NONE : text(value);

/** For example `0.5` and `1234`. */
const rate = (perSecond: number): string =>
  String(perSecond < 10 ? Number(perSecond.toPrecision(2)) : Math.round(perSecond));

/** For example `1.2ms` and `35s`: two significant digits, since further digits would only flicker. */
const duration = (seconds: number): string =>
  formatDuration(BigInt(Math.round(Number(Math.max(seconds, 1e-6).toPrecision(2)) * 1e9)));

const wholeSeconds = (ms: number): string => formatDuration(BigInt(Math.floor(ms / 1000)) * 1_000_000_000n);

const latencyText = ({ seconds, isRecent }: Latency): string => `${isRecent ? "" : "~"}${duration(seconds)}`;

/** Returns the tables of methods and of prefixes, side by side. */
function rateLines({ report, prefixes, problem }: View): readonly Line[] {
  const methods = (report.methods ?? []).map((each) => [rate(each.perSecond), rate(each.errorsPerSecond), each.method]);
  const left = tableLines([["REQ/S", "ERR/S", "METHOD"], ...methods]);
  const right =
    problem !== undefined
      ? [`cannot watch writes: ${problem}`]
      : prefixes
        ? tableLines([["WRITES/S", "BYTES/S", "PREFIX"], ...prefixes.map(prefixCells)])
        : [];
  const width = Math.max(...left.map(({ length }) => length));
  return Array.from({ length: Math.max(left.length, right.length) }, (_, i) => {
    const text = `${(left[i] ?? "").padEnd(width)}${GAP}${right[i] ?? ""}`.trimEnd();
    return i === 0 ? heading(text) : plain(text);
  });
}

const prefixCells = (prefix: PrefixSum): readonly string[] => {
  const [writes = 0, bytes = 0] = prefix.sums;
  return [rate(writes), humanBytes(Math.round(bytes)), prefixCell(prefix)];
};
