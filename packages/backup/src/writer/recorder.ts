// One round of a backup: asks where the cluster is, waits for the watch to get there, and stores what has arrived.
// Bases and hashes are fetched meanwhile, and stored by a later round.
import { setTimeout as delay } from "node:timers/promises";
import { hexId } from "@etcd-ts/cli";
import type { ResponseHeader } from "@etcd-ts/client/wire";
import { findCompaction } from "@etcd-ts/sources";
import {
  type Alarm,
  AUTH_CHANGED,
  type Base,
  CHANGES_OUTGREW,
  type Checkpoint,
  CLOCK_JUMPED,
  ContentWriter,
  type Coverage,
  DAY_MS,
  HOUR_MS,
  isInTurn,
  type Repository,
} from "../index.ts";
import { Appender } from "./appender.ts";
import { Clock } from "./clock.ts";
import { Follower, type FollowerOptions } from "./follower.ts";
import { LateAnswer } from "./late-answer.ts";
import { LeaseTracker } from "./lease-tracker.ts";
import type { WriterLock } from "./lock.ts";
import { LostObjects } from "./lost-objects.ts";
import { type MassDeletion, MassDeletions } from "./mass-deletions.ts";
import type { Resumption } from "./resume.ts";
import { behindTransfers, type Cluster, contradicts, hadLease, readAuth, readCheckpoint, saveBase } from "./source.ts";
import { Task } from "./task.ts";

/** The stored reason for the first base of a chain. */
const FIRST_BASE = "the chain has no base";
/** Changes that may have waited longer than this for the backup have no reliable time. */
const LATE_MS = 5_000;
const CATCH_UP_WAIT_MS = 500;
/** The changes that have arrived are stored even if the cluster does not answer. */
const PROBE_MS_MAX = 2_000;
/** A round waits this much longer than the timeout of a call, so that it reports a silent member itself. */
const TIMEOUT_SLACK_MS = 500;
/** The changes and the refresh of the lock wait for the comparison with a hash, and must not be late for a lost member. */
const COMPARISON_MS_MAX = { atStart: 10_000, later: 2_000 };
/** The question goes through raft, so an idle cluster is asked less often. */
const AUTH_INTERVAL_MS = { idle: 5_000, busy: 900 };
const MEMBERS_INTERVAL_MS = 5_000;
/** An unchanged cluster proves the time between two runs only up to this length: a longer one may be a wrong clock. */
const BRIDGED_MS_MAX = 2 * DAY_MS;
const LOSS_CHECK_MS_MAX = 5 * 60_000;
/** A backup that is told to stop takes this long for a base with the last change of users. Supervisors wait 30 s. */
const LAST_BASE_MS_MAX = 20_000;

/** Fewer changes than this are replayed so fast that they need no new base, however small the last one is. */
const OUTGROWN_BYTES_MIN = 32 * 2 ** 20;

export interface RecorderOptions {
  readonly cluster: Cluster;
  readonly repository: Repository;
  readonly lock: WriterLock;
  readonly baseIntervalMs: number;
  readonly hashIntervalMs: number;
  /** Time between two rounds. */
  readonly intervalMs: number;
  readonly isOnce: boolean;
  log(line: string): void;
  /** Reports a failure that does not stop the round. */
  warn(error: unknown): void;
  /** Reports an object that has disappeared from the repository. */
  onLoss(loss: string): void;
  onMassDeletion?(deletion: MassDeletion): void;
}

/** Why a chain was begun. */
type Origin = Pick<Base, "chainReason" | "isAfterGap">;

/** What belongs to the chain that is being written. */
interface Current {
  readonly chain: number;
  readonly clusterId: string;
  readonly origin: Origin;
  readonly follower: Follower;
  readonly leases: LeaseTracker;
  readonly deletions: MassDeletions;
  raftTerm: number;
  coverage: Coverage;
  /** The revision at the end of the coverage. */
  coveredRevision: number;
  /** Whether this process has seen the changes since the end of the coverage. */
  isUninterrupted: boolean;
  base: Base | undefined;
  /** Why a base is needed out of turn. */
  wantedBase: string | undefined;
  auth: { readonly text: string; readonly readMs: number; readonly revision: number } | undefined;
  /** When users and roles were last seen to be those of the base. */
  authUnchanged: Base["authUnchanged"];
  alarms: readonly Alarm[] | undefined;
  compactRevision: number | undefined;
  /** The last checkpoint of this run. */
  hashed: { readonly revision: number; readonly atMs: number } | undefined;
}

export class Recorder {
  readonly #options: RecorderOptions;
  readonly #appender: Appender;
  readonly #saving = new Task<Base>();
  readonly #hashing = new Task<Checkpoint>();
  readonly #header = new LateAnswer<{ header: ResponseHeader; knownRevision: number; askedMs: number }>();
  readonly #auth = new LateAnswer<{ text: string; seen: NonNullable<Base["authUnchanged"]> }>();
  /** How long the last header that came in time has taken. */
  #headerMs = 0;
  readonly #clock: Clock;
  readonly #lostObjects: LostObjects;
  readonly #startMs = Date.now();
  #checkedMs = performance.now();
  #membersReadMs = Number.NEGATIVE_INFINITY;
  #current: Current | undefined;
  /** The last hash of the current chain. */
  #lastHash: Checkpoint | undefined;
  /** Whether the cluster has been compared with it since the watch last worked. */
  #isCompared = false;
  /** The appender's `storedBytes` at the first frame of the current base, and of the one that is being saved. */
  readonly #baseStartBytes: { current: number; saving: number };
  /** Time of the last base that was saved in turn. */
  #scheduleMs: number | undefined;
  #nextChain: number;
  #nextOrigin: Origin;
  /** The cluster's revision when it was last asked. */
  clusterRevision = 0;
  chainsBegun = 0;
  /** Whether this run has stored a hash. */
  hasHash = false;

  constructor(options: RecorderOptions, resumption: Resumption) {
    const { last, base, checkpoint, nextChain, reason, changeBytes = 0 } = resumption;
    this.#baseStartBytes = { current: -changeBytes, saving: 0 };
    this.#scheduleMs = resumption.scheduleMs;
    this.#options = options;
    this.#appender = new Appender(options.repository, options.lock, last, options.warn);
    this.#clock = new Clock(this.#appender.coverage?.untilMs);
    this.#lostObjects = new LostObjects(options.repository, options.onLoss);
    if (resumption.loss) this.#lostObjects.add(resumption.loss, resumption.gap);
    this.#lastHash = checkpoint;
    this.#nextChain = nextChain;
    this.#nextOrigin = { chainReason: reason, isAfterGap: true };
    const { chainReason, isAfterGap } = base ?? { chainReason: "the backup was interrupted", isAfterGap: false };
    if (last) this.#open(base, { chainReason, isAfterGap });
  }

  /** The newest durable revision; 0 if there is none. */
  get revision(): number {
    return this.#appender.durable?.lastRevision ?? 0;
  }

  /** The base of the current chain; without one, nothing in the chain can be restored. */
  get base(): Base | undefined {
    return this.#current?.base;
  }

  /** Whether changes are waiting because there was no memory for them. */
  get isFull(): boolean {
    return this.#current?.follower.isFull ?? false;
  }

  /** Whether there is a base, with users, leases and a hash from this run, and no work is under way. */
  get isSettled(): boolean {
    const current = this.#current;
    if (!current?.auth || !current.hashed || !current.leases.isComplete) return false;
    return this.#baseReason(current) === undefined && this.#saving.isIdle && this.#hashing.isIdle;
  }

  /** Whether a base or a hash has failed, and is not tried again at once. */
  get isWaitingToRetry(): boolean {
    return this.#saving.isPausing || this.#hashing.isPausing;
  }

  get isSavingBase(): boolean {
    return this.#saving.isRunning;
  }

  /** Makes the next base replace this one, if it is the newest. */
  distrust(base: Base): void {
    if (this.#current?.base === base) this.#current.base = undefined;
  }

  #open(base: Base | undefined, origin: Origin): Current {
    const { cluster, repository } = this.#options;
    const { client } = cluster;
    const { chain, clusterId, raftTerm, lastRevision, digest, alarms, compactRevision } = this.#appender.last!;
    const openHistory = () => cluster.openHistory(clusterId, (text) => this.#options.warn(new Error(text)));
    const options = {
      client,
      openHistory,
      log: this.#options.log,
      clock: this.#clock,
      hidesValues: repository.isEncrypted,
    };
    const deletions = new MassDeletions({
      isRoutine: cluster.isRoutine,
      hadLease: (key, revision) => hadLease(cluster, key, revision, { timeoutMs: this.#probeMs }),
    });
    const onRevision: FollowerOptions["onRevision"] = (events, timeMs, wasBuffered) =>
      deletions.add(events, timeMs, wasBuffered ? timeMs : Math.min(timeMs, this.#current?.coverage.untilMs ?? timeMs));
    const follower = new Follower({ ...options, onRevision }, { revision: lastRevision, digest });
    const leases = new LeaseTracker(client);
    const { sinceMs, untilMs } = this.#appender.coverage!;
    const covered = { coverage: { sinceMs, untilMs }, coveredRevision: lastRevision, isUninterrupted: false };
    this.#current = {
      chain,
      clusterId,
      origin,
      follower,
      leases,
      deletions,
      raftTerm,
      base,
      wantedBase: undefined,
      auth: undefined,
      authUnchanged: (this.chainsBegun === 0 ? this.#lastAuthCheck(base) : undefined) ?? {
        revision: lastRevision,
        timeMs: untilMs,
      },
      alarms,
      compactRevision,
      hashed: undefined,
      ...covered,
    };
    return this.#current;
  }

  /** A writer that was killed may have stored changes after it last saw the users and roles of the base. */
  #lastAuthCheck(base: Base | undefined): Base["authUnchanged"] {
    const { auth, wasInterrupted } = this.#options.lock;
    if (auth && (!base || auth.base === base.name)) return auth.unchanged;
    return base && (auth || wasInterrupted) ? { revision: base.earliestRevision, timeMs: base.timeMs } : undefined;
  }

  /** Returns whether the repository has every change made before the call. Throws if cluster or repository fail. */
  async round({ isFinal = false } = {}): Promise<boolean> {
    let failure: unknown;
    if (isFinal) this.#header.reset();
    const isCaughtUp = await this.#follow().catch((error: unknown) => {
      failure = new Error(`cannot follow the cluster: ${this.#options.cluster.outageText(error)}`, { cause: error });
      return false;
    });
    // While the repository fails, nothing more is taken from the watch, which then applies backpressure.
    await this.#appender.flush();
    const current = this.#current;
    if (current) {
      // Only among the changes that are stored next, because the report sends the user to the repository.
      const finding = current.deletions.take(current.base?.keys ?? 0);
      try {
        await this.#store(current, { isFinal, isCaughtUp, asksLeases: failure === undefined });
      } finally {
        const deletion = await finding;
        if (deletion) this.#options.onMassDeletion?.(deletion);
      }
      await this.#completeBase(current);
      if (current.follower.ending !== undefined) this.#endChain(current.follower.ending, current.follower.isCompacted);
      else if (isCaughtUp && !isFinal) await this.#startTasks(current);
    }
    if (failure !== undefined && !isFinal) throw failure;
    // All that has arrived is stored, so a backup that is told to stop has not failed.
    if (failure !== undefined) this.#options.warn(failure);
    const baseFailure = this.#saving.takeFailure();
    if (baseFailure !== undefined) throw this.#failure("cannot save a base snapshot", baseFailure);
    const hashFailure = this.#hashing.takeFailure();
    if (hashFailure !== undefined) throw this.#failure("cannot read the cluster's hash", hashFailure);
    return isCaughtUp && this.#current === current;
  }

  #failure(doing: string, error: unknown): Error {
    return new Error(`${doing}: ${this.#options.cluster.errorText(error)}`, { cause: error });
  }

  /** A single run ends at repeated failures, so it gives a slow member the whole --command-timeout. */
  get #probeMs(): number {
    const { cluster, isOnce } = this.#options;
    return isOnce ? cluster.timeoutMs : Math.min(cluster.timeoutMs, PROBE_MS_MAX);
  }

  async #follow(): Promise<boolean> {
    const { cluster, intervalMs } = this.#options;
    const timeoutMs = this.clusterRevision === 0 ? cluster.timeoutMs : this.#probeMs;
    const ask = async (signal: AbortSignal) => ({
      knownRevision: this.#current?.follower.revision ?? 0,
      askedMs: this.#clock.now(),
      header: await cluster.readHeader(behindTransfers(timeoutMs, signal)),
    });
    const startMs = this.#clock.now();
    const answer = await this.#header.get(ask, timeoutMs + TIMEOUT_SLACK_MS).catch((error: unknown) => {
      // The history may keep the member busy. A failure would end a single run, or make a standby take over and start again.
      if (!this.#current?.follower.isReadingHistory) throw error;
    });
    if (!answer) return false;
    const { header, knownRevision, askedMs } = answer;
    const isLate = askedMs < startMs;
    if (!isLate) this.#headerMs = this.#clock.now() - askedMs;
    this.clusterRevision = header.revision;
    const current = this.#current ?? this.#beginChain(header);
    const { follower, coverage } = current;
    follower.ending ??= discontinuity(current, knownRevision, header);
    const earlierHash = this.#lastHash;
    if (earlierHash && !follower.isWatching && !this.#isCompared && follower.ending === undefined) {
      // A new watch compares only the recent revisions of this run.
      this.#isCompared = true;
      const waitMs = COMPARISON_MS_MAX[current.isUninterrupted ? "later" : "atStart"];
      if (!(await contradicts(cluster, current.clusterId, earlierHash, waitMs))) return this.#follow();
      follower.ending = `the cluster has another history at revision ${earlierHash.revision}, as after a restore`;
    }
    if (!(await follower.reach(header.revision, CATCH_UP_WAIT_MS))) return false;
    this.#isCompared = false;
    // A late header says nothing about the time for which it was under way.
    const nowMs = isLate ? Math.max(askedMs, coverage.untilMs) : this.#clock.now();
    const isTimely = current.isUninterrupted && askedMs - coverage.untilMs <= intervalMs + LATE_MS;
    const isUnchanged = header.revision === current.coveredRevision && nowMs - coverage.untilMs <= BRIDGED_MS_MAX;
    // A machine that has slept shows as a step too, so the time around one is not claimed.
    if (!this.#clock.hasStepped) {
      current.coverage = { sinceMs: isTimely || isUnchanged ? coverage.sinceMs : nowMs, untilMs: nowMs };
    }
    current.coveredRevision = follower.revision;
    current.isUninterrupted = true;
    current.raftTerm = header.raftTerm;
    await this.#readMembers(current, timeoutMs);
    current.alarms = await cluster.readAlarms({ timeoutMs }).catch(() => current.alarms);
    const revisions = { known: current.compactRevision, latest: follower.revision };
    current.compactRevision = await findCompaction(cluster.client, revisions, { timeoutMs }).catch(
      () => revisions.known,
    );
    return true;
  }

  async #readMembers({ clusterId }: Current, timeoutMs: number): Promise<void> {
    const { cluster, lock } = this.#options;
    const isOfOtherCluster = lock.members !== undefined && lock.members.clusterId !== clusterId;
    if (!isOfOtherCluster && performance.now() - this.#membersReadMs < MEMBERS_INTERVAL_MS) return;
    this.#membersReadMs = performance.now();
    lock.members = await cluster.readMembers({ timeoutMs }).catch(() => lock.members);
  }

  #beginChain({ clusterId: id, raftTerm, revision }: ResponseHeader): Current {
    const isStepLong = Math.abs(this.#clock.follow()) > HOUR_MS;
    const [chain, origin, clusterId, nowMs] = [this.#nextChain++, this.#nextOrigin, hexId(id), this.#clock.now()];
    const start = { clusterId, raftTerm, lastRevision: revision, digest: "", sinceMs: nowMs, untilMs: nowMs };
    this.#appender.beginChain(chain, start);
    this.chainsBegun++;
    this.#options.log(`chain ${chain} begins at revision ${revision} of cluster ${clusterId}: ${origin.chainReason}`);
    return Object.assign(this.#open(undefined, origin), {
      isUninterrupted: true,
      wantedBase: isStepLong ? CLOCK_JUMPED : undefined,
    });
  }

  #endChain(reason: string, isAfterGap: boolean): void {
    this.#options.log(`gap after revision ${this.revision}: ${reason}`);
    this.#stopWork();
    this.#current = undefined;
    this.#lastHash = undefined;
    this.#header.reset();
    this.#auth.reset();
    this.#nextOrigin = { chainReason: reason, isAfterGap };
  }

  async #store(current: Current, options: Record<"isFinal" | "isCaughtUp" | "asksLeases", boolean>): Promise<void> {
    const { clusterId, raftTerm, coverage, alarms, compactRevision, follower } = current;
    const batch = follower.take();
    const timeMs = this.#clock.now();
    // Together with the batch, so that it has all changes with a time of the old clock.
    if (options.isCaughtUp && this.#clock.hasStepped) this.#followClock(current);
    // After the end of its history, the cluster's leases say nothing about this chain.
    const asks = follower.ending === undefined && (options.asksLeases || batch.leases.size > 0 || batch.hasDeletions);
    const { cluster, isOnce } = this.#options;
    // A follower asks its leader about a lease, which takes a new connection.
    const patienceMs = isOnce ? cluster.timeoutMs : Math.min(cluster.timeoutMs, 3 * this.#headerMs);
    const leases = asks ? await current.leases.update(batch, { ...options, timeMs, patienceMs }) : undefined;
    if (leases) batch.content.addLeases(leases);
    const hash = this.#hashing.result;
    const checkpoint = hash && hash.revision <= batch.revision && follower.ending === undefined ? hash : undefined;
    const fields = { clusterId, raftTerm, lastRevision: batch.revision, digest: batch.digest, alarms, compactRevision };
    await this.#appender.append({ ...fields, ...coverage, checkpoint }, batch.content);
    if (current.coverage !== coverage)
      await this.#appender.append({ ...fields, ...current.coverage }, new ContentWriter());
    if (checkpoint) {
      current.hashed = { revision: checkpoint.revision, atMs: performance.now() };
      this.#lastHash = checkpoint;
      this.hasHash = true;
      this.#hashing.reset();
    }
    await this.#appender.flush();
  }

  /** Begins a period with the new time. */
  #followClock(current: Current): void {
    const stepMs = this.#clock.follow();
    const nowMs = this.#clock.now();
    current.coverage = { sinceMs: nowMs, untilMs: nowMs };
    // Its time could be of either clock.
    this.#saving.reset();
    if (Math.abs(stepMs) > HOUR_MS) current.wantedBase = CLOCK_JUMPED;
    const seconds = Math.round(Math.abs(stepMs) / 1000);
    this.#options.log(`the clock has jumped ${stepMs < 0 ? "back" : "forward"} by ${seconds} s`);
  }

  /** Describes a saved snapshot once the frames that it needs are durable, which makes it a base. */
  async #completeBase(current: Current): Promise<void> {
    const { repository, lock, log } = this.#options;
    const base = this.#saving.result;
    if (!base || this.revision < base.revision || current.follower.ending !== undefined) return;
    // The description names a frame, and that must exist even if the cluster is idle.
    if (this.#appender.last!.frame < base.frame) this.#appender.appendEmpty();
    await this.#appender.flush();
    await lock.refresh();
    await repository.store.write(base.name, repository.encodeJson(base));
    await repository.renewDescription().catch(this.#options.warn);
    this.#saving.reset();
    this.#hashing.reset();
    this.#auth.reset();
    Object.assign(current, { base, wantedBase: undefined, hashed: undefined, auth: undefined });
    this.#baseStartBytes.current = this.#baseStartBytes.saving;
    if (isInTurn(base)) this.#scheduleMs = base.timeMs;
    current.authUnchanged = { revision: base.earliestRevision, timeMs: base.timeMs };
    const why = base.reason === FIRST_BASE ? "it is the first snapshot of this chain" : base.reason;
    log(`saved the base ${base.snapshot.name} at revision ${base.revision}: ${why}`);
  }

  #baseReason({ base, wantedBase, auth }: Current): string | undefined {
    if (wantedBase !== undefined) return wantedBase;
    if (!base) return FIRST_BASE;
    if (auth && auth.text !== base.auth) return AUTH_CHANGED;
    // A single run saves at most one scheduled base, however long that takes.
    const sinceMs = this.#scheduleMs ?? base.timeMs;
    const ageMs = this.#options.isOnce ? this.#startMs - sinceMs : Math.abs(this.#clock.now() - sinceMs);
    if (ageMs >= this.#options.baseIntervalMs) return "scheduled";
    const changeBytes = this.#appender.storedBytes - this.#baseStartBytes.current;
    // A single run must end, even if the cluster writes more during a base than the base holds.
    const maySave = !this.#options.isOnce || base.timeMs < this.#startMs;
    return maySave && changeBytes > Math.max(base.snapshot.bytes, OUTGROWN_BYTES_MIN) ? CHANGES_OUTGREW : undefined;
  }

  async #checkAuth(current: Current): Promise<void> {
    const { client } = this.#options.cluster;
    const ask = async (signal: AbortSignal) => ({
      seen: { revision: current.follower.revision, timeMs: this.#clock.now() },
      text: await readAuth(client, behindTransfers(this.#probeMs, signal)),
    });
    const answer = await this.#auth
      .get(ask, this.#probeMs + TIMEOUT_SLACK_MS)
      .catch((error: unknown) => Promise.reject(this.#failure("cannot check users and roles", error)));
    if (!answer) return;
    const { seen, text } = answer;
    current.auth = { text, readMs: performance.now(), revision: seen.revision };
    const { base } = current;
    if (!base) return;
    const { lock } = this.#options;
    const hasChanged = text !== base.auth;
    if (!hasChanged) current.authUnchanged = seen;
    const isNews = hasChanged && !(lock.auth?.base === base.name && lock.auth.hasChanged);
    lock.auth = { base: base.name, unchanged: current.authUnchanged ?? seen, hasChanged };
    if (isNews) await lock.refresh();
  }

  async #checkObjects(current: Current): Promise<void> {
    const { hashIntervalMs } = this.#options;
    if (!current.base || performance.now() - this.#checkedMs < Math.min(hashIntervalMs, LOSS_CHECK_MS_MAX)) return;
    this.#checkedMs = performance.now();
    await this.#appender.joined;
    if (!(await this.#lostObjects.check(current.base, this.#appender.durable!.frame))) current.base = undefined;
  }

  async #startTasks(current: Current): Promise<void> {
    const { hashIntervalMs } = this.#options;
    const { chain, clusterId, hashed, follower, auth } = current;
    const authIntervalMs = AUTH_INTERVAL_MS[auth?.revision === follower.revision ? "idle" : "busy"];
    if (!auth || performance.now() - auth.readMs >= authIntervalMs) await this.#checkAuth(current);
    await this.#checkObjects(current);
    const reason = this.#baseReason(current);
    if (reason !== undefined && this.#saving.isIdle) {
      // A segment that ends before the base can be pruned without it.
      void this.#appender.join();
      const { origin, authUnchanged } = current;
      this.#baseStartBytes.saving = this.#appender.storedBytes;
      const frame = this.#appender.last!.frame + 1;
      const isExtra = reason === AUTH_CHANGED || reason === CHANGES_OUTGREW;
      const plan = { chain, clusterId, frame, reason, isExtra, ...origin, authUnchanged };
      this.#saving.start((signal) => saveBase({ ...this.#options, clock: this.#clock }, plan, signal));
    }
    const isHashDue =
      !hashed || (hashed.revision < follower.revision && performance.now() - hashed.atMs >= hashIntervalMs);
    if (isHashDue && current.base && this.#hashing.isIdle) this.#startHash(clusterId);
  }

  #startHash(clusterId: string): void {
    this.#hashing.start((signal) => readCheckpoint(this.#options.cluster, clusterId, signal));
  }

  /** Stores the last changes together with a hash, so that all of them can be verified. */
  async finish(): Promise<void> {
    const current = this.#current;
    if (!current) return;
    if (!this.#options.isOnce) await this.#saveLastAuth(current).catch(this.#options.warn);
    if (current.base && current.hashed?.revision !== current.follower.revision) {
      this.#hashing.reset();
      this.#startHash(current.clusterId);
      const timer = setTimeout(() => this.#hashing.reset(), PROBE_MS_MAX);
      await this.#hashing.ended;
      clearTimeout(timer);
    }
    await this.round({ isFinal: true });
  }

  async #saveLastAuth(current: Current): Promise<void> {
    this.#auth.reset();
    // If the cluster does not answer, the last round says so.
    await this.#checkAuth(current).catch(() => {});
    const endMs = performance.now() + LAST_BASE_MS_MAX;
    while (this.#current === current && this.#baseReason(current) === AUTH_CHANGED && performance.now() < endMs) {
      await this.round();
      await delay(50);
    }
  }

  #stopWork(): void {
    this.#current?.follower.stop();
    this.#saving.reset();
    this.#hashing.reset();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#stopWork();
    await Promise.all([this.#saving.ended, this.#appender.join()]);
  }
}

/** Returns why the cluster that has answered cannot be the one that the chain follows. */
function discontinuity(current: Current, knownRevision: number, header: ResponseHeader): string | undefined {
  const clusterId = hexId(header.clusterId);
  if (clusterId !== current.clusterId)
    return `this is another cluster, or a restored one: ${clusterId}, not ${current.clusterId}`;
  if (header.revision < knownRevision) return `the cluster was restored: its revision went back to ${header.revision}`;
  if (header.raftTerm < current.raftTerm) return `the cluster was restored: its term went back to ${header.raftTerm}`;
  return undefined;
}
