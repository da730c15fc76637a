// Brings keys to a wanted state, wherever that comes from. First reads and checks everything and makes a plan; then
// prints the plan or, after confirmation, writes it. A run either finishes or says what it has done.
import { setTimeout as delay } from "node:timers/promises";
import {
  badArgs,
  ERROR,
  ExitError,
  exitSilently,
  type Flags,
  flag,
  fromBytes,
  keyText,
  startProgress,
} from "@etcd-ts/cli";
import { aborted } from "../failure/aborted.ts";
import { isConfirmed, shouldConfirm } from "../args/confirm.ts";
import { type CommandContext, type Connected, connectForBulk } from "../context.ts";
import { programWords } from "../contexts/apply.ts";
import { errorText, withConsequence } from "../errors.ts";
import { INTERRUPTED } from "../exit.ts";
import { keyCountText, requireNotBoth } from "../args/keys.ts";
import { currentHeader } from "../bulk/current-header.ts";
import { explainedFailure } from "../failure/outage.ts";
import { Rate } from "../bulk/rate.ts";
import { Journal } from "./journal.ts";
import { Leases } from "./leases.ts";
import { differences, Plan, type Span, widened } from "./plan.ts";
import { printPreview } from "./preview.ts";
import { rehearse } from "./rehearse.ts";
import { Transactions } from "./transactions.ts";
import { undoText } from "./undo.ts";
import type { Verdict, WantedState } from "./wanted.ts";
import { Writer } from "./writer.ts";

export { Transactions } from "./transactions.ts";
export { GROUP_KEYS, type Judging, type Verdict, type WantedKey, type WantedState } from "./wanted.ts";

/** After a signal, the answer to the last request is awaited for this long. */
const LAST_ANSWER_MS = 2_000;
/** A plan of this size announces its revision, in case the process is killed. */
const LONG_PLAN_KEYS = 1_000;

/** @param leaseChoices what can be done with keys whose lease has ended, in addition to skipping them */
export const changeFlags = (...leaseChoices: readonly string[]) => [
  flag.bool("dry-run", "print the changes without making them"),
  flag.bool("keep-existing", "only restore missing keys; leave existing keys unchanged"),
  flag.string("ended-leases", `what to do with a key whose lease no longer exists: skip, ${leaseChoices.join(", ")}`, {
    default: "skip",
    values: ["skip", ...leaseChoices],
  }),
  flag.uint("rate", "maximum number of keys to write per second; 0 means no limit"),
  flag.uint("unchanged-since", "skip keys that have changed after this revision"),
  flag.bool("overwrite", "also write the keys that have changed since an earlier run of the same command"),
  flag.bool("yes", "do not ask for confirmation on a terminal"),
];

export interface ChangeOptions {
  readonly isDryRun: boolean;
  readonly keepsExisting: boolean;
  /** A value of --ended-leases. */
  readonly endedLeases: string;
  /** Keys per second; 0 for no limit. */
  readonly rate: number;
  /** Keys that have changed after this revision are skipped. */
  readonly unchangedSince: number | undefined;
  readonly overwrites: boolean;
  /** Whether the user is asked before the first write. */
  readonly asks: boolean;
}

/**
 * Reads {@link changeFlags}.
 * @param mayAsk false if standard input is the source, and so cannot answer a question
 * @throws ExitError
 */
export function changeOptions(context: CommandContext, { mayAsk }: { readonly mayAsk: boolean }): ChangeOptions {
  const { command } = context;
  const flags: Flags<ReturnType<typeof changeFlags>[number]> = context.flags;
  const endedLeases = flags.string("ended-leases");
  if (!command.findFlag("--ended-leases")?.flag.values.includes(endedLeases)) {
    throw badArgs(`unknown value for --ended-leases: ${endedLeases}`);
  }
  requireNotBoth(flags.bool("overwrite"), flags.changed("unchanged-since"), "--overwrite and --unchanged-since");
  return {
    isDryRun: flags.bool("dry-run"),
    keepsExisting: flags.bool("keep-existing"),
    endedLeases,
    rate: flags.number("rate"),
    unchangedSince: flags.changed("unchanged-since") ? flags.number("unchanged-since") : undefined,
    overwrites: flags.bool("overwrite"),
    asks: mayAsk && shouldConfirm(context),
  };
}

/** Connects, and checks the output format. Call it before reading a source. @throws ExitError */
export async function connectForChanges(context: CommandContext, { isDryRun }: ChangeOptions): Promise<Connected> {
  const connected = await connectForBulk(context);
  try {
    connected.printer.require(isDryRun ? "preview" : "changed");
    return connected;
  } catch (error) {
    await connected[Symbol.asyncDispose]();
    throw error;
  }
}

/**
 * Makes the changes or, in a dry run, prints them.
 * @throws ExitError if the run stops early, or skips keys that other clients have changed
 */
export async function makeChanges(
  context: CommandContext,
  connected: Connected,
  wanted: WantedState,
  options: ChangeOptions,
): Promise<void> {
  const { io } = context;
  const { isDryRun } = options;
  using draft = new Plan({ keepsReplaced: isDryRun });
  using arranged = new Plan({ keepsReplaced: isDryRun });
  let run: Run;
  try {
    run = await startRun({ context, connected, wanted, options, plan: draft });
    await fillPlan(run);
    const arrangement = await wanted.arrange?.(() => draft.keyChanges());
    if (arrangement) {
      arranged.addArranged(draft, arrangement);
      run.plan = arranged;
    }
    await rehearse(connected, run.transactions, run.plan);
    // Last, because a reader may pause the output for longer than the connection lasts.
    if (isDryRun) await printPreview(connected.printer, run.plan, wanted);
  } catch (error) {
    throw withConsequence(await explainedFailure(connected, error), "nothing was changed");
  }
  const { plan } = run;
  io.err.write(run.leases.takeWarning());
  if (plan.counts.alone > 0) {
    io.err.write(
      `Warning: this changes ${keyCountText(plan.counts.alone)} directly, bypassing the Kubernetes API server with ` +
        "its validation and webhooks. Each key gets its own revision, so that no watcher misses one.\n",
    );
  }
  const summary = `put ${keyCountText(plan.counts.put)} and delete ${keyCountText(plan.counts.deleted)}`;
  if (isDryRun) {
    io.err.write(`This would ${summary}.\n`);
    const verdict = await verdictOf(run);
    io.err.write(`${verdict?.text ?? ""}${verdict?.failure ? `Warning: afterwards, ${verdict.failure}\n` : ""}`);
    return;
  }
  if (plan.size > 0 && options.asks && !(await isConfirmed(context, `Do you want to ${summary}?`))) {
    io.err.write("Nothing was changed.\n");
    throw exitSilently(ERROR, "nothing was changed");
  }
  await carryOut(run);
}

interface Run {
  readonly context: CommandContext;
  readonly connected: Connected;
  readonly transactions: Transactions;
  readonly leases: Leases;
  readonly journal: Journal;
  readonly wanted: WantedState;
  readonly options: ChangeOptions;
  plan: Plan;
  /** The revision at which this run began. */
  readonly revision: number;
  /** Keys that have changed after this revision are skipped. */
  readonly unchangedSince: number;
  conflicts: number;
  /** The keys that an earlier run may have written; undefined if there was none. */
  earlierSpan?: Span;
}

async function startRun(start: Pick<Run, "context" | "connected" | "wanted" | "options" | "plan">): Promise<Run> {
  const { context, connected, wanted, options } = start;
  const { io } = context;
  const { clusterId, revision } = await currentHeader(context, connected, wanted.readableKey);
  const given = options.unchangedSince ?? 0;
  if (given > revision) throw badArgs(`--unchanged-since=${given} is after the current revision, ${revision}`);
  const journal = new Journal(io.env, { id: `${clusterId} ${wanted.id}`, revision, isNew: options.overwrites });
  const { earlierRevision } = journal;
  if (earlierRevision !== undefined) {
    io.err.write(`Continuing the run that began at revision ${earlierRevision}; --overwrite starts over.\n`);
  }
  const transactions = new Transactions(connected);
  const leases = new Leases(connected, options.endedLeases);
  const unchangedSince = given || (earlierRevision ?? revision);
  return { ...start, transactions, leases, journal, revision, unchangedSince, conflicts: 0 };
}

function skip(run: Run, key: Uint8Array): void {
  run.conflicts++;
  run.context.io.err.write(`${keyText(key)}: skipped, because another client has changed it\n`);
}

async function fillPlan(run: Run): Promise<void> {
  const { context, wanted, plan, journal, revision, unchangedSince } = run;
  const { io } = context;
  const { isKubernetes } = await import("@etcd-ts/kubernetes");
  const wasSkipped = (key: Uint8Array): boolean => journal.wasSkipped(key);
  const onKey = (key: Uint8Array): void => {
    if (journal.earlierRevision !== undefined) run.earlierSpan = widened(run.earlierSpan, key);
  };
  const keepsExisting = wanted.keepsExisting ?? run.options.keepsExisting;
  const options = { revision, unchangedSince, wasSkipped, onKey, keepsExisting };
  const progress = await startProgress(io, "Comparing keys");
  try {
    for await (const { change, isProtected } of differences(wanted, run, options)) {
      if (isProtected) {
        skip(run, change.kv.key);
        continue;
      }
      // A watcher of Kubernetes resumes after the last revision of which it has seen an event, and would miss the rest.
      plan.add(change, isKubernetes(change.kv) || (change.prevKv !== undefined && isKubernetes(change.prevKv)));
      if (plan.size % 100 === 0) progress.update(`Comparing keys: ${plan.size} to change`);
    }
  } finally {
    progress.stop();
  }
}

async function verdictOf({ wanted, plan, options, connected }: Run): Promise<Verdict | undefined> {
  if (!wanted.judge) return undefined;
  const written = new Set(Array.from(plan.keyChanges(), ({ key }) => fromBytes(key)));
  const excluded = plan.arrangement?.excluded ?? new Set<string>();
  return await wanted.judge({ written, excluded, isDryRun: options.isDryRun }).catch(async (error: unknown) => {
    const reason = errorText(await explainedFailure(connected, error));
    return {
      text: "",
      json: { fulfilled: false },
      failure: `the result cannot be read back: ${reason}; run the same command again`,
    };
  });
}

async function carryOut(run: Run): Promise<void> {
  const { context, connected, transactions, leases, journal, plan } = run;
  const { io } = context;
  const before = journal.earlierRevision ?? run.revision;
  if (plan.size + run.conflicts > 0) journal.begin(Math.min(before, run.unchangedSince));
  if (plan.size >= LONG_PLAN_KEYS) io.err.write(`Changing ${keyCountText(plan.size)} of revision ${before}.\n`);
  const signal = io.catchSignals();
  const progress = await startProgress(io, "Changing keys");
  const writer = new Writer({
    transactions,
    leases,
    signal,
    rate: new Rate(run.options.rate),
    patienceMs: connected.timeoutMs,
    ignoresUpdates: run.wanted.ignoresUpdates ?? false,
    onProgress: (changed) => progress.update(`Changed ${changed} of ${keyCountText(plan.size)}`),
    onConflict(key) {
      skip(run, key);
      journal.addSkipped(key);
    },
  });
  const givenUp = aborted(signal).then(() => delay(LAST_ANSWER_MS, { error: signal.reason }, { ref: false }));
  const written = writer.write(plan).then(
    () => undefined,
    (error: unknown) => ({ error }),
  );
  const failure = await Promise.race([written, givenUp]);
  progress.stop();

  const { counts, unconfirmed } = writer;
  const hasWritten = counts.put + counts.deleted + unconfirmed > 0;
  const isFinished = !failure || (!hasWritten && journal.earlierRevision === undefined);
  const verdict = failure ? undefined : await verdictOf(run);
  if (isFinished && (run.conflicts === 0 || verdict)) journal.remove();
  io.err.write(leases.takeWarning());
  const left = plan.size - writer.settled;
  connected.printer.print("changed", {
    ...counts,
    conflicts: run.conflicts,
    ...(hasWritten ? { undoRevision: before } : {}),
    ...(failure ? { left, unconfirmed } : {}),
    ...(verdict ? { verdict: verdict.json } : {}),
  });
  if (hasWritten) io.err.write(await undoAdvice(run, writer, { before, isReachable: !failure }));

  const guard = `--unchanged-since=${Math.min(before, run.unchangedSince)}`;
  const again = journal.isSaved ? `the same command again (elsewhere, with ${guard})` : `it again with ${guard}`;
  if (failure) {
    const unknown = unconfirmed > 0 ? `, of which ${unconfirmed} may have been written` : "";
    const reason = signal.aborted ? "interrupted" : errorText(await explainedFailure(connected, failure.error));
    const text = `${reason}; stopped with ${keyCountText(left)} left${unknown}; to finish, run ${again}`;
    throw new ExitError(signal.aborted ? INTERRUPTED : ERROR, text, { cause: failure.error });
  }
  io.err.write(verdict?.text ?? "");
  if (verdict?.failure) throw new ExitError(ERROR, verdict.failure);
  if (verdict || run.conflicts === 0) return;
  const advice =
    run.options.unchangedSince !== undefined
      ? ""
      : journal.isSaved
        ? "; to write them too, add --overwrite"
        : `; to keep them, add ${guard} to any further run`;
  throw new ExitError(ERROR, `skipped ${keyCountText(run.conflicts)} that other clients have changed${advice}`);
}

async function undoAdvice(
  { context, wanted, plan, earlierSpan, transactions }: Run,
  { lastRevision, revisions, unconfirmed }: Writer,
  { before, isReachable }: { readonly before: number; readonly isReachable: boolean },
): Promise<string> {
  // A run that has stopped is finished first; the cluster may be out of reach.
  if (wanted.undoText) return isReachable ? await wanted.undoText(before).catch(() => "") : "";
  const { first, last } = earlierSpan ?? (plan.span as Span);
  const isKept = !isReachable || (await transactions.readUnlessCompacted([first], before).catch(() => true));
  if (!isKept) return `This cannot be undone with revert: revision ${before} has been compacted.\n`;
  const after = unconfirmed > 0 ? undefined : lastRevision;
  return undoText({ first, last, before, after, isShared: lastRevision - before > revisions }, programWords(context));
}
