// Prints the entries of `deletions`, and says what was and was not searched.
import { timeText, whenText } from "@etcd-ts/backup";
import { keyCountText, keyText, shellCommand, terminalText } from "@etcd-ts/cli";
import { isDenied, type Source } from "@etcd-ts/sources";
import {
  adjacentGroups,
  DELIBERATE_NOTE,
  type Deletion,
  type Deletions,
  diskWarnings,
  encryptionWarning,
  isCompared,
  isOpen,
  snapshotAdvice,
} from "@etcd-ts/undo";
import type { CommandContext } from "../../context.ts";
import { programWords } from "../../contexts/apply.ts";
import { errorText } from "../../errors.ts";
import type { Printer } from "../../print/printer.ts";
import { sourceWords } from "../../sources/flags.ts";
import { listCommand, revertCommand, type Search } from "../revert/deletion-command.ts";

interface Options {
  readonly search: Search;
  readonly sinceMs: number | undefined;
  /** Of the cluster with which a snapshot or a backup was to be compared. */
  readonly endpoints?: readonly string[] | undefined;
}

function stateText(entry: Deletion): string {
  const { missing, replaced, keys } = entry;
  const terminating = keys.filter(({ state, isEssential }) => isEssential && state === "terminating").length;
  const counts = [
    [missing - terminating, "missing"],
    [terminating, "terminating"],
    [replaced, "replaced"],
  ] as const;
  const states = counts.flatMap(([count, state]) => (count > 0 ? `${count} ${state}` : []));
  return `${entry.isRoutine ? "routine, " : ""}${isOpen(entry) ? states.join(", ") : "all are back"}`;
}

function heading({ revision, isUndated, timeMs, earliestMs }: Deletion): string {
  if (isUndated) return `after revision ${revision - 1}`;
  return `revision ${revision}${timeMs === undefined ? "" : ` ${whenText(timeMs, earliestMs)}`}`;
}

function entryJson(entry: Deletion, command: string) {
  const { id, revision, lastRevision, timeMs, earliestMs, summary, missing, replaced, isRoutine, keys } = entry;
  return {
    ...{ revision, lastRevision, time: timeMs === undefined ? null : new Date(timeMs).toISOString() },
    ...(earliestMs !== undefined && { earliestTime: new Date(earliestMs).toISOString() }),
    ...{ summary, missing, replaced, routine: isRoutine, command },
    keys: keys.map(({ key, state }) => ({ key: keyText(key), state })),
    ...{ id, afterSource: entry.isUndated, startCutOff: entry.isCut },
  };
}

/** Says whether a snapshot or a backup was compared with the cluster. */
function comparisonText(found: Deletions, { endpoints }: Options): string {
  const { compared: { kinship, revision, failure } = {}, lastRevision } = found;
  const cluster = `the cluster${endpoints ? ` at ${endpoints.join(",")}` : ""}`;
  if (isCompared(found)) {
    const doubt = kinship === "unknown" ? " The compared keys do not show whether that is the same cluster." : "";
    return `Compared its end with ${cluster}, at revision ${revision}.${doubt}`;
  }
  const other = "it is another cluster, or has been restored to an earlier state";
  const cause = kinship === "other" ? `: ${other}` : failure ? `: ${errorText(failure)}` : "";
  const consequence = `The states are those at the end of the source, and keys that were lost after revision ${lastRevision} are not listed.`;
  return `Not compared with ${cluster}${cause}. ${consequence}`;
}

export function printDeletions(context: CommandContext, printer: Printer, found: Deletions, options: Options): void {
  const { flags, io } = context;
  const { entries, firstRevision, lastRevision, routineKeys, parts, skippedGaps = 0 } = found;
  const { search, sinceMs = 0 } = options;
  // What precedes an entry that is too old is too old as well, even if its own time is unknown.
  const tooOld = entries.findIndex(({ timeMs }) => timeMs !== undefined && timeMs < sinceMs);
  const listed = entries.slice(0, tooOld < 0 ? undefined : tooOld).filter((each) => flags.bool("all") || isOpen(each));
  const limit = printer.isForPeople || flags.changed("limit") ? flags.number("limit") : 0;
  const shown = listed.slice(0, limit || undefined);
  const commandOf = (group: readonly Deletion[]): string => revertCommand(context, group, search);
  const together = adjacentGroups(listed)
    .filter((group) => group.length > 1 && group.some((each) => shown.includes(each)))
    .reverse();
  printer.print("report", {
    text: shown
      .map((each) => `${heading(each)}: ${each.summary} (${stateText(each)})\n  ${commandOf([each])}\n`)
      .join(""),
    json: {
      ...{
        firstRevision,
        lastRevision,
        routineKeys,
        deletions: shown.map((each) => entryJson(each, commandOf([each]))),
      },
      together: together.map((group) => ({ ids: group.map(({ id }) => id), command: commandOf(group) })),
      comparedRevision: isCompared(found) ? found.compared?.revision : undefined,
    },
  });

  const { name, kind, sinceMs: oldestMs } = (parts.at(-1) as Source).about;
  const start = oldestMs === undefined ? "" : `, from ${timeText(Math.max(oldestMs, sinceMs))}`;
  const program = programWords(context);
  const onPrefix = (...words: string[]): string =>
    shellCommand([
      ...[...program, ...words, "--prefix", ...sourceWords(context)],
      ...(search.prefix.startsWith("-") ? ["--"] : []),
      search.prefix,
    ]);
  const { kinship, failure } = found.compared ?? {};
  const isUncompared = kind !== "cluster" && !isCompared(found);
  const notes = [
    shown.some(({ isUndated }) => isUndated) && `An entry that begins with "after revision" ${DELIBERATE_NOTE}`,
    kind === "cluster" && shown.some(isOpen) && snapshotAdvice(program),
    ...parts.flatMap(({ about }) => about.gaps ?? []).map((line) => `Warning: ${line}`),
    found.gapFailure !== undefined && `Warning: what was lost in a gap is unknown: ${errorText(found.gapFailure)}`,
    skippedGaps > 0 &&
      `Warning: what was lost in ${skippedGaps} older ${skippedGaps === 1 ? "gap" : "gaps"} is not listed. To search all gaps, run: ${listCommand(context, { ...search, sinceMs: oldestMs })}`,
    encryptionWarning(listed),
    ...diskWarnings(shown),
    ...together.map(
      (group) =>
        `${group.length} entries follow each other closely. To restore them together, run: ${commandOf(group)}`,
    ),
    shown.some(({ isCut }) => isCut) &&
      "The oldest entry may have begun before the oldest revision, so it may lack keys.",
    listed.length === 0 &&
      (flags.bool("all") ? "Nothing was deleted" : "No accident with missing keys was found") +
        (isUncompared
          ? " up to the end of the source. What the cluster has lost since is unknown."
          : " in these revisions."),
    listed.length === 0 &&
      `Overwritten values, users and roles were not searched. For the values, run: ${onPrefix("history")}`,
    shown.length < listed.length && `There are ${listed.length - shown.length} older entries; --limit=0 prints all.`,
    `Searched ${name}, revisions ${firstRevision} to ${lastRevision}${start}.`,
    kind !== "cluster" && comparisonText(found, options),
    kinship === "other" &&
      `To list the keys that this cluster lacks, run: ${onPrefix("revert", "--keep-existing", "--dry-run")}`,
    failure !== undefined && isDenied(failure) && "If you may read only a prefix, give that prefix as the argument.",
    kind !== "repository" &&
      firstRevision > 2 &&
      `Older revisions have been compacted. With --from, ${kind === "cluster" ? "a" : "an older"} snapshot or backup shows what has been lost since.`,
    sinceMs > 0 &&
      shown.some(({ timeMs }) => timeMs === undefined) &&
      "etcd records no times, so --since has left the entries without a time.",
    routineKeys > 0 &&
      !flags.bool("all") &&
      `Routine deletions of ${keyCountText(routineKeys)} are hidden; --all lists them.`,
  ];
  for (const note of notes) if (note) io.err.write(`${terminalText(note)}\n`);
}
