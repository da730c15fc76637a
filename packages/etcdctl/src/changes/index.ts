// What `revert` and `import` share: their options, and the presentation of a run of the undo.
import {
  badArgs,
  ERROR,
  ExitError,
  exitSilently,
  type Flags,
  keyCountText,
  type Progress,
  startProgress,
} from "@etcd-ts/cli";
import { parseObjectName, readEncryptionConfig } from "@etcd-ts/kubernetes";
import {
  type ChangeOptions,
  type Connection,
  type KubernetesOptions,
  type Outcome,
  type Plan,
  Run,
  type WantedState,
} from "@etcd-ts/undo";
import { isConfirmed, shouldConfirm } from "../args/confirm.ts";
import { requireNotBoth } from "../args/keys.ts";
import { type CommandContext, type Connected, connectForBulk } from "../context.ts";
import { programWords } from "../contexts/apply.ts";
import { errorText, withConsequence } from "../errors.ts";
import { INTERRUPTED } from "../exit.ts";
import { explainedFailure } from "../failure/outage.ts";
import { memberKeys } from "../sources/cluster-keys.ts";
import type { changeFlags } from "./flags.ts";
import { printPreview, printShortPreview } from "./preview.ts";
import { failureOf, verdictJson, verdictText } from "./verdict.ts";

interface CommandOptions extends Omit<ChangeOptions, "env" | "program" | "firstTimeoutMs"> {
  /** Returns the flags with which the user can choose a part of the changes. */
  readonly choosingFlags?: (plan: Plan) => string | undefined;
  /** Set if keys may be deleted only after a typed yes. Returns lines with the commands that go on without one. */
  readonly waysWithoutAsking?: (() => string) | undefined;
  /** The error if a key is skipped for its lease. Without this, such a key counts as expired. */
  readonly endedLeasesError?: string | undefined;
  /** The command makes its first request before the plan, which therefore waits as long as all later requests. */
  readonly readsFirst?: boolean;
}

/**
 * Reads {@link changeFlags}.
 * @param mayAsk false if standard input is the source, and so cannot answer a question
 * @throws ExitError
 */
export function changeOptions(context: CommandContext, { mayAsk }: { readonly mayAsk: boolean }): CommandOptions {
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

/** Reads --etcd-prefix, and the file of --encryption-config. @param excluded the values of --exclude @throws ExitError */
export async function kubernetesOptions(
  { flags, io }: CommandContext,
  excluded: readonly string[] = [],
): Promise<KubernetesOptions> {
  // The API server also accepts a prefix without the first slash, or with a last one.
  const prefix = `/${flags.string("etcd-prefix")}`.replace(/\/+/g, "/").replace(/\/$/, "");
  return {
    report: (line) => io.err.write(`${line}\n`),
    prefix: flags.changed("etcd-prefix") ? prefix : undefined,
    excluded: excluded.map((text) => parseObjectName(text, { flag: "exclude", needsName: false })),
    encryption: await readEncryptionConfig(flags.string("encryption-config")),
  };
}

/** Connects, and checks the output format. Call it before reading a source. @throws ExitError */
export async function connectForChanges(context: CommandContext, { isDryRun }: CommandOptions): Promise<Connected> {
  const connected = await connectForBulk(context);
  try {
    connected.printer.require(isDryRun ? "preview" : "changed");
    return connected;
  } catch (error) {
    await connected[Symbol.asyncDispose]();
    throw error;
  }
}

export const connectionOf = (connected: Connected): Connection => ({ ...connected, keys: memberKeys(connected) });

/** Returns the options that come from the command's environment. */
export const surroundingsOf = (context: CommandContext): Pick<ChangeOptions, "env" | "program" | "firstTimeoutMs"> => ({
  env: context.io.env,
  program: programWords(context),
  firstTimeoutMs: context.flags.milliseconds("command-timeout"),
});

/**
 * Makes the changes or, in a dry run, prints them.
 * @throws ExitError if the run stops early, or skips keys that other clients have changed
 */
export async function makeChanges(
  context: CommandContext,
  connected: Connected,
  prepare: (connection: Connection) => Promise<WantedState & Partial<Disposable>>,
  options: CommandOptions,
): Promise<void> {
  const { io } = context;
  const connection = connectionOf(connected);
  let progress: Progress | undefined;
  const showing = async <T>(text: string, work: () => Promise<T>): Promise<T> => {
    progress = await startProgress(io, text);
    return await work().finally(() => progress?.stop());
  };
  const listener = {
    report: (line: string) => io.err.write(`${line}\n`),
    onProgress: (text: string) => progress?.update(text),
  };
  const unchanged = async (error: unknown): Promise<never> => {
    throw withConsequence(await explainedFailure(connected, error), "nothing was changed");
  };
  const wanted = await prepare(connection).catch(unchanged);
  using _values = { [Symbol.dispose]: () => wanted[Symbol.dispose]?.() };
  const surroundings = surroundingsOf(context);
  const firstTimeoutMs = options.readsFirst ? connected.timeoutMs : surroundings.firstTimeoutMs;
  const all = { ...options, ...surroundings, firstTimeoutMs, ...listener };
  using run = await showing("Comparing keys", () => Run.plan(connection, wanted, all)).catch(unchanged);
  const { plan } = run;
  const summary = `put ${keyCountText(plan.counts.put)} and delete ${keyCountText(plan.counts.deleted)}`;
  const ways = plan.counts.deleted > 0 ? options.waysWithoutAsking?.() : undefined;
  if (options.isDryRun) {
    // First, because a reader may pause the output for longer than the connection lasts.
    const verdict = await run.verdict();
    await printPreview(connected.printer, plan, wanted);
    io.err.write(`This would ${summary}.\n${ways ?? ""}`);
    const failure = verdict ? failureOf(verdict) : run.hasEndedLeases && options.endedLeasesError;
    return io.err.write(
      `${verdict ? verdictText(verdict, true) : ""}${failure ? `Warning: afterwards, ${failure}\n` : ""}`,
    );
  }
  if (ways && !options.asks) {
    io.err.write(ways);
    const problem = `this would delete ${keyCountText(plan.counts.deleted)} that the source lacks, which needs --delete`;
    throw new ExitError(ERROR, `${problem}; nothing was changed`);
  }
  if (plan.size > 0 && options.asks) {
    await printShortPreview(context, plan, wanted);
    const choosing = options.choosingFlags?.(plan);
    if (choosing) io.err.write(`To write only a part, answer no and add ${choosing}.\n`);
    if (!(await isConfirmed(context, `Do you want to ${summary}?`))) {
      io.err.write("Nothing was changed.\n");
      throw exitSilently(ERROR, "nothing was changed");
    }
  }
  const signal = io.catchSignals();
  const outcome = await showing("Changing keys", () => run.carryOut(signal));
  const { put, deleted, conflicts, undo, stopped, verdict } = outcome;
  connected.printer.print("changed", {
    ...{ put, deleted, conflicts },
    ...(undo && { undoRevision: undo.revision }),
    ...(stopped && { left: stopped.left, unconfirmed: stopped.unconfirmed }),
    ...(verdict && { verdict: verdictJson(verdict) }),
  });
  io.err.write(`${undo?.text ?? ""}${verdict ? verdictText(verdict, false) : ""}`);
  const failure = await failureOfRun(connected, outcome, { signal, isGuarded: options.unchangedSince !== undefined });
  if (failure) throw failure;
  if (run.hasEndedLeases && options.endedLeasesError) throw new ExitError(ERROR, options.endedLeasesError);
}

/** Returns why a run has not done all that was wanted, with the next step. */
export async function failureOfRun(
  connected: Connected,
  { stopped, verdict, conflicts, unchangedSince, isRemembered }: Outcome,
  { signal, isGuarded }: { readonly signal: AbortSignal; readonly isGuarded: boolean },
): Promise<ExitError | undefined> {
  const guard = `--unchanged-since=${unchangedSince}`;
  if (stopped) {
    const { error, left, unconfirmed } = stopped;
    const again = isRemembered ? `the same command again (elsewhere, with ${guard})` : `it again with ${guard}`;
    const unknown = unconfirmed > 0 ? `, of which ${unconfirmed} may have been written` : "";
    const reason = signal.aborted ? "interrupted" : errorText(await explainedFailure(connected, error));
    const text = `${reason}; stopped with ${keyCountText(left)} left${unknown}; to finish, run ${again}`;
    return new ExitError(signal.aborted ? INTERRUPTED : ERROR, text, { cause: error });
  }
  const advice = isRemembered
    ? "; to write them too, add --overwrite"
    : `; to keep them, add ${guard} to any further run`;
  const skipped = `skipped ${keyCountText(conflicts)} that other clients have changed${isGuarded ? "" : advice}`;
  const failure = verdict ? failureOf(verdict) : conflicts > 0 && skipped;
  return failure ? new ExitError(ERROR, failure) : undefined;
}
