// Tells the user what a rescue has brought back, what it has not, and what to do next.
import { keyCountText, keyText, shellCommand, terminalText, toBytes } from "@etcd-ts/cli";
import { groupBy, type Judged, listText, RESTART_ADVICE } from "@etcd-ts/kubernetes";
import { isFulfilled, type Verdict } from "@etcd-ts/undo";

const LABELS: Readonly<Record<Judged["result"], string>> = {
  missing: "still missing",
  replaced: "replaced by a new one",
  different: "different",
  restored: "restored",
  present: "already present",
};
/** Claims, volumes and Secrets are named beyond these numbers. */
const NAMES_MAX = { unfulfilled: 20, fulfilled: 5 };
const ADJACENT_MAX = 5;

/** The keys with one result. */
interface VerdictRow {
  readonly label: string;
  readonly isFulfilled: boolean;
  readonly keys: readonly Judged[];
}

function linesOf({ label, keys: group, isFulfilled }: VerdictRow): string[] {
  const precious = group.filter(({ isPrecious }) => isPrecious);
  const max = isFulfilled ? NAMES_MAX.fulfilled : NAMES_MAX.unfulfilled;
  const shown = [...precious, ...group.filter(({ isPrecious }) => !isPrecious).slice(0, max)];
  const names = shown.map(
    ({ title, isTerminating }) => `${terminalText(title)}${isTerminating ? " (terminating)" : ""}`,
  );
  if (shown.length < group.length) names.push(`and ${group.length - shown.length} more`);
  const start = `  ${group.length} ${label}:`;
  return isFulfilled ? [`${start} ${names.join(", ")}`] : [start, ...names.map((name) => `    ${name}`)];
}

/** Joins the values of a flag that takes a list. */
export const listWord = (values: Iterable<string>): string =>
  Array.from(values, (value) => (/[",]/.test(value) ? `"${value.replaceAll('"', '""')}"` : value)).join(",");

/** Returns values for --replace: names as far as they are few and clear, else keys, kinds or folders. */
export function replaceWord(
  objects: readonly Pick<Judged, "key" | "name">[],
  all: readonly Pick<Judged, "name">[] = [],
): string {
  const isClear = (name: string): boolean => all.filter((each) => each.name === name).length === 1;
  const names =
    objects.length > NAMES_MAX.unfulfilled
      ? objects.map(({ key }) => key.slice(0, key.lastIndexOf("/") + 1) || key)
      : objects.map(({ key, name }) => (isClear(name) ? name : key));
  return `--replace=${listWord(new Set(names))}`;
}

function nextSteps(open: readonly Judged[], all: readonly Judged[]): string[] {
  const held = open.filter(({ result, isTerminating }) => result !== "missing" || isTerminating);
  return [
    held.length > 0 &&
      `To put the old ones in the place of those that exist, repeat the command with ${shellCommand([replaceWord(held, all)])}`,
    held.length < open.length &&
      "For the missing ones, follow the warnings above and repeat the command, or leave them out with --exclude",
  ].filter((step) => typeof step === "string");
}

const openOf = ({ keys }: Verdict): Judged[] =>
  keys.filter(({ isFulfilled }) => !isFulfilled).sort((a, b) => Number(b.isPrecious) - Number(a.isPrecious));

const FULFILLED_LABELS: Readonly<Record<Judged["result"], string>> = {
  restored: LABELS.restored,
  present: LABELS.present,
  different: "different, and left as they are",
  replaced: "replaced by new ones that serve as well",
  missing: "left to their owners to make again",
};

/** What is not back comes first. */
export function verdictRows(verdict: Verdict): VerdictRow[] {
  const done = Object.entries(FULFILLED_LABELS).map(([result, label]) => ({
    label,
    isFulfilled: true,
    keys: verdict.keys.filter((each) => each.isFulfilled && each.result === result),
  }));
  const open = [...groupBy(openOf(verdict), ({ result }) => result)];
  return [...open.map(([result, keys]) => ({ label: LABELS[result], isFulfilled: false, keys })), ...done].filter(
    ({ keys }) => keys.length > 0,
  );
}

/** Returns what the user must know beyond the keys of the verdict. */
export function verdictNotes(
  { keys, cutAtRevision, adjacent = [], displaced = [] }: Verdict,
  isDryRun: boolean,
): string[] {
  const mayVanish = keys.some(
    ({ hasOwner, result, isFulfilled }) => hasOwner && (result === "restored" || !isFulfilled),
  );
  return [
    cutAtRevision !== undefined &&
      `The start of this deletion may have been cut off: the source begins at revision ${cutAtRevision}. Keys that were deleted before that are only in an older backup or snapshot.`,
    ...adjacent
      .slice(0, ADJACENT_MAX)
      .map(({ summary, command }) => `Still missing next to this deletion: ${summary}. For that, run: ${command}`),
    adjacent.length > ADJACENT_MAX && `${adjacent.length - ADJACENT_MAX} more such entries are in etcdctl deletions.`,
    !isDryRun &&
      displaced.length > 0 &&
      `Restart the Pods that started with the replaced objects: ${terminalText(listText(displaced))}.`,
    !isDryRun && mayVanish && RESTART_ADVICE,
  ].filter((line) => typeof line === "string");
}

export function verdictText(verdict: Verdict, isDryRun: boolean): string {
  if (verdict.keys.length === 0) return "";
  const heading = isDryRun ? "Expected verdict:" : "Verdict, read back from the cluster:";
  return `${[heading, ...verdictRows(verdict).flatMap(linesOf), ...verdictNotes(verdict, isDryRun)].join("\n")}\n`;
}

/** Returns what is still wrong; undefined if the request is fulfilled. */
export function shortfallOf(verdict: Verdict): string | undefined {
  const { length } = openOf(verdict);
  return length === 0 ? verdict.problem : `${keyCountText(length)} ${length === 1 ? "is" : "are"} not back`;
}

/** Returns what is still wrong, and the next step; undefined if the request is fulfilled. */
export function failureOf(verdict: Verdict): string | undefined {
  const shortfall = shortfallOf(verdict);
  return shortfall && [shortfall, ...nextSteps(openOf(verdict), verdict.keys)].join(". ");
}

export function verdictJson(verdict: Verdict): Readonly<Record<string, readonly string[] | boolean>> {
  const { keys, cutAtRevision, adjacent = [] } = verdict;
  const byResult = Object.keys(LABELS).map((result) => [
    result,
    keys.flatMap((each) => (each.result === result ? keyText(toBytes(each.key)) : [])),
  ]);
  return {
    fulfilled: isFulfilled(verdict),
    ...Object.fromEntries(byResult),
    ...(cutAtRevision !== undefined && { startCutOff: true }),
    ...(adjacent.length > 0 && { adjacent: adjacent.map(({ id }) => id) }),
  };
}
