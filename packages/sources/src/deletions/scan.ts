// Reads the history once, and keeps a small record of each deletion and of what has become of its key.
import { createHash } from "node:crypto";
import { fromBytes } from "@etcd-ts/cli";
import type { ObjectFacts, ObjectReader } from "@etcd-ts/kubernetes";
import type { Change, ChangeRequest, Source, StoredKey } from "../index.ts";

export interface Deleted {
  readonly key: string;
  /** Infinite for a Kubernetes object that is still terminating. */
  readonly revision: number;
  readonly timeMs: number | undefined;
  readonly earliestMs?: number | undefined;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly lease: bigint;
  /** Known to be routine: an event, a lock, a key whose lease has ended, or a substitute that has made way for the original. */
  isExpired: boolean;
  readonly object: ObjectFacts | undefined;
  /** The UID of an object, or else a digest of the value. */
  readonly identity: string;
  /** What the key was at the end, or when it was restored. */
  state: "missing" | "replaced" | "restored";
  backRevision?: number;
  /** The revision at which the key was last created again. */
  recreatedRevision?: number;
}

export interface ScanOptions {
  readonly objects: ObjectReader;
  /** Keep the deletions that are known to be routine before the others are. */
  readonly keepsRoutine: boolean;
}

const OPEN_MAX = 8;
/** Of the deletions of several keys with one lease, this many of the latest are checked. */
const LEASES_ASKED_MAX = 200;

/** The key of a lock or an election ends with its lease. Its owner may have moved on, and would never delete it. */
const isLock = ({ key, lease }: Deleted): boolean => lease !== 0n && key.endsWith(`/${lease.toString(16)}`);

const identityOf = (value: Uint8Array, object: ObjectFacts | undefined): string =>
  object?.uid || createHash("md5").update(value).digest("base64");

class Recorder {
  readonly #options: ScanOptions;
  readonly all: Deleted[] = [];
  /** The deletions whose keys have not been restored. */
  readonly #open = new Map<string, Deleted[]>();
  readonly #terminating = new Map<string, Deleted>();
  /** The deletions of the current revision. */
  readonly #revision: Deleted[] = [];
  /** Deletions of several keys with one lease. They are no expiry if the lease still exists. */
  readonly sharingLease: Deleted[][] = [];
  routineCount = 0;

  constructor(options: ScanOptions) {
    this.#options = options;
  }

  async add(change: Change): Promise<void> {
    const { objects } = this.#options;
    const { revision, stored, previous } = change;
    const key = fromBytes(change.key);
    if (this.#revision[0] && this.#revision[0].revision !== revision) this.#endRevision();
    if (stored) {
      const open = this.#open.get(key);
      const mayLinger = objects.mayLinger(key);
      if (!open && !mayLinger) return;
      const now = await this.#record(key, change, stored);
      if (mayLinger && now.object?.markedMs !== undefined) this.#terminating.set(key, now);
      else this.#takeBack(now);
      if (open) this.#settle(open, now);
      return;
    }
    this.#terminating.delete(key);
    for (const each of this.#open.get(key) ?? []) each.state = "missing";
    if (previous) this.#revision.push(await this.#record(key, change, previous));
  }

  async #record(key: string, { revision, timeMs, earliestMs }: Change, state: StoredKey): Promise<Deleted> {
    const { createRevision, modRevision, lease, value } = state;
    const object = await this.#options.objects.factsOf(key, value);
    const identity = identityOf(value, object);
    return {
      key,
      revision,
      timeMs,
      earliestMs,
      createRevision,
      modRevision,
      lease,
      object,
      identity,
      isExpired: false,
      state: "missing",
    };
  }

  /** Notes that an object that was terminating no longer is. */
  #takeBack({ key, revision }: Deleted): void {
    const marked = this.#terminating.get(key);
    this.#terminating.delete(key);
    if (marked) this.all.push({ ...marked, revision, state: "restored", backRevision: revision });
  }

  #settle(open: readonly Deleted[], now: Deleted): void {
    const original = open.findIndex(({ identity }) => identity === now.identity);
    for (const each of original < 0 || !now.object ? [] : open.slice(original + 1)) each.isExpired = true;
    for (const each of open) {
      each.state = each.identity === now.identity ? "restored" : "replaced";
      each.recreatedRevision = now.createRevision;
      if (each.state === "restored") each.backRevision = now.revision;
    }
    // Only the latest few can still be of interest for a key that comes and goes.
    const left = open.filter(({ state }) => state !== "restored").slice(-OPEN_MAX);
    if (left.length > 0) this.#open.set(now.key, left);
    else this.#open.delete(now.key);
  }

  #endRevision(): void {
    const { keepsRoutine, objects } = this.#options;
    const lease = this.#revision[0]?.lease;
    const isExpired = lease !== 0n && this.#revision.every((each) => each.lease === lease);
    const isAlwaysRoutine = (each: Deleted): boolean =>
      isLock(each) || (each.object !== undefined && objects.isNeverRestored(each.object));
    const doubtful = isExpired ? this.#revision.filter((each) => !isAlwaysRoutine(each)) : [];
    const isDoubtful = doubtful.length > 1;
    if (isDoubtful && this.sharingLease.push(doubtful) > LEASES_ASKED_MAX) this.sharingLease.shift();
    for (const deleted of this.#revision.splice(0)) {
      deleted.isExpired = isExpired || isAlwaysRoutine(deleted);
      if (deleted.isExpired && !keepsRoutine && !isDoubtful) {
        this.routineCount++;
        continue;
      }
      this.all.push(deleted);
      this.#open.set(deleted.key, [...(this.#open.get(deleted.key) ?? []), deleted]);
    }
  }

  finish(): void {
    this.#endRevision();
    for (const each of this.#terminating.values()) this.all.push({ ...each, revision: Number.POSITIVE_INFINITY });
  }
}

/** Returns the deletions in the order of their revisions, and how many were left out as routine. */
export async function scanDeletions(
  source: Source,
  request: ChangeRequest,
  options: ScanOptions,
): Promise<{ readonly all: readonly Deleted[]; readonly omitted: number }> {
  const recorder = new Recorder(options);
  for await (const batch of source.changes({ ...request, withPrevious: "deletions" })) {
    for (const change of batch) await recorder.add(change);
  }
  recorder.finish();
  const { sharingLease, all, routineCount } = recorder;
  const leases = sharingLease.map(([first]) => first?.lease ?? 0n);
  const ttls = leases.length > 0 ? await source.grantedTtls(leases, request.to) : [];
  for (const each of sharingLease.filter((_, at) => ttls[at]).flat()) each.isExpired = false;
  return { all, omitted: routineCount };
}
