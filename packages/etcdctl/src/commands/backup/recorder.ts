// One round of a backup: asks where the cluster is, waits for the watch to get there, and stores what has arrived.
// Bases and hashes are fetched meanwhile, and stored by a later round.
import { hexId } from "@etcd-ts/cli";
import { addLeases, type Base, type Checkpoint, type Coverage, type Repository } from "@etcd-ts/backup";
import type { ResponseHeader } from "@etcd-ts/client/wire";
import { readHeader } from "../../cluster/healthy-member.ts";
import type { Connected, CtlClient } from "../../context.ts";
import { withContext } from "../../errors.ts";
import { Appender } from "./appender.ts";
import { Follower } from "./follower.ts";
import { LeaseTracker } from "./lease-tracker.ts";
import { outageText } from "./outage.ts";
import type { Resumption } from "./resume.ts";
import { contradicts, readAuth, readCheckpoint, saveBase } from "./source.ts";
import { Task } from "./task.ts";
import type { WriterLock } from "./writer-lock.ts";

/** Changes that may have waited longer than this for the backup have no reliable time. */
const LATE_MS = 5_000;
const CATCH_UP_WAIT_MS = 500;
/** The changes that have arrived are stored even if the cluster does not answer. */
const PROBE_MS_MAX = 2_000;
const AUTH_INTERVAL_MS = 5_000;

export interface RecorderOptions {
  readonly connected: Connected<CtlClient>;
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
}

/** What belongs to the chain that is being written. */
interface Current {
  readonly chain: number;
  readonly clusterId: string;
  readonly reason: string;
  readonly follower: Follower;
  readonly leases: LeaseTracker;
  raftTerm: number;
  coverage: Coverage;
  /** The revision at the end of the coverage. */
  coveredRevision: number;
  /** Whether this process has seen the changes since the end of the coverage. */
  isUninterrupted: boolean;
  base: Base | undefined;
  auth: { readonly text: string; readonly readMs: number } | undefined;
  /** The last checkpoint of this run. */
  hashed: { readonly revision: number; readonly atMs: number } | undefined;
}

export class Recorder {
  readonly #options: RecorderOptions;
  readonly #appender: Appender;
  readonly #saving = new Task<Base>();
  readonly #hashing = new Task<Checkpoint>();
  readonly #startMs = Date.now();
  #current: Current | undefined;
  /** A hash from the run before, until the cluster has been compared with it. */
  #earlierHash: Checkpoint | undefined;
  #nextChain: number;
  #nextReason: string;
  /** The cluster's revision when it was last asked. */
  clusterRevision = 0;
  chainsBegun = 0;

  constructor(options: RecorderOptions, { last, base, checkpoint, nextChain, reason }: Resumption) {
    this.#options = options;
    this.#appender = new Appender(options.repository, options.lock, last, options.warn);
    this.#earlierHash = checkpoint;
    this.#nextChain = nextChain;
    this.#nextReason = reason;
    if (last) this.#open(base, base?.chainReason ?? "the backup was interrupted");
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

  #open(base: Base | undefined, reason: string): Current {
    const { connected, repository } = this.#options;
    const { chain, clusterId, raftTerm, lastRevision, digest } = this.#appender.last!;
    const follower = new Follower(connected.client, { revision: lastRevision, digest }, repository.isEncrypted);
    const leases = new LeaseTracker(connected.client);
    const { sinceMs, untilMs } = this.#appender.coverage!;
    const covered = { coverage: { sinceMs, untilMs }, coveredRevision: lastRevision, isUninterrupted: false };
    this.#current = {
      chain,
      clusterId,
      reason,
      follower,
      leases,
      raftTerm,
      base,
      auth: undefined,
      hashed: undefined,
      ...covered,
    };
    return this.#current;
  }

  /** Returns whether the repository has every change made before the call. Throws if cluster or repository fail. */
  async round({ isFinal = false } = {}): Promise<boolean> {
    let failure: unknown;
    const isCaughtUp = await this.#follow().catch((error: unknown) => {
      const text = outageText(error, this.#options.connected.client.endpoints);
      failure = new Error(`cannot follow the cluster: ${text}`, { cause: error });
      return false;
    });
    // While the repository fails, nothing more is taken from the watch, which then applies backpressure.
    await this.#appender.flush();
    const current = this.#current;
    if (current) {
      await this.#store(current, { isFinal, asksLeases: failure === undefined });
      await this.#completeBase(current);
      if (current.follower.ending !== undefined) this.#endChain(current.follower.ending);
      else if (isCaughtUp && !isFinal) await this.#startTasks(current);
    }
    if (failure !== undefined && !isFinal) throw failure;
    // All that has arrived is stored, so a backup that is told to stop has not failed.
    if (failure !== undefined) this.#options.warn(failure);
    const baseFailure = this.#saving.takeFailure();
    if (baseFailure !== undefined) throw withContext("cannot save a base snapshot", baseFailure);
    const hashFailure = this.#hashing.takeFailure();
    if (hashFailure !== undefined) throw withContext("cannot read the cluster's hash", hashFailure);
    return isCaughtUp && this.#current === current;
  }

  async #follow(): Promise<boolean> {
    const { connected, intervalMs } = this.#options;
    const knownRevision = this.#current?.follower.revision ?? 0;
    const askedMs = Date.now();
    const timeoutMs = this.clusterRevision === 0 ? connected.timeoutMs : Math.min(connected.timeoutMs, PROBE_MS_MAX);
    const header = await readHeader(connected.client, { timeoutMs });
    this.clusterRevision = header.revision;
    const current = this.#current ?? this.#beginChain(header);
    const { follower, coverage } = current;
    follower.ending ??= discontinuity(current, knownRevision, header);
    const earlierHash = this.#earlierHash;
    this.#earlierHash = undefined;
    if (earlierHash && follower.ending === undefined) {
      // The watch compares only the last revision, which a restored cluster may well repeat, such as a heartbeat.
      if (!(await contradicts(connected, current.clusterId, earlierHash))) return this.#follow();
      follower.ending = `the cluster has another history at revision ${earlierHash.revision}, as after a restore`;
    }
    if (!(await follower.reach(header.revision, CATCH_UP_WAIT_MS))) return false;
    const nowMs = Math.max(Date.now(), coverage.untilMs);
    const isTimely = current.isUninterrupted && askedMs - coverage.untilMs <= intervalMs + LATE_MS;
    const isContinuous = isTimely || header.revision === current.coveredRevision;
    current.coverage = { sinceMs: isContinuous ? coverage.sinceMs : nowMs, untilMs: nowMs };
    current.coveredRevision = follower.revision;
    current.isUninterrupted = true;
    current.raftTerm = header.raftTerm;
    return true;
  }

  #beginChain({ clusterId: id, raftTerm, revision }: ResponseHeader): Current {
    const [chain, reason, clusterId, nowMs] = [this.#nextChain++, this.#nextReason, hexId(id), Date.now()];
    const start = { clusterId, raftTerm, lastRevision: revision, digest: "", sinceMs: nowMs, untilMs: nowMs };
    this.#appender.beginChain(chain, start);
    this.chainsBegun++;
    this.#options.log(`chain ${chain} begins at revision ${revision} of cluster ${clusterId}: ${reason}`);
    return Object.assign(this.#open(undefined, reason), { isUninterrupted: true });
  }

  #endChain(reason: string): void {
    this.#options.log(`gap after revision ${this.revision}: ${reason}`);
    this.#stopWork();
    this.#current = undefined;
    this.#nextReason = reason;
  }

  async #store(current: Current, options: { readonly isFinal: boolean; readonly asksLeases: boolean }): Promise<void> {
    const { clusterId, raftTerm, coverage, follower } = current;
    const batch = follower.take();
    // After the end of its history, the cluster's leases say nothing about this chain.
    const asks = follower.ending === undefined && (options.asksLeases || batch.leases.size > 0 || batch.hasDeletions);
    const leases = asks ? await current.leases.update(batch, options) : undefined;
    if (leases) addLeases(batch.pieces, leases);
    const hash = this.#hashing.result;
    const checkpoint = hash && hash.revision <= batch.revision && follower.ending === undefined ? hash : undefined;
    const fields = { clusterId, raftTerm, ...coverage, lastRevision: batch.revision, digest: batch.digest, checkpoint };
    await this.#appender.append(fields, batch.pieces);
    if (checkpoint) {
      current.hashed = { revision: checkpoint.revision, atMs: performance.now() };
      this.#hashing.reset();
    }
    await this.#appender.flush();
  }

  /** Describes a saved snapshot once the frames that it needs are durable, which makes it a base. */
  async #completeBase(current: Current): Promise<void> {
    const { repository, lock, log } = this.#options;
    const base = this.#saving.result;
    if (!base || this.revision < base.revision || current.follower.ending !== undefined) return;
    // The description names a frame, and that must exist even if the cluster is idle.
    if (this.#appender.last!.frame < base.frame) this.#appender.appendEmpty();
    await this.#appender.flush();
    await repository.store.write(base.name, repository.encodeJson(base));
    await lock.refresh();
    this.#saving.reset();
    this.#hashing.reset();
    Object.assign(current, { base, hashed: undefined, auth: undefined });
    log(`saved the base ${base.snapshot.name} at revision ${base.revision}: ${base.reason}`);
  }

  #baseReason({ base, auth }: Current): string | undefined {
    if (!base) return "the chain has no base";
    if (auth && auth.text !== base.auth) return "users or roles have changed";
    // A single run saves at most one scheduled base, however long that takes.
    const nowMs = this.#options.isOnce ? this.#startMs : Date.now();
    return nowMs - base.timeMs >= this.#options.baseIntervalMs ? "scheduled" : undefined;
  }

  async #startTasks(current: Current): Promise<void> {
    const { connected, repository, hashIntervalMs } = this.#options;
    const { chain, clusterId, hashed, follower } = current;
    if (!current.auth || performance.now() - current.auth.readMs >= AUTH_INTERVAL_MS) {
      const text = await readAuth(connected.client, { timeoutMs: Math.min(connected.timeoutMs, PROBE_MS_MAX) }).catch(
        (error: unknown) => Promise.reject(withContext("cannot check users and roles", error)),
      );
      current.auth = { text, readMs: performance.now() };
    }
    const reason = this.#baseReason(current);
    if (reason !== undefined && this.#saving.isIdle) {
      // A segment that ends before the base can be pruned without it.
      void this.#appender.join();
      const plan = { chain, clusterId, frame: this.#appender.last!.frame + 1, reason, chainReason: current.reason };
      this.#saving.start((signal) => saveBase(connected, repository, plan, signal));
    }
    const isHashDue =
      !hashed || (hashed.revision < follower.revision && performance.now() - hashed.atMs >= hashIntervalMs);
    if (isHashDue && current.base && this.#hashing.isIdle) this.#startHash(clusterId);
  }

  #startHash(clusterId: string): void {
    this.#hashing.start((signal) => readCheckpoint(this.#options.connected, clusterId, signal));
  }

  /** Stores the last changes together with a hash, so that all of them can be verified. */
  async finish(): Promise<void> {
    const current = this.#current;
    if (!current) return;
    if (current.base && current.hashed?.revision !== current.follower.revision) {
      this.#hashing.reset();
      this.#startHash(current.clusterId);
      const timer = setTimeout(() => this.#hashing.reset(), PROBE_MS_MAX);
      await this.#hashing.ended;
      clearTimeout(timer);
    }
    await this.round({ isFinal: true });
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
