// `backup prune`
import { hasRule, type Pruned, type PruneOptions, prune, Repository, timeText } from "@etcd-ts/backup";
import { badArgs, ERROR, exitSilently, humanBytes, terminalText, parseSpan } from "@etcd-ts/cli";
import type { Json } from "../../go/json.ts";
import type { CommandContext } from "../../context.ts";
import { CALENDAR, warnOfOverridden } from "./flags.ts";
import { reportPrinter } from "./format.ts";

/** People count up to three years in months, and beyond that only whole years, up to ten. */
const mayBeMonths = (count: number): boolean => count <= 36 || (count <= 120 && count % 12 === 0);

/** Reads the flags of `keepFlags`. */
export function retentionOf(context: CommandContext): PruneOptions {
  const { flags, io } = context;
  const names = ["last", ...Object.keys(CALENDAR)];
  warnOfOverridden(
    context,
    [...names, "within"].map((name) => `keep-${name}`),
  );
  const counts = Object.fromEntries(names.map((name) => [name, flags.number(`keep-${name}`)]));
  const text = flags.string("keep-within").trim();
  const withinMs = parseSpan(text);
  if (flags.changed("keep-within") && withinMs === undefined) {
    throw badArgs(`--keep-within "${text}" is not a time such as 90min, 36h, 7d or 6mo`);
  }
  const [, bare] = /([\d.]+) ?m(?![a-z])/i.exec(text) ?? [];
  // After hours or before seconds, as in Go's 168h0m0s, m cannot mean months.
  const isClockTime = /h ?[\d.]+ ?m(?![a-z])|\dm ?[\d.]+ ?s/i.test(text);
  if (bare === undefined || isClockTime) return { counts, withinMs };
  const advice = `write ${bare}min, or ${bare}mo for months`;
  io.err.write(`Warning: in --keep-within ${text}, m means minutes, unlike in restic: ${advice}\n`);
  return { counts, withinMs, ambiguousWithin: mayBeMonths(Number(bare)) ? text : undefined };
}

export async function pruneBackup(context: CommandContext, location: string): Promise<void> {
  const { flags, io } = context;
  const droppedChains = flags.list("drop-chain").map((text) => {
    if (!/^\d+$/.test(text)) throw badArgs(`--drop-chain "${text}" is not the number of a chain`);
    return Number(text);
  });
  const options = { ...retentionOf(context), droppedChains, isDryRun: flags.bool("dry-run") };
  if (!hasRule(options) && droppedChains.length === 0) {
    throw badArgs("say what to keep, for example with --keep-daily=7 or --keep-within=36h");
  }
  const printer = await reportPrinter(context);
  const pruned = await prune(await Repository.open({ location, s3Endpoint: flags.string("s3-endpoint") }), options);
  for (const line of pruned.warnings) io.err.write(`Warning: ${terminalText(line)}\n`);
  const reader = pruned.postponedFor;
  if (reader) {
    const who = `process ${reader.pid} on ${terminalText(reader.host)}`;
    io.err.write(`Warning: ${who} is reading the repository; its data stays until the next prune\n`);
  }
  printer.print("report", { text: textOf(pruned, options.isDryRun), json: jsonOf(pruned, options.isDryRun) });
  if (pruned.hasDamage) throw exitSilently(ERROR);
}

const keptRanges = ({ remaining }: Pruned) =>
  remaining.spans.map(({ chain, firstRevision, lastRevision, periods }) => ({
    chain,
    firstRevision,
    lastRevision,
    from: new Date(periods[0]!.sinceMs),
    to: new Date(periods.at(-1)!.untilMs),
  }));

const jsonOf = (pruned: Pruned, dryRun: boolean): Json => ({
  dryRun,
  postponed: pruned.postponedFor !== undefined,
  bases: pruned.bases.map(({ base: { timeMs, revision, chain }, keptAs }) => ({
    time: new Date(timeMs).toJSON(),
    revision,
    chain,
    keptAs,
  })),
  ranges: keptRanges(pruned).map((range) => ({ ...range, from: range.from.toJSON(), to: range.to.toJSON() })),
  removedObjects: pruned.postponedFor ? 0 : pruned.objects,
  removedBytes: pruned.postponedFor ? 0 : pruned.bytes,
});

function textOf(pruned: Pruned, isDryRun: boolean): string {
  const { bases, objects, bytes, postponedFor } = pruned;
  const lines = bases.map(({ base, keptAs }) => {
    const reasons = keptAs.length > 0 ? ` (${keptAs.join(", ")})` : "";
    return `${reasons ? "keep  " : "remove"}  ${timeText(base.timeMs)}  revision ${base.revision}${reasons}`;
  });
  for (const { chain, firstRevision, lastRevision, from, to } of keptRanges(pruned)) {
    const times = `${timeText(from.getTime())} to ${timeText(to.getTime())}`;
    lines.push(`Stays: ${times} (revisions ${firstRevision} to ${lastRevision} of chain ${chain})`);
  }
  const removed = bases.filter(({ keptAs }) => keptAs.length === 0).length;
  const what = `${removed} of ${bases.length} bases: ${objects} objects, ${humanBytes(bytes)}`;
  return `${[...lines, `${isDryRun || postponedFor ? "Would remove" : "Removed"} ${what}.`].join("\n")}\n`;
}
