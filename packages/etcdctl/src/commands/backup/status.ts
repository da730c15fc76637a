// `backup status`
import {
  type Catalog,
  isAlive,
  latestProblem,
  type Place,
  problemLines,
  quickProblem,
  Repository,
  readCatalog,
  snapshotProblem,
  timeText,
} from "@etcd-ts/backup";
import { ERROR, exitSilently, formatDuration, type Io, terminalText } from "@etcd-ts/cli";
import type { Printer } from "../../print/printer.ts";
import { errorText } from "../../errors.ts";

/** The clocks of two machines may differ by this. */
const SKEW_MS = 60_000;

export interface StatusOptions extends Place {
  readonly maxAgeMs: number;
  readonly printer: Printer;
}

const durationText = (ms: number): string => formatDuration(BigInt(Math.round(ms / 1000)) * 1_000_000_000n);

/** The JSON has these fields even if nothing is known. */
const UNKNOWN = {
  warnings: [],
  chain: null,
  revision: null,
  time: null,
  ageSeconds: null,
  lastVerified: null,
  writer: null,
};

async function read(
  options: StatusOptions,
): Promise<{ repository: Repository; catalog: Catalog; unusable: string | undefined }> {
  try {
    const repository = await Repository.open(options);
    const catalog = await readCatalog(repository);
    const span = catalog.spans.at(-1);
    const base = span?.bases.at(-1);
    const isListed = span && base && snapshotProblem(repository, catalog, base) === undefined;
    return { repository, catalog, unusable: isListed ? await quickProblem(repository, span, base) : undefined };
  } catch (error) {
    options.printer.print("report", { text: "", json: { ok: false, problem: errorText(error), ...UNKNOWN } });
    throw error;
  }
}

export async function printStatus(io: Io, options: StatusOptions): Promise<void> {
  const { repository, catalog, unusable } = await read(options);
  const { writer } = catalog;
  const span = catalog.spans.at(-1);
  const endMs = span?.periods.at(-1)?.untilMs;
  const ageMs = endMs === undefined ? undefined : Date.now() - endMs;
  const running = writer && isAlive(writer) ? writer : undefined;
  const problem = lossOf(repository, catalog, running !== undefined) ?? unusable ?? ageProblem(ageMs, options.maxAgeMs);
  const warnings = [repository.recipientWarning ?? [], problemLines(catalog).filter((line) => line !== problem)].flat();
  for (const line of warnings) io.err.write(`Warning: ${terminalText(line)}\n`);
  if (!options.printer.isForPeople) {
    const cleanMs = writer?.verified?.cleanMs;
    const json = {
      ok: problem === undefined,
      problem: problem ?? null,
      warnings,
      chain: span?.chain ?? null,
      revision: span?.lastRevision ?? null,
      time: endMs === undefined ? null : new Date(endMs).toJSON(),
      ageSeconds: ageMs === undefined ? null : Math.max(0, ageMs) / 1000,
      lastVerified: cleanMs ? new Date(cleanMs).toJSON() : null,
      writer: writer ? { running: running !== undefined, host: writer.host, problem: running?.problem ?? null } : null,
    };
    options.printer.print("report", { text: "", json });
  } else {
    const parts = [
      problem,
      span && !unusable && `revision ${span.lastRevision} can be restored, as of ${timeText(endMs!)}`,
      running ? `the backup is running on ${running.host}` : "the backup is not running",
      running?.problem,
    ];
    io.out.write(`${problem === undefined ? "OK" : "FAILED"}: ${terminalText(parts.filter(Boolean).join("; "))}\n`);
  }
  if (problem !== undefined) throw exitSilently(ERROR);
}

function lossOf(repository: Repository, catalog: Catalog, isRunning: boolean): string | undefined {
  const span = catalog.spans.at(-1);
  // A running writer is still saving the base of its new chain; the age shows if that takes too long.
  const isBeginning = span && isRunning && catalog.chains.at(-1)?.bases.length === 0;
  const failed = catalog.writer?.verified?.problem;
  return (
    (isBeginning ? undefined : latestProblem(repository, catalog)) ??
    (span && snapshotProblem(repository, catalog, span.bases.at(-1)!)) ??
    catalog.problems.find(({ refusal }) => !refusal)?.text ??
    (failed && `the last verification has failed: ${failed}`)
  );
}

function ageProblem(ageMs: number | undefined, maxAgeMs: number): string | undefined {
  if (ageMs === undefined) return undefined;
  if (ageMs < -SKEW_MS) return `the newest restore point is ${durationText(-ageMs)} in the future: a clock is wrong`;
  return ageMs > maxAgeMs ? `the newest restore point is ${durationText(ageMs)} old` : undefined;
}
