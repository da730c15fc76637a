/**
 * Ends a job that a signal has cancelled. Each of its processes gets the signal unless it is known to have it already,
 * because a second one would cut its clean-up short. Whatever a process leaves behind gets SIGTERM, by the same rule.
 */
import fs from "node:fs";
import type { ChildEnd } from "@etcd-ts/cli";
import { sleep } from "@etcd-ts/client/internal";
import { type JobProcess, POLL_MS, processNames, type Tree } from "./process-tree.ts";
import { type Arrival, SignalWatch } from "./signal-watch.ts";

/** A command that one of these has ended was cancelled too, even if the signal went to it alone. */
const CANCELLING: readonly string[] = ["SIGHUP", "SIGINT", "SIGQUIT", "SIGTERM", "SIGKILL"];
/** How long the processes may take after SIGTERM before they are named, and how long a doubtful one is spared. */
const PATIENCE_MS = 5_000;
/** On a busy machine, a clean-up can begin this many ticks of 10 ms before the signal is noticed. */
const LAG_TICKS = 4;
/** A supervisor that signals each process misses those that are newer than its list, which may be this old. */
const LISTING_TICKS = 100;

export class Cancellation implements Disposable {
  readonly #tree: Tree;
  readonly #signals: SignalWatch;
  /** The PIDs that have had SIGTERM. */
  readonly #terminated = new Set<number>();
  readonly #timers: NodeJS.Timeout[] = [];
  #isCancelled = false;
  #reminder: NodeJS.Timeout | undefined;

  constructor(tree: Tree) {
    this.#tree = tree;
    this.#signals = new SignalWatch(
      (uptime) => tree.now(uptime),
      (arrival) => this.#passOn(arrival),
    );
  }

  /** Resolves when the command's other processes have ended too. Those of a job that has ended by itself are left alone. */
  async finish(end: ChildEnd, givenUp: AbortSignal): Promise<void> {
    if (givenUp.aborted || this.#tree.find().length === 0) return;
    await this.#signals.settle();
    if (!this.#isCancelled && !(end.kind === "killed" && CANCELLING.includes(end.signal))) return;

    // A shell ends at a signal without waiting for its children, and those in the background ignore Ctrl-C.
    for (let left = this.#tree.find(); left.length > 0 && !givenUp.aborted; left = this.#tree.find()) {
      this.#send("SIGTERM", this.#leftBehind(left));
      await sleep(POLL_MS);
    }
  }

  #passOn({ name, isForTool, isForGroup, time }: Arrival): void {
    this.#isCancelled = true;
    const all = this.#tree.find();
    const isCommand = ({ pid }: JobProcess): boolean => pid === this.#tree.rootPid;
    if (!isForGroup) {
      // A server takes SIGHUP as the request to reload, which must not end its workers.
      this.#send(name, name === "SIGHUP" ? all.filter(isCommand) : all);
      return;
    }

    const isOlder = (each: JobProcess, ticks: number): boolean => isCommand(each) || each.startedAt < time - ticks;
    // What the job has started since it got the signal is its clean-up.
    const meant = all.filter((each) => isOlder(each, 0));
    const inside = meant.filter(({ isInToolsGroup }) => isInToolsGroup);
    const outside = meant.filter(({ isInToolsGroup }) => !isInToolsGroup);
    if (name === "SIGTERM") this.#noteTerminated(inside);
    // A job that ignores a hangup wants to run on, and a step under `timeout` would end at it all the same.
    if (!isForTool || name === "SIGHUP") return;
    const steps = outside.filter((each) => isOlder(each, LAG_TICKS));
    this.#send(name, steps);

    // The youngest processes get the benefit of the doubt, but not for ever.
    const mayBeMissed = inside.filter((each) => name === "SIGTERM" && !isOlder(each, LISTING_TICKS));
    const mayBeCleanUp = new Set(outside.filter((each) => !steps.includes(each)).map(({ pid }) => pid));
    const endDoubt = (): void => {
      for (const { pid } of mayBeMissed) this.#terminated.delete(pid);
      const remaining = this.#tree.find().filter(({ pid }) => mayBeCleanUp.has(pid));
      this.#tree.signal(name, remaining);
    };
    this.#timers.push(setTimeout(endDoubt, PATIENCE_MS));
  }

  /** Returns the processes that have not had SIGTERM, and that are not the clean-up of one that has. */
  #leftBehind(left: readonly JobProcess[]): JobProcess[] {
    const ending = new Set(left.map(({ pid }) => pid).filter((pid) => this.#terminated.has(pid)));
    // The iteration also visits what it adds.
    for (const parent of ending) for (const { pid, parentPid } of left) if (parentPid === parent) ending.add(pid);
    return left.filter(({ pid }) => !ending.has(pid));
  }

  #send(name: NodeJS.Signals, processes: readonly JobProcess[]): void {
    this.#tree.signal(name, processes);
    if (name === "SIGTERM") this.#noteTerminated(processes);
  }

  #noteTerminated(processes: readonly JobProcess[]): void {
    for (const { pid } of processes) this.#terminated.add(pid);
    this.#reminder ??= setTimeout(() => this.#nameRemaining(), PATIENCE_MS);
  }

  /** Writes in another thread, because a full pipe must not hold up the renewals. */
  #nameRemaining(): void {
    const left = this.#tree.find();
    if (left.length === 0) return;
    const text = `Warning: the job is cancelled, but keeps its lock until these processes have ended: ${processNames(left)}.\n`;
    fs.write(process.stderr.fd, text, () => {});
  }

  [Symbol.dispose](): void {
    this.#signals[Symbol.dispose]();
    for (const timer of [this.#reminder, ...this.#timers]) clearTimeout(timer);
  }
}
