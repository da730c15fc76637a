// A moment of a repository as the source of a command.
import { keyCountText, report, sentence, terminalText, warning } from "@etcd-ts/cli";
import {
  type Base,
  chooseMoment,
  endText,
  type Moment,
  parseTime,
  RepositoryError,
  timeText,
  type Wanted,
  whenText,
  zoneText,
} from "@etcd-ts/backup";
import type { JobOptions } from "@etcd-ts/server/storage";
import type { Selection } from "@etcd-ts/sources";
import type { Tool } from "../context.ts";
import type { TemporaryPlace } from "../temporary-place.ts";
import { runJob } from "../run-job.ts";
import { pointBeforeLoss } from "./loss.ts";
import { type Opened, withRepository } from "./open.ts";
import { remarksOn } from "./remarks.ts";
import { type Reached, type ReplayOptions, replay, UnusableBaseError } from "./replay.ts";

export interface Chosen {
  readonly chain: number;
  readonly revision: number;
  readonly timeMs: number;
  /** The cluster's quota, if the backup has recorded it; -1 if it was disabled. */
  readonly quotaBytes?: number | undefined;
  /** The highest revision of all chains. */
  readonly highestRevision: number;
  /** The flags that select the same keys, users and leases, also after the repository has grown. */
  readonly selection: Readonly<Record<string, string>>;
}

/** @throws ExitError if the time is not one */
export function wantedOf({ time, revision, chain }: Selection): Wanted {
  const nowMs = Date.now();
  return { timeMs: time === undefined ? undefined : parseTime(time, nowMs, "to-time"), revision, chain, nowMs };
}

/**
 * Calls `use` with a snapshot of the selected restore point, and says on standard error which one that is.
 * @param options where the snapshot goes, and what it may lack
 */
export function withMoment<T>(
  context: Tool,
  selection: Selection,
  options: TemporaryPlace & Pick<ReplayOptions, "dropsHistory"> & Pick<Announced, "writes">,
  use: (file: string, chosen: Chosen) => T | Promise<T>,
): Promise<T> {
  const wanted = wantedOf(selection);
  return withRepository(context, selection, async (opened) => {
    const { repository, catalog } = opened;
    const moment = chooseMoment(repository, catalog, wanted);
    const reached = await fromNewestBase(context, opened, moment, (base, job) =>
      replay({ ...moment, ...options, repository, base, job }),
    );
    using file = reached.file;
    await announceMoment(context, opened, { wanted, moment, reached, writes: options.writes });
    const [{ revision, timeMs }, { chain }] = [reached, moment.span];
    const highestRevision = catalog.spans.reduce((highest, span) => Math.max(highest, span.lastRevision), 0);
    const flags = { ...selectingFlag(opened, moment, revision), chain: `${chain}` };
    const { quotaBytes } = moment.bases[0] ?? {};
    return await use(file.path, { chain, revision, timeMs, quotaBytes, highestRevision, selection: flags });
  });
}

/** Users and leases change without a revision, so only a time selects them until the next revision exists. */
function selectingFlag({ repository, catalog }: Opened, moment: Moment, revision: number): Chosen["selection"] {
  const { span, period = span.periods.at(-1)!, bases } = moment;
  const byRevision = { "to-revision": String(revision) };
  if (!moment.period && (revision < span.lastRevision || revision !== period.lastRevision)) return byRevision;
  const timeMs = Math.min(moment.timeMs, period.untilMs);
  try {
    const again = chooseMoment(repository, catalog, { timeMs, chain: span.chain });
    return again.bases[0] === bases[0] ? { "to-time": timeText(timeMs) } : byRevision;
  } catch (error) {
    // The clock has shown that time twice.
    if (error instanceof RepositoryError) return byRevision;
    throw error;
  }
}

interface Announced {
  readonly wanted: Wanted;
  readonly moment: Moment;
  readonly reached: Reached;
  /** The command writes this state somewhere, and does not only print it. */
  readonly writes?: boolean | undefined;
}

const pointFlags = (chain: number, revision: number): string => `--chain=${chain} --to-revision=${revision}`;

/**
 * Says on standard error which restore point is used, and what the user must know about it.
 * @throws RepositoryError if the command would write the state after a loss, which the user has not named
 */
export async function announceMoment({ io }: Tool, opened: Opened, announced: Announced): Promise<void> {
  const { repository, catalog } = opened;
  const { wanted, moment, reached, writes } = announced;
  const isLatest = (wanted.timeMs ?? wanted.revision ?? wanted.chain) === undefined;
  const full = isLatest ? await pointBeforeLoss(opened, reached) : undefined;
  const loss =
    full && `the latest restore point has ${keyCountText(reached.keys.count)}, far fewer than the ${full.count} before`;
  if (full && writes) {
    const before = `add \`${pointFlags(full.chain, full.revision)}\` for the restore point before the loss`;
    const latest = `\`${pointFlags(moment.span.chain, reached.revision)}\` for the latest`;
    throw new RepositoryError(`${loss}: ${before}, or ${latest}`);
  }

  const { chain, bases, periods } = moment.span;
  const endMs = (moment.period ?? periods.at(-1)!).untilMs;
  const asOfMs = wanted.revision === undefined ? Math.min(moment.timeMs, endMs) : reached.timeMs;
  const source = `${terminalText(repository.location)} (chain ${chain}, cluster ${bases[0]!.clusterId})`;
  const isLate = wanted.revision !== undefined && reached.earliestMs !== undefined;
  const when = isLate ? `made ${whenText(asOfMs, reached.earliestMs)}` : `as of ${timeText(asOfMs)}`;
  report(io.err, sentence(`Using revision ${reached.revision} of ${source}, ${when} (time zone ${zoneText()}).`));
  if (full) report(io.err, warning(`${loss}: ${pointFlags(full.chain, full.revision)}`));
  for (const line of remarksOn(catalog, moment, reached, isLatest)) report(io.err, warning(`${line}`));
}

/** An earlier base and its changes lead to the same keys, so a damaged one need not stop a restore. */
export async function fromNewestBase<T>(
  context: Tool,
  { repository, catalog }: Opened,
  moment: Moment,
  read: (base: Base, job: JobOptions) => Promise<T>,
): Promise<T> {
  for (const [at, base] of moment.bases.entries()) {
    try {
      return await runJob(context, (job) => read(base, job));
    } catch (error) {
      if (!(error instanceof UnusableBaseError)) throw error;
      const earlier = moment.bases[at + 1];
      if (!earlier) {
        const span = catalog.spans[catalog.spans.indexOf(moment.span) - 1];
        const last = span && endText(span);
        throw new RepositoryError(
          `${error.message}; ${last ?? "nothing before the next base snapshot can be restored"}`,
        );
      }
      const auth = earlier.auth === base.auth ? "" : ", with the users and roles of that time";
      report(context.io.err, warning(`${error.message}; using the base of ${timeText(earlier.timeMs)}${auth}.`));
    }
  }
  throw new RepositoryError(`${repository.location} has no base snapshot before that restore point`);
}
