// Prints the result on one page of 80 columns, or as JSON for a ticket.
import { alignColumns, type Colors, hexId, percent, renderReport, sentence, terminalText } from "@etcd-ts/cli";
import { type Json, mapLeaves } from "../../go/json.ts";
import { groupConsecutive } from "../../bulk/group.ts";
import { measuredSteps, medianReadMs } from "./checks/latency.ts";
import { ROUND_TRIP } from "./checks/network.ts";
import { restoreVerdict } from "./checks/restored-data.ts";
import {
  answers,
  type Examination,
  isComplete,
  isLeader,
  isUnlisted,
  type MemberMeasurements,
  quotaOf,
  type Timing,
  timing,
} from "./measurements.ts";
import { byCause, type Finding, formatMs } from "./finding.ts";

const COLUMNS = 80;

export function pageText(examination: Examination, findings: readonly Finding[], colors: Colors): string {
  const problems = findings.filter(({ severity }) => severity === "problem");
  const verdict = wrapped(verdictOf(examination, problems)).trimEnd();
  const details = [`\n${measurementsTable(examination)}`, uncheckedText(examination)];
  return withoutSecrets(
    [
      `${problems.length > 0 ? colors.bad(verdict) : isComplete(examination.members) ? colors.good(verdict) : verdict}\n`,
      paragraphs(findings, colors),
      ...(isMajorityDown(examination, problems) ? [] : details),
    ].join(""),
  );
}

export const uncheckedText = ({ unchecked }: Examination): string =>
  unchecked.length > 0 ? `\nNot checked:\n${unchecked.map((line) => wrapped(line, "  ")).join("")}` : "";

/** Returns undefined without --restored. */
const isRestored = ({ restored }: Examination, problems: readonly Finding[]): boolean | undefined =>
  restored && !problems.some(({ step }) => step === "restore");

/** No timing explains a quorum that is lost because most voters are down. */
function isMajorityDown({ members }: Examination, problems: readonly Finding[]): boolean {
  const voters = members.filter(({ isLearner }) => !isLearner);
  const mayRun = voters.filter((voter) => answers(voter) || voter.answeredBy);
  return problems.some(({ step }) => step === "quorum") && mayRun.length <= voters.length / 2;
}

/** The same outage of several members, or the findings of one choice between clusters. */
const isRepeated = (a: Finding, b: Finding): boolean =>
  a.step === "connection" && a.text === b.text && a.next === b.next;
const isOneChoice = (a: Finding, b: Finding): boolean =>
  a.cause === "twin" && b.cause === "twin" && a.source === b.source;

const isSimilar = (a: Finding, b: Finding): boolean =>
  a.step === b.step &&
  a.severity === b.severity &&
  ((a.source === b.source && a.next === b.next) || isRepeated(a, b) || isOneChoice(a, b));

export const paragraphs = (findings: readonly Finding[], colors: Colors): string =>
  groupConsecutive(findings, isSimilar)
    .map((similar) => paragraph(similar, colors))
    .join("");

/** @param same steps with one command; not empty */
export function commandText(same: readonly Pick<Finding, "next" | "command" | "nextOn">[], colors: Colors): string {
  const [{ next, command = next }] = same as [Finding];
  const machines = [...new Set(same.flatMap(({ nextOn }) => nextOn ?? []))];
  const where = machines.length > 0 ? `  # on ${terminalText(machines.join(", "))}` : "";
  return `  ${colors.name(`$ ${command}`)}${where}\n`;
}

function paragraph(similar: readonly Finding[], colors: Colors): string {
  const [{ step, severity }] = similar as [Finding];
  const title = severity === "problem" ? colors.bad(`Problem: ${step}`) : `Notice: ${step}`;
  const parts = groupConsecutive(similar, (a, b) => a.next === b.next).map((same) => {
    const texts = groupConsecutive(same, isRepeated).map(findingText);
    const sources = [...new Set(same.map(({ source }) => source))].join("; ");
    return `${texts.join("")}${wrapped(`(${sources})`, "  ")}${commandText(same, colors)}`;
  });
  return `\n${title}\n${parts.join("")}`;
}

/** A finding about several clusters has a line for each, and one about a restore has a line for each cause. */
function findingText(same: readonly Finding[]): string {
  const [{ step, text }] = same as [Finding];
  const names = same.flatMap(({ member }) => member ?? []).join(", ");
  const whole = names === "" ? text : `${names}: ${text}`;
  const hasLines = step === "cluster" || step === "restore";
  return (hasLines ? whole.split("\n") : [whole]).map((line) => wrapped(line, "  ")).join("");
}

export function problemsText(problems: readonly Finding[]): string {
  const causes = byCause(problems);
  const places = causes.map((same) => {
    const [{ step }] = same as [Finding];
    const names = [...new Set(same.flatMap(({ member }) => member ?? []))];
    return names.length === 0 ? step : `${step} (${names.join(", ")})`;
  });
  return `${causes.length} ${causes.length === 1 ? "problem" : "problems"}: ${[...new Set(places)].join(", ")}`;
}

function verdictOf({ members, unchecked }: Examination, problems: readonly Finding[]): string {
  if (problems.length > 0) return problemsText(problems);
  if (isUnlisted(members)) return "incomplete: the list of members is not available";
  const unseen = members.flatMap(({ name, status }) => (status ? [] : name));
  if (unseen.length > 0) return `incomplete: ${unseen.join(", ")} could not be examined`;
  const scope = unchecked.length > 0 ? ", but not everything could be checked" : "";
  return `no problem found on ${members.length} ${members.length === 1 ? "member" : "members"}${scope}`;
}

const formatMean = (time: Timing | undefined): string =>
  !time ? "-" : time.isRecent ? formatMs(time.meanMs) : `(${formatMs(time.meanMs)})`;

function measurementsTable({ members, intervalMs }: Examination): string {
  const rows = members.map((member) => {
    const { name, status, calls, isLearner } = member;
    const quota = quotaOf(member);
    const role = isLeader(member) ? " (leader)" : isLearner ? " (learner)" : "";
    return [
      ...["disk sync", "backend commit", "apply"].map((step) => {
        return formatMean(timing(member, measuredSteps.find((each) => each.step === step)?.metric ?? ""));
      }),
      formatMean(timing(member, ROUND_TRIP)),
      calls.length > 0 ? formatMs(medianReadMs(calls)) : "-",
      status && quota ? percent(status.last.dbSize, quota) : "-",
      `${name}${role}`,
    ];
  });
  const header = ["SYNC", "COMMIT", "APPLY", "PEERS", "READ", "QUOTA", "MEMBER"];
  const isOld = rows.some((row) => row.some((cell) => cell.startsWith("(")));
  const legend = `Averages over ${formatMs(intervalMs)}${isOld ? "; values in brackets are averages since the member started" : ""}.`;
  return `${alignColumns([header, ...rows])}${wrapped(legend)}`;
}

export const wrapped = (text: string, indent = ""): string =>
  renderReport({ columns: COLUMNS }, sentence(withoutSecrets(text), { lead: indent }));

export function pageJson(examination: Examination, findings: readonly Finding[]): Json {
  const { members, intervalMs, nowMs, certificates, unchecked } = examination;
  const problems = findings.filter(({ severity }) => severity === "problem");
  const page = {
    isHealthy: problems.length === 0,
    isComplete: isComplete(members),
    isRestored: isRestored(examination, problems),
    restoreVerdict: restoreVerdict(examination),
    verdict: verdictOf(examination, problems),
    time: new Date(nowMs).toISOString(),
    intervalMs,
    findings: findings.map((finding) => ({ ...finding })),
    members: members.map(memberJson),
    clusters: examination.sides?.length
      ? examination.sides.map(({ clusterId, source: _, ...side }) => ({ clusterId: hexId(clusterId), ...side }))
      : undefined,
    // Scripts tell these apart by title and member. A CA would appear once for each chain.
    certificates: certificates
      .filter(({ isAuthority }) => !isAuthority)
      .map(({ title, member, validToMs }) => ({ title, member, validTo: new Date(validToMs).toISOString() })),
    notChecked: unchecked,
  };
  return mapLeaves(page, (leaf) => (typeof leaf === "string" ? withoutSecrets(leaf) : leaf)) as Json;
}

function memberJson(member: MemberMeasurements): Json {
  const { name, id, endpoint, isLearner, status, calls, clock } = member;
  const durations = [...measuredSteps.map(({ metric }) => metric), ROUND_TRIP].map((metric) => {
    const time = timing(member, metric);
    return [metric, time && { ...time }];
  });
  return {
    name,
    id: id === undefined ? undefined : hexId(id),
    endpoint,
    answers: answers(member),
    version: status?.last.version,
    isLeader: isLeader(member),
    isLearner,
    dbSize: status?.last.dbSize,
    dbSizeInUse: status?.last.dbSizeInUse,
    quota: quotaOf(member),
    raftTerm: status?.last.raftTerm,
    raftAppliedIndex: status?.last.raftAppliedIndex,
    readMs: calls.length > 0 ? medianReadMs(calls) : undefined,
    clockAheadMs: clock && [clock.fromMs, clock.toMs],
    durations: Object.fromEntries(durations),
  };
}

/** Removes usernames, passwords and query strings, which may contain tokens, from the URLs in a text. */
export const withoutSecrets = (text: string): string =>
  text
    .replace(/(?<=:\/\/)[^\s/]*@/g, "")
    .replace(/[^\s/:@]+:[^\s/]*@/g, "")
    .replace(/(:\/\/[^\s?]*)\?[^\s]*/g, "$1");
