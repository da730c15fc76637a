// The page of `doctor --restored`: one verdict, each machine with its next step, and then all else.
import { type Colors, hexId } from "@etcd-ts/cli";
import { isRestoredApart, RESTORED_APART, restoreVerdict } from "./checks/restored-data.ts";
import { isChosen } from "./checks/sides.ts";
import type { Finding } from "./finding.ts";
import { type Examination, isUnlisted } from "./measurements.ts";
import { commandText, paragraphs, problemsText, uncheckedText, withoutSecrets, wrapped } from "./page.ts";
import { hasOtherVoters, type Machine, machinesOf } from "./restored-machines.ts";

interface Page {
  readonly examination: Examination;
  readonly findings: readonly Finding[];
  readonly colors: Colors;
  /** The command that repeats the check. */
  readonly again: string;
}

/** Status does not tell them apart. The last remedy discards what clients have written since the restore. */
const CAUSES = [
  "etcd has not been started or restarted since the restore: do that now.",
  "The machine was skipped, got a command from another dry run, or uses another --data-dir: stop etcd, run the " +
    "machine's original restore command with etcd's directory, and start etcd.",
  "etcd has a --wal-dir that the restore did not get: restore all members again, from a new dry run with that flag.",
];
const NO_PEERS = "etcd logs that it cannot reach its peers: check the firewall and the peer certificates.";
const WAIT = "etcd may still be starting. Wait a minute, and repeat the check:";
const OTHER_VOTERS =
  "Notice: the voting members have changed since the restore. Unless you have changed them, check whether etcd runs with --force-new-cluster.";

/** The steps whose findings say why a machine gives no answer. */
const OUTAGE_STEPS: readonly Finding["step"][] = ["cluster", "connection", "permission", "damage"];

function causesText(lead: string, hasAwaited: boolean): string {
  const causes = hasAwaited ? CAUSES.toSpliced(2, 0, NO_PEERS) : CAUSES;
  return [
    wrapped(`${lead} the first cause that applies:`, "  "),
    ...causes.map((cause, i) => wrapped(cause, `  ${i + 1}. `)),
    wrapped("While etcd runs, a dry run of the restore there names its directories.", "  "),
  ].join("");
}

/** Machines with the same reason share a line. */
function machineLines(machines: readonly Machine[]): string {
  const reasons = [...new Set(machines.map(({ reason }) => reason))];
  const namesWith = (reason: string): string[] => machines.flatMap((each) => (each.reason === reason ? each.name : []));
  return reasons.map((reason) => wrapped(`${namesWith(reason).join(", ")}: ${reason}`)).join("");
}

function headline({ examination, colors }: Page, machines: readonly Machine[]): string {
  const verdict = restoreVerdict(examination);
  const counted = (state: Machine["state"], data: string): string => {
    const count = machines.filter((each) => each.state === state).length;
    const all = `${machines.length} ${machines.length === 1 ? "machine" : "machines"}`;
    return `${verdict}: ${count} of ${all} ${count === 1 ? "serves" : "serve"} ${data}`;
  };
  if (verdict === "restored") return colors.good(counted("restored", "the restored data"));
  if (isRestoredApart(examination)) return colors.bad(`${verdict}: the members have different data`);
  if (verdict === "not restored") return colors.bad(counted("other", "other data"));
  if (machines.every(({ state }) => state !== "restored"))
    return `${verdict}: no machine has told which data it serves`;
  if (isUnlisted(examination.members)) return `${verdict}: no endpoint lists the members`;
  if (machines.every(({ state }) => state === "restored")) return `${verdict}: several clusters have the restored ID`;
  return counted("restored", "the restored data so far");
}

/** @param saves the findings whose commands save the data of these machines */
function otherDataText({ colors }: Page, machines: readonly Machine[], saves: readonly Finding[]): string {
  const lines = machineLines(machines.map((each) => ({ ...each, reason: `other data: ${each.reason}` })));
  if (saves.length === 0)
    return lines + causesText("If clients have written there since the restore, save a snapshot. Then act on", false);
  return [
    lines,
    wrapped(
      "If --endpoints is right, clients may have written there since the restore, so save that data first:",
      "  ",
    ),
    ...saves.map((save) => commandText([save], colors)),
    causesText("Then act on", false),
  ].join("");
}

function awaitedText({ again, colors, examination }: Page, machines: readonly Machine[]): string {
  const repeat = commandText([{ next: again }], colors);
  if (restoreVerdict(examination) === "not restored")
    return `${machineLines(machines)}${wrapped("It may be waiting for the machines above. Fix those, and repeat the check:", "  ")}${repeat}`;
  const endpoints = isUnlisted(examination.members) ? " and --endpoints is right" : "";
  const causes = causesText(`If nothing changes${endpoints}, act on`, true);
  return `${machineLines(machines)}${wrapped(WAIT, "  ")}${repeat}${causes}`;
}

/** The usual checks know the remedy for a refused login or a TLS error. Machines with the same one share a block. */
function unknownTexts({ findings, again, colors }: Page, machines: readonly Machine[]): string[] {
  const explained = machines.map((machine) => {
    const own = findings.find(({ member, step }) => member === machine.name && OUTAGE_STEPS.includes(step));
    const reason = own?.step === "permission" ? `${own.text}; ${own.source}` : (own?.text ?? machine.reason);
    return { ...machine, reason: reason.replaceAll("\n", "; "), step: own ?? { next: again } };
  });
  return [...new Set(explained.map(({ step }) => step.next))].map((next) => {
    const same = explained.filter(({ step }) => step.next === next);
    const steps = same.map(({ step }) => step);
    return machineLines(same) + commandText(steps, colors);
  });
}

/** Returns the findings that the state of the machines does not explain. */
function otherFindings({ findings, examination }: Page, machines: readonly Machine[]): Finding[] {
  const isForming = machines.some(({ state }) => state === "awaited" || state === "other");
  return findings.filter(({ step, member }) => {
    if (step === "restore") return false;
    if (isForming && ["quorum", "reads", "lag", "leader changes"].includes(step)) return false;
    if (member === undefined || !OUTAGE_STEPS.includes(step)) return true;
    const isRestored = machines.some(({ name, state }) => name === member && state === "restored");
    return isRestored && !examination.members.some(({ name, outage }) => name === member && outage);
  });
}

export function restoredPage(page: Page): string {
  const { examination, colors } = page;
  const { clusterId = 0n, revision = 0 } = examination.restored ?? {};
  const isRestored = restoreVerdict(examination) === "restored";
  const machines = machinesOf(examination);
  const having = (state: Machine["state"]): Machine[] => machines.filter((each) => each.state === state);

  const unexplained = otherFindings(page, machines);
  const savesOthers = isChosen(examination) && having("other").length > 0;
  const saves = unexplained.filter(({ cause }) => savesOthers && cause === "twin");
  const apart = unexplained.filter((finding) => !saves.includes(finding));
  const problems = apart.filter(({ severity }) => severity === "problem");

  const reason = `restored cluster ${hexId(clusterId)}, revision ${revision} or later`;
  const awaited = having("awaited").length > 0 && awaitedText(page, having("awaited"));
  const unknown = unknownTexts(page, having("unknown"));
  const blocks = [
    `${headline(page, machines)}\n${machineLines(having("restored").map((each) => ({ ...each, reason })))}`,
    isRestoredApart(examination) && wrapped(`${RESTORED_APART}.`),
    having("other").length > 0 && otherDataText(page, having("other"), saves),
    // If no machine answers this user, waiting does not help.
    ...(having("restored").length > 0 ? [awaited, ...unknown] : [...unknown, awaited]),
    isRestored && hasOtherVoters(examination) && wrapped(OTHER_VOTERS),
    problems.length > 0 && wrapped(`The other checks have found ${problemsText(problems)}`),
  ];
  const unchecked = isRestored ? uncheckedText(examination) : "";
  return withoutSecrets(blocks.filter(Boolean).join("\n") + paragraphs(apart, colors) + unchecked);
}
