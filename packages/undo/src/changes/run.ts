// Brings keys to a wanted state, wherever that comes from. First reads and checks everything and makes a plan, which the
// caller can show; then writes it. A run either finishes or says what it has done.
import { setTimeout as delay } from "node:timers/promises";
import { aborted, badArgs, fromBytes, type Io, keyCountText, keyText, Rate } from "@etcd-ts/cli";
import { KV } from "@etcd-ts/client/wire";
import { isKubernetes } from "@etcd-ts/kubernetes";
import { errorText } from "@etcd-ts/sources";
import type { Connection, Listener } from "../connection.ts";
import { Journal } from "./journal.ts";
import { Leases } from "./leases.ts";
import { OwnWrites } from "./own-writes.ts";
import { differences, Plan } from "./plan.ts";
import { rehearse } from "./rehearse.ts";
import { Transactions } from "./transactions.ts";
import { undoText } from "./undo.ts";
import type { Verdict, WantedState } from "./wanted.ts";
import { Writer } from "./writer.ts";

/** After a signal, the answer to the last request is awaited for this long. */
const LAST_ANSWER_MS = 2_000;
/** A plan of this size announces its revision, in case the process is killed. */
const LONG_PLAN_KEYS = 1_000;

export interface ChangeOptions {
  readonly isDryRun: boolean;
  /** Whether the user sees the plan, and is asked, before the first write. */
  readonly asks?: boolean;
  readonly keepsExisting: boolean;
  /** `skip`, `detach` or `grant`. */
  readonly endedLeases: string;
  /** Keys per second; 0 for no limit. */
  readonly rate: number;
  /** Keys that have changed after this revision are skipped. */
  readonly unchangedSince: number | undefined;
  /** Ignores an earlier run of the same job. */
  readonly overwrites: boolean;
  /** Names the folder in which an unfinished run is remembered. */
  readonly env: Io["env"];
  /** The first words of a command that reaches this cluster. */
  readonly program: readonly string[];
  /** Nothing is lost yet at the first request, so it need not wait as long as the later ones. */
  readonly firstTimeoutMs: number;
}

export interface Outcome {
  readonly put: number;
  readonly deleted: number;
  /** Number of keys that were skipped, because other clients have changed them. */
  readonly conflicts: number;
  /** Undefined if nothing was written. `text` is empty or has lines with a command. */
  readonly undo: { readonly revision: number; readonly text: string } | undefined;
  readonly verdict: Verdict | undefined;
  /** Set if the run has not come to its end. */
  readonly stopped: { readonly error: unknown; readonly left: number; readonly unconfirmed: number } | undefined;
  /** The value of `unchangedSince` with which another run skips the same keys. */
  readonly unchangedSince: number;
  /** Whether the next run on this machine does so by itself. */
  readonly isRemembered: boolean;
}

type Options = ChangeOptions & Listener;

export class Run implements Disposable {
  readonly #connection: Connection;
  readonly #wanted: WantedState;
  readonly #options: Options;
  readonly #transactions: Transactions;
  readonly #leases: Leases;
  readonly #journal: Journal;
  readonly #unchangedSince: number;
  #conflicts = 0;
  /** The revision at which this run began. */
  readonly revision: number;
  plan: Plan;
  /** Whether the lease of a wanted key has ended. */
  hasEndedLeases = false;

  /** Makes the plan, and changes nothing. @throws ExitError if the changes cannot be made */
  static async plan(connection: Connection, wanted: WantedState, options: Options): Promise<Run> {
    const request = { key: wanted.readableKey, keysOnly: true };
    const { header } = await connection.client.call(KV.methods.range, request, { timeoutMs: options.firstTimeoutMs });
    const run = new Run(connection, wanted, options, header ?? { clusterId: 0n, revision: 0 });
    try {
      await run.#fill();
      return run;
    } catch (error) {
      run[Symbol.dispose]();
      throw error;
    }
  }

  private constructor(
    connection: Connection,
    wanted: WantedState,
    options: Options,
    { clusterId, revision }: { readonly clusterId: bigint; readonly revision: number },
  ) {
    const given = options.unchangedSince ?? 0;
    if (given > revision) throw badArgs(`--unchanged-since=${given} is after the current revision, ${revision}`);
    this.#connection = connection;
    this.#wanted = wanted;
    this.#options = options;
    this.revision = revision;
    this.#journal = new Journal(options.env, { id: `${clusterId} ${wanted.id}`, revision, isNew: options.overwrites });
    const { earlierRevision } = this.#journal;
    if (earlierRevision !== undefined)
      options.report(`Continuing the run that began at revision ${earlierRevision}; --overwrite starts over.`);
    this.#transactions = new Transactions(connection);
    this.#leases = new Leases(connection, options.endedLeases);
    this.#unchangedSince = given || (earlierRevision ?? revision);
    this.plan = this.#emptyPlan();
  }

  #emptyPlan(): Plan {
    const { isDryRun, asks = false } = this.#options;
    return new Plan({ keepsReplaced: isDryRun || asks });
  }

  async #fill(): Promise<void> {
    const [wanted, journal, { report, onProgress, keepsExisting }] = [this.#wanted, this.#journal, this.#options];
    const found = differences(
      wanted,
      { transactions: this.#transactions, leases: this.#leases },
      {
        revision: this.revision,
        unchangedSince: this.#unchangedSince,
        keepsExisting: wanted.keepsExisting ?? keepsExisting,
        wasSkipped: (key) =>
          journal.wasSkipped(key) || (!this.#options.overwrites && wanted.isChangedByOthers?.(key) === true),
      },
    );
    for await (const { change, isProtected } of found) {
      // A watcher of Kubernetes resumes after the last revision of which it has seen an event, and would miss the rest.
      const isAlone = isKubernetes(change.kv) || (change.prevKv !== undefined && isKubernetes(change.prevKv));
      if (isProtected) this.#skip(change.kv.key);
      else this.plan.add(change, isAlone);
      if (this.plan.size % 100 === 0) onProgress?.(`Comparing keys: ${this.plan.size} to change`);
    }
    const arrangement = await wanted.arrange?.(() => this.plan.keyChanges());
    if (arrangement) {
      using draft = this.plan;
      this.plan = this.#emptyPlan();
      this.plan.addArranged(draft, arrangement);
    }
    await rehearse(this.#connection, this.#transactions, this.plan);
    this.#reportLeases();
    if (this.plan.counts.alone > 0) {
      report(
        `Warning: this changes ${keyCountText(this.plan.counts.alone)} directly, bypassing the Kubernetes API server with ` +
          "its validation and webhooks. Each key gets its own revision, so that no watcher misses one.",
      );
    }
  }

  #skip(key: Uint8Array): void {
    this.#conflicts++;
    this.#options.report(`${keyText(key)}: skipped, because another client has changed it`);
  }

  #reportLeases(): void {
    const warning = this.#leases.takeWarning();
    if (warning === "") return;
    this.hasEndedLeases = true;
    this.#options.report(warning);
  }

  /** Reads back what the cluster has or, in a dry run, would have. Undefined unless the wanted state can be judged. */
  async verdict(): Promise<Verdict | undefined> {
    if (!this.#wanted.judge) return undefined;
    const written = new Set(Array.from(this.plan.keyChanges(), ({ key }) => fromBytes(key)));
    const excluded = this.plan.arrangement?.excluded ?? new Set<string>();
    return await this.#wanted
      .judge({ written, excluded, isDryRun: this.#options.isDryRun })
      .catch((error: unknown) => ({
        keys: [],
        problem: `the result cannot be read back: ${errorText(error)}; run the same command again`,
      }));
  }

  /** Writes the plan, until the signal is aborted. */
  async carryOut(signal: AbortSignal): Promise<Outcome> {
    const [{ plan }, journal, { report, onProgress, rate }] = [this, this.#journal, this.#options];
    const before = journal.earlierRevision ?? this.revision;
    const unchangedSince = Math.min(before, this.#unchangedSince);
    if (plan.size + this.#conflicts > 0) journal.begin(unchangedSince);
    if (plan.size >= LONG_PLAN_KEYS) report(`Changing ${keyCountText(plan.size)} of revision ${before}.`);
    const ownWrites = new OwnWrites(this.revision, journal.records, (record) => journal.addRecord(record));
    if (plan.span) ownWrites.begin(plan.span);
    const writer = new Writer({
      ownWrites,
      transactions: this.#transactions,
      leases: this.#leases,
      signal,
      rate: new Rate(rate),
      patienceMs: this.#connection.timeoutMs,
      ignoresUpdates: this.#wanted.ignoresUpdates ?? false,
      isOrdered: this.#wanted.isOrdered ?? false,
      onProgress: (changed) => onProgress?.(`Changed ${changed} of ${keyCountText(plan.size)}`),
      onConflict: (key) => {
        this.#skip(key);
        journal.addSkipped(key);
      },
    });
    const givenUp = aborted(signal).then(() => delay(LAST_ANSWER_MS, { error: signal.reason }, { ref: false }));
    const written = writer.write(plan).then(
      () => undefined,
      (error: unknown) => ({ error }),
    );
    const failure = await Promise.race([written, givenUp]);

    const { counts, unconfirmed } = writer;
    const hasWritten = counts.put + counts.deleted + unconfirmed > 0;
    const isFinished = !failure || (!hasWritten && journal.earlierRevision === undefined);
    const verdict = failure ? undefined : await this.verdict();
    // The last request of an earlier run may have left nothing to write.
    const undo = hasWritten || ownWrites.hasUnanswered ? await this.#undo(ownWrites, before, !failure) : undefined;
    if (isFinished && (this.#conflicts === 0 || verdict)) journal.remove();
    this.#reportLeases();
    return {
      ...counts,
      conflicts: this.#conflicts,
      stopped: failure && { ...failure, left: plan.size - writer.settled, unconfirmed },
      undo,
      verdict,
      unchangedSince,
      isRemembered: journal.isSaved,
    };
  }

  /** @param isReachable false for a run that has stopped, because the cluster may be out of reach */
  async #undo(ownWrites: OwnWrites, before: number, isReachable: boolean): Promise<Outcome["undo"]> {
    if (this.#wanted.undoText) {
      const text = isReachable ? await this.#wanted.undoText(before).catch(() => "") : "";
      return { revision: before, text };
    }

    // After a failure, the text says that the undo leaves those requests out.
    if (isReachable) await ownWrites.resolve(this.#transactions).catch(() => {});
    const { span, ranges, hasUnanswered } = ownWrites;
    const revision = ranges[0] ? ranges[0][0] - 1 : before;
    if (!span) return undefined;
    const isKept =
      !isReachable || (await this.#transactions.readUnlessCompacted([span.first], revision).catch(() => true));
    const text = isKept
      ? undoText({ span, ranges, hasUnanswered }, this.#options.program)
      : `This cannot be undone with revert: revision ${revision} has been compacted.\n`;
    return { revision, text };
  }

  [Symbol.dispose](): void {
    this.plan[Symbol.dispose]();
  }
}
