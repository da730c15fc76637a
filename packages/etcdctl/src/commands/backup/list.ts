// `backup list`
import { type Colors, ERROR, exitSilently, humanBytes, openColors, terminalText } from "@etcd-ts/cli";
import {
  type Catalog,
  type Coverage,
  isAlive,
  newestChainProblem,
  problemLines,
  Repository,
  readCatalog,
  type Span,
  snapshotProblem,
  timesOf,
  timeText,
} from "@etcd-ts/backup";
import type { Json } from "../../go/json.ts";
import type { CommandContext } from "../../context.ts";
import { reportPrinter } from "./format.ts";

/** Runs from cron leave one period each. */
const PERIODS_LISTED_MAX = 6;

const bytesOf = ({ bases, segments }: Span): number =>
  [...bases.map(({ snapshot }) => snapshot), ...segments].reduce((sum, { bytes }) => sum + bytes, 0);

/** Says why a span is not continued. */
function gapAfter(repository: Repository, catalog: Catalog, span: Span): string | undefined {
  const next = catalog.spans[catalog.spans.indexOf(span) + 1];
  if (span.missing !== undefined) return `${repository.pathOf(span.missing)} is missing`;
  if (!next) return newestChainProblem(repository, catalog);
  return next.chain === span.chain ? "pruned" : next.bases[0]!.chainReason;
}

export async function listBackup(context: CommandContext, location: string): Promise<void> {
  const { flags, io } = context;
  const printer = await reportPrinter(context);
  const repository = await Repository.open({ location, s3Endpoint: flags.string("s3-endpoint") });
  const catalog = await readCatalog(repository);
  if (!printer.isForPeople) printer.print("report", { text: "", json: jsonOf(repository, catalog) });
  else {
    const colors = await openColors(flags.string("color"), io.out.isTerminal, io.env);
    if (io.out.isTerminal) io.out.write(timeline(catalog.spans, Date.now(), io.out.columns ?? 80, colors));
    io.out.write(textOf(repository, catalog, colors));
  }
  const { spans, writer } = catalog;
  const bases = catalog.chains.flatMap((chain) => chain.bases);
  const losses = bases.flatMap((base) => snapshotProblem(repository, catalog, base) ?? []);
  const isDamaged = losses.length > 0 || catalog.problems.some(({ refusal }) => !refusal);
  for (const problem of [...problemLines(catalog), ...losses]) io.err.write(`Warning: ${terminalText(problem)}\n`);
  // A running writer is still saving the base of its new chain.
  const lacksBase = newestChainProblem(repository, catalog) !== undefined && !(writer && isAlive(writer));
  if (
    isDamaged ||
    (spans.length === 0 && catalog.problems.length > 0) ||
    lacksBase ||
    spans.some(({ missing }) => missing)
  )
    throw exitSilently(ERROR);
}

function jsonOf(repository: Repository, catalog: Catalog): Json {
  const { spans, writer } = catalog;
  return {
    encrypted: repository.isEncrypted,
    writer: writer
      ? { running: isAlive(writer), host: writer.host, lastSeen: new Date(writer.aliveMs).toJSON() }
      : null,
    ranges: spans.map((span) => ({
      chain: span.chain,
      clusterId: span.bases[0]!.clusterId,
      firstRevision: span.firstRevision,
      lastRevision: span.lastRevision,
      times: timesOf(catalog, span).map(({ sinceMs, untilMs }) => ({
        from: new Date(sinceMs).toJSON(),
        to: new Date(untilMs).toJSON(),
      })),
      bases: span.bases.map(({ snapshot, revision, timeMs, reason }) => ({
        object: snapshot.name,
        revision,
        time: new Date(timeMs).toJSON(),
        reason,
      })),
      bytes: bytesOf(span),
      gapAfter: gapAfter(repository, catalog, span) ?? null,
    })),
  };
}

function textOf(repository: Repository, catalog: Catalog, colors: Colors): string {
  const { spans, writer } = catalog;
  const lines = spans.flatMap((span) => {
    const { bases } = span;
    const periods = timesOf(catalog, span);
    const gap = gapAfter(repository, catalog, span);
    const times = periods.map(({ sinceMs, untilMs }) => `  ${timeText(sinceMs)}  to  ${timeText(untilMs)}`);
    const hidden = times.length - PERIODS_LISTED_MAX;
    if (hidden > 1) times.splice(1, hidden, `  ... ${hidden} more periods; -w json lists all`);
    const size = `${bases.length} ${bases.length === 1 ? "base" : "bases"}, ${humanBytes(bytesOf(span))}`;
    const revisions = colors.good(`revisions ${span.firstRevision} to ${span.lastRevision}`);
    return [
      `${revisions} (chain ${span.chain}, cluster ${bases[0]!.clusterId}, ${size})`,
      ...times,
      ...(periods.length > 1
        ? [colors.faint("  between these times: only by revision, as the backup was not running or its clock jumped")]
        : []),
      ...(gap === undefined ? [] : [colors.bad(`gap: ${terminalText(gap)}`)]),
    ];
  });
  if (spans.length === 0) lines.push("Nothing can be restored: no base snapshot has been completed.");
  if (writer && isAlive(writer)) lines.push(`The backup is running on ${terminalText(writer.host)}.`);
  else if (writer) lines.push(`The backup is not running; it was last seen at ${timeText(writer.aliveMs)}.`);
  return `${lines.join("\n")}\n`;
}

/** Draws the time from the oldest base until now. A cell with any gap in it is not drawn as full. */
export function timeline(spans: readonly Span[], nowMs: number, columns: number, colors: Colors): string {
  const startMs = spans[0]?.periods[0]?.sinceMs;
  if (startMs === undefined) return "";
  const width = Math.max(40, Math.min(columns, 120));
  const periods = spans.flatMap((span) => span.periods);
  const lastMs = periods.at(-1)!.untilMs;
  // The last few seconds of a running backup are not a gap.
  const endMs = Math.max(startMs + 1, nowMs - lastMs < 10_000 ? lastMs : nowMs);
  const whole = spans.map((span) => ({ sinceMs: span.periods[0]!.sinceMs, untilMs: span.periods.at(-1)!.untilMs }));
  const baseTimes = spans.flatMap(({ bases }) => bases.map(({ timeMs }) => timeMs));
  const cells = Array.from({ length: width }, (_, at) => {
    const [fromMs, toMs] = [at, at + 1].map((edge) => startMs + ((endMs - startMs) * edge) / width) as [number, number];
    const covers = ({ sinceMs, untilMs }: Coverage): boolean => sinceMs <= fromMs && toMs <= untilMs;
    if (baseTimes.some((ms) => fromMs <= ms && (ms < toMs || at === width - 1))) return colors.name("◆");
    if (periods.some(covers)) return colors.good("━");
    return whole.some(covers) ? colors.faint("─") : colors.bad("·");
  });
  const start = timeText(startMs).substring(0, 16);
  const legend = `${colors.name("◆")} base  ${colors.good("━")} any time  ${colors.faint("─")} any revision  ${colors.bad("·")} gap`;
  return `${cells.join("")}\n${start}${"now".padStart(width - start.length)}\n${legend}\n\n`;
}
