// `backup prune`
import { hasRule, type Pruned, prune, Repository, timeText } from "@etcd-ts/backup";
import { badArgs, ERROR, exitSilently, humanBytes, terminalText } from "@etcd-ts/cli";
import type { Json } from "../../go/json.ts";
import type { CommandContext } from "../../context.ts";
import { reportPrinter } from "./format.ts";
import { addRulesOfEnvironment, retentionOf } from "./retention.ts";

export async function pruneBackup(context: CommandContext, location: string): Promise<void> {
  const { flags, io } = context;
  const droppedChains = flags.list("drop-chain").map((text) => {
    if (!/^\d+$/.test(text)) throw badArgs(`--drop-chain "${text}" is not the number of a chain`);
    return Number(text);
  });
  addRulesOfEnvironment(context);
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
