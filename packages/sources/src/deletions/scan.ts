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
  readonly createRevision: number;
  readonly modRevision: number;
  readonly lease: bigint;
  /** An event, or all keys of the revision had one lease, as when that expires or a lock is released. */
  readonly isExpired: boolean;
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
      else this.#terminating.delete(key);
      if (open) this.#settle(open, now);
      return;
    }
    this.#terminating.delete(key);
    for (const each of this.#open.get(key) ?? []) each.state = "missing";
    if (previous) this.#revision.push(await this.#record(key, change, previous));
  }

  async #record(key: string, { revision, timeMs }: Change, state: StoredKey): Promise<Deleted> {
    const { createRevision, modRevision, lease, value } = state;
    const object = await this.#options.objects.factsOf(key, value);
    const identity = identityOf(value, object);
    return {
      key,
      revision,
      timeMs,
      createRevision,
      modRevision,
      lease,
      object,
      identity,
      isExpired: false,
      state: "missing",
    };
  }

  #settle(open: readonly Deleted[], now: Deleted): void {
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
    for (const found of this.#revision.splice(0)) {
      const isRoutine = isExpired || (found.object !== undefined && objects.isNeverRestored(found.object));
      if (isRoutine) this.routineCount++;
      if (isRoutine && !keepsRoutine) continue;
      const deleted = { ...found, isExpired: isRoutine };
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
  for await (const batch of source.changes({ ...request, withPrevious: ({ stored }) => !stored })) {
    for (const change of batch) await recorder.add(change);
  }
  recorder.finish();
  return { all: recorder.all, omitted: options.keepsRoutine ? 0 : recorder.routineCount };
}
