/**
 * A leader's view of one member's log, which determines how it replicates to that member.
 *
 *            accepted append                     snapshot needed
 *   probe ---------------------> replicate ----+
 *     ^  <---------------------                |
 *     |   rejection, unreachable               v
 *     +------------------------------------ snapshot   (from probe as well)
 *        reported sent or failed, or the follower
 *        acknowledges all compacted entries
 *
 * `probe` sends one append per heartbeat interval, to find out where the logs agree. `replicate` sends entries without
 * waiting for acknowledgements, limited by the inflights. `snapshot` sends nothing.
 * Invariant: match < next.
 */
import { assert } from "../lib/assert.ts";
import type { Inflights } from "./inflights.ts";

export type ProgressState = "probe" | "replicate" | "snapshot";

/** Copy of a leader's progress for one member, which may be the leader itself. */
export type ProgressStatus = Readonly<ReturnType<Progress["status"]>>;

const STATE_NAMES: Readonly<Record<ProgressState, string>> = {
  probe: "StateProbe",
  replicate: "StateReplicate",
  snapshot: "StateSnapshot",
};

export class Progress {
  /** The member's log is known to match the leader's up to this index. */
  match: number;
  /** Index of the next entry to send. */
  next: number;
  state: ProgressState = "probe";
  /** Highest commit index sent to the follower. In `snapshot`, the snapshot's index. */
  sentCommit = 0;
  /** In `snapshot`, the index of the snapshot in flight; otherwise 0. */
  pendingSnapshot = 0;
  /** True if a message was received since the last CheckQuorum. Always true for the leader itself. */
  isRecentlyActive: boolean;
  /** The leader's tick at the last message from this member; undefined until the first message or quorum check. */
  heardAtTick: number | undefined;
  /** Only a heartbeat response causes a MsgApp, because a probe is in flight or the window is full. */
  isAppendPaused = false;
  isLearner: boolean;
  readonly inflights: Inflights;

  constructor(init: Pick<Progress, "match" | "next" | "inflights" | "isLearner" | "isRecentlyActive">) {
    this.match = init.match;
    this.next = init.next;
    this.inflights = init.inflights;
    this.isLearner = init.isLearner;
    this.isRecentlyActive = init.isRecentlyActive;
  }

  /** Copies the progress for a configuration change, which modifies only `isLearner`. The inflights are shared. */
  clone(): Progress {
    return Object.assign(new Progress(this), this);
  }

  #enter(state: ProgressState): void {
    this.isAppendPaused = false;
    this.pendingSnapshot = 0;
    this.state = state;
    this.inflights.reset();
  }

  /** Enters `probe`. When leaving `snapshot`, assumes that the follower has received the pending snapshot. */
  becomeProbe(): void {
    const from = this.state === "snapshot" ? Math.max(this.match, this.pendingSnapshot) : this.match;
    this.#enter("probe");
    this.next = from + 1;
    this.sentCommit = Math.min(this.sentCommit, this.next - 1);
  }

  becomeReplicate(): void {
    this.#enter("replicate");
    this.next = this.match + 1;
  }

  becomeSnapshot(index: number): void {
    this.#enter("snapshot");
    this.pendingSnapshot = index;
    this.next = index + 1;
    this.sentCommit = index;
  }

  /** Records an append with this number of entries. */
  sentEntries(count: number): void {
    assert(this.state !== "snapshot", "sending append in unhandled state StateSnapshot");
    if (this.state === "replicate") {
      if (count > 0) {
        this.next += count;
        this.inflights.add(this.next - 1);
      }
      // The message that fills the window also serves as a probe.
      this.isAppendPaused = this.inflights.isFull;
    } else if (count > 0) this.isAppendPaused = true;
  }

  /** Returns whether sending `commit` could advance the follower's commit index beyond what was already sent. */
  canBumpCommit(commit: number): boolean {
    return commit > this.sentCommit && this.sentCommit < this.next - 1;
  }

  /** Records that the follower has acknowledged entries up to `index`. Returns whether `match` advanced. */
  maybeUpdate(index: number): boolean {
    if (index <= this.match) return false;
    this.match = index;
    this.next = Math.max(this.next, index + 1);
    this.isAppendPaused = false;
    return true;
  }

  /**
   * Records that the follower rejected the append after index `rejected`, with the hint that the logs may agree up to
   * `hint`. Returns false if the rejection is outdated or a duplicate.
   */
  maybeDecreaseTo(rejected: number, hint: number): boolean {
    if (this.state === "replicate") {
      if (rejected <= this.match) return false;
      this.next = this.match + 1;
      this.sentCommit = Math.min(this.sentCommit, this.next - 1);
      return true;
    }
    // Only one probe is in flight at a time, so another index belongs to an older probe.
    if (this.next - 1 !== rejected) return false;
    this.next = Math.max(Math.min(rejected, hint + 1), this.match + 1);
    this.sentCommit = Math.min(this.sentCommit, this.next - 1);
    this.isAppendPaused = false;
    return true;
  }

  get isPaused(): boolean {
    return this.state === "snapshot" || this.isAppendPaused;
  }

  status() {
    return {
      match: this.match,
      next: this.next,
      state: this.state,
      isLearner: this.isLearner,
      isRecentlyActive: this.isRecentlyActive,
      isPaused: this.isPaused,
      pendingSnapshot: this.pendingSnapshot,
      inflightMessages: this.inflights.count,
      isInflightFull: this.inflights.isFull,
    };
  }

  toString(): string {
    return progressText(this.status());
  }
}

export function progressText(status: ProgressStatus): string {
  let text = `${STATE_NAMES[status.state]} match=${status.match} next=${status.next}`;
  if (status.isLearner) text += " learner";
  if (status.isPaused) text += " paused";
  if (status.pendingSnapshot > 0) text += ` pendingSnap=${status.pendingSnapshot}`;
  if (!status.isRecentlyActive) text += " inactive";
  if (status.inflightMessages > 0) {
    text += ` inflight=${status.inflightMessages}`;
    if (status.isInflightFull) text += "[full]";
  }
  return text;
}

/** Formats one line per member, in the order of the map. */
export function progressMapText(progress: ReadonlyMap<bigint, ProgressStatus>): string {
  let text = "";
  for (const [id, status] of progress) text += `${id}: ${progressText(status)}\n`;
  return text;
}
