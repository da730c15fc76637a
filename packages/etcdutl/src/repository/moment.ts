// A moment of a repository as the source of a command.
import { terminalText } from "@etcd-ts/cli";
import { chooseMoment, endText, type Moment, RepositoryError, timeText, wantedMoment, zoneText } from "@etcd-ts/backup";
import type { CommandContext } from "../context.ts";
import { runJob } from "../run-job.ts";
import { type Opened, withRepository } from "./open.ts";
import { remarksOn } from "./remarks.ts";
import { type Replayed, replay, UnusableBaseError } from "./replay.ts";

export interface Chosen {
  readonly chain: number;
  readonly revision: number;
  readonly timeMs: number;
  /** The cluster's quota, if the backup has recorded it; -1 if it was disabled. */
  readonly quotaBytes?: number | undefined;
}

/**
 * Calls `use` with a snapshot of the moment that the flags select, and says on standard error which one that is.
 * @param options.flagPrefix `to` for --to-time and --to-revision
 */
export function withMoment<T>(
  context: CommandContext,
  location: string,
  { folder, flagPrefix }: { readonly folder: string; readonly flagPrefix: string },
  use: (file: string, chosen: Chosen) => T | Promise<T>,
): Promise<T> {
  const { command, flags, io } = context;
  const wanted = command.findFlag("--to-time") ? wantedMoment(flags, flagPrefix) : {};
  return withRepository(context, location, async (opened) => {
    const moment = chooseMoment(opened.repository, opened.catalog, wanted);
    const replayed = await replayFromNewestBase(context, opened, moment, folder);
    const { revision, timeMs } = replayed;
    using file = replayed.file;
    const { chain, bases, periods } = moment.span;
    const endMs = (moment.period ?? periods.at(-1)!).untilMs;
    const asOfMs = wanted.revision === undefined ? Math.min(moment.timeMs, endMs) : timeMs;
    const source = `${terminalText(location)} (chain ${chain}, cluster ${bases[0]!.clusterId})`;
    io.err.write(`Using revision ${revision} of ${source}, as of ${timeText(asOfMs)} (time zone ${zoneText()}).\n`);
    const isLatest = (wanted.timeMs ?? wanted.revision ?? wanted.chain) === undefined;
    for (const line of remarksOn(opened.catalog, moment, replayed, isLatest))
      io.err.write(`Warning: ${terminalText(line)}\n`);
    return await use(file.path, { chain, revision, timeMs, quotaBytes: moment.bases[0]?.quotaBytes });
  });
}

/** An earlier base and its changes lead to the same keys, so a damaged one need not stop a restore. */
async function replayFromNewestBase(
  context: CommandContext,
  { repository, catalog }: Opened,
  moment: Moment,
  folder: string,
): Promise<Replayed> {
  for (const [at, base] of moment.bases.entries()) {
    try {
      return await runJob(context, (job) => replay({ ...moment, repository, base, folder, job }));
    } catch (error) {
      if (!(error instanceof UnusableBaseError)) throw error;
      const earlier = moment.bases[at + 1];
      if (!earlier) {
        const span = catalog.spans[catalog.spans.indexOf(moment.span) - 1];
        const last = span && endText(span);
        throw new RepositoryError(`${error.message}; ${last ?? "no moment before the next base can be restored"}`);
      }
      const auth = earlier.auth === base.auth ? "" : ", with the users and roles of that time";
      context.io.err.write(
        `Warning: ${terminalText(error.message)}; using the base of ${timeText(earlier.timeMs)}${auth}.\n`,
      );
    }
  }
  throw new RepositoryError(`${repository.location} has no base before that moment`);
}
