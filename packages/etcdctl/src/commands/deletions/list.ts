// Searches a source for deletions, and prints them.
import { parseTime, timeText, whenText } from "@etcd-ts/backup";
import { badArgs, fromBytes, isRepository, keyText, startProgress, terminalText, toBytes } from "@etcd-ts/cli";
import { prefixSpan, type Source } from "@etcd-ts/sources";
import { type Deletion, type Deletions, encryptionWarning, findDeletions, isOpen } from "@etcd-ts/sources/deletions";
import { keyCountText } from "../../args/keys.ts";
import type { CommandContext, Connected } from "../../context.ts";
import type { Printer } from "../../print/printer.ts";
import { clusterSource } from "../../sources/cluster.ts";
import { noteUnreadable } from "../../sources/cluster-keys.ts";
import { selectedSource } from "../../sources/flags.ts";
import { openStored } from "../../sources/stored.ts";
import { revertCommand, type Search } from "../revert/deletion-command.ts";
import { CannotCheckError, type KubernetesOptions, kubernetesOptions, readCluster } from "../revert/kubernetes.ts";
import { warnOfVolumes } from "../revert/restore.ts";

/** @param prefix empty for all keys @throws ExitError */
export async function listDeletions(context: CommandContext, prefix: string): Promise<void> {
  const { flags, io } = context;
  const selection = selectedSource(context);
  if (!selection && flags.changed("rev")) throw badArgs("--rev requires --from");
  const sinceMs = flags.changed("since") ? parseTime(flags.string("since"), Date.now(), "--since") : undefined;
  const kubernetes = await kubernetesOptions({
    prefix: flags.changed("etcd-prefix") ? flags.string("etcd-prefix") : undefined,
    excluded: [],
    encryptionConfig: flags.string("encryption-config"),
    report: (line) => io.err.write(`${line}\n`),
  });
  const span = prefixSpan(toBytes(prefix));
  const search = { prefix, sinceMs: selection && isRepository(selection.location) ? sinceMs : undefined };
  const find = (source: Source): Promise<Deletions> => {
    const { encryption, prefix: etcdPrefix } = kubernetes;
    const request = { span, encryption, etcdPrefix, sinceMs: search.sinceMs, includesRoutine: flags.bool("all") };
    return findDeletions(source, request);
  };
  if (selection) {
    const printer = await context.printer();
    printer.require("report");
    await using source = await openStored(io, selection, { scope: span, use: "browsing" });
    const progress = await startProgress(io, "Reading the history");
    return print(context, printer, await find(source).finally(() => progress.stop()), { search, sinceMs });
  }
  await using connected = await context.connectFully({ isProbe: true });
  connected.printer.require("report");
  await using source = clusterSource(context, connected, { scope: span, isStrict: false, showsProgress: true });
  const found = await find(source);
  await warnOfClaims(connected, found.entries.filter(isOpen), kubernetes);
  print(context, connected.printer, found, { search, sinceMs });
  noteUnreadable(io, source);
}

/** Saving a disk is more urgent than restoring anything. */
async function warnOfClaims(
  connected: Connected,
  entries: readonly Deletion[],
  options: KubernetesOptions,
): Promise<void> {
  const mayRelease = ({ key, state }: Deletion["keys"][number]): boolean =>
    state === "terminating" || fromBytes(key).includes("/persistentvolumeclaims/");
  const namespaces = new Set(
    entries.flatMap(({ keys }) => keys.filter(mayRelease).flatMap(({ namespace }) => namespace ?? [])),
  );
  const prefix = entries.find(({ keys, etcdPrefix }) => etcdPrefix !== undefined && keys.some(mayRelease))?.etcdPrefix;
  if (prefix === undefined) return;
  try {
    await warnOfVolumes(await readCluster(connected, { ...options, prefix }), prefix, namespaces, options.report);
  } catch (error) {
    if (!(error instanceof CannotCheckError)) throw error;
  }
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

function print(
  context: CommandContext,
  printer: Printer,
  { entries, firstRevision, lastRevision, routineKeys, parts }: Deletions,
  { search, sinceMs = 0 }: { readonly search: Search; readonly sinceMs: number | undefined },
): void {
  const { flags, io } = context;
  // What precedes an entry that is too old is too old as well, even if its own time is unknown.
  const tooOld = entries.findIndex(({ timeMs }) => timeMs !== undefined && timeMs < sinceMs);
  const listed = entries.slice(0, tooOld < 0 ? undefined : tooOld).filter((each) => flags.bool("all") || isOpen(each));
  const limit = printer.format !== "json" || flags.changed("limit") ? flags.number("limit") : 0;
  const shown = listed
    .slice(0, limit || undefined)
    .map((entry) => ({ entry, command: entry.isCompacted ? null : revertCommand(context, entry, search) }));
  const text = shown.map(({ entry, command }) => {
    const { revision, timeMs, earliestMs, summary } = entry;
    const advice =
      command ?? "It began before this revision, which is the oldest one left: use --from with a backup or snapshot.";
    return `revision ${revision}${timeMs === undefined ? "" : ` ${whenText(timeMs, earliestMs)}`}: ${summary} (${stateText(entry)})\n  ${advice}\n`;
  });
  const json = shown.map(
    ({
      entry: { revision, lastRevision, timeMs, earliestMs, summary, missing, replaced, isRoutine, keys },
      command,
    }) => ({
      ...{ revision, lastRevision, time: timeMs === undefined ? null : new Date(timeMs).toISOString() },
      ...(earliestMs !== undefined && { earliestTime: new Date(earliestMs).toISOString() }),
      ...{ summary, missing, replaced, routine: isRoutine, command },
      keys: keys.map(({ key, state }) => ({ key: keyText(key), state })),
    }),
  );
  printer.print("report", { text: text.join(""), json: { firstRevision, lastRevision, routineKeys, deletions: json } });

  const { name, kind, sinceMs: oldestMs } = (parts.at(-1) as Source).about;
  const start = oldestMs === undefined ? "" : `, from ${timeText(Math.max(oldestMs, sinceMs))}`;
  const isCut = kind !== "repository" && firstRevision > 2;
  const notes = [
    ...parts.flatMap(({ about }) => about.gaps ?? []).map((line) => `Warning: ${line}`),
    encryptionWarning(listed),
    listed.length === 0 &&
      (flags.bool("all") ? "Nothing was deleted." : "No accident with missing keys was found in these revisions."),
    shown.length < listed.length && `There are ${listed.length - shown.length} older entries; --limit=0 prints all.`,
    `Searched ${name}, revisions ${firstRevision} to ${lastRevision}${start}.`,
    isCut && "Older revisions have been compacted; --from searches a backup or snapshot.",
    kind !== "cluster" && "The states are those at the end of that source. revert compares the keys with the cluster.",
    sinceMs > 0 &&
      shown.some(({ entry }) => entry.timeMs === undefined) &&
      "etcd records no times, so --since has left the entries without a time.",
    routineKeys > 0 &&
      !flags.bool("all") &&
      `Routine deletions of ${keyCountText(routineKeys)} are hidden; --all lists them.`,
  ];
  for (const note of notes) if (note) io.err.write(`${terminalText(note)}\n`);
}
