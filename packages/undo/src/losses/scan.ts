// Takes the changes of a history, and keeps a small record of each deletion and of what has become of its key.
import { createHash } from "node:crypto";
import { fromBytes } from "@etcd-ts/cli";
import { type ObjectFacts, type ObjectReader, servesAsWell } from "@etcd-ts/kubernetes";
import type { Change, StoredKey } from "@etcd-ts/sources";

/** Returns the folder of the second level, or of as many as the key has. */
export const labelOf = (key: string): string => /^\/?(?:[^/]*\/){0,2}/.exec(key)?.[0] ?? "";

export interface Deleted {
  readonly key: string;
  /** Infinite for a Kubernetes object that is still terminating. */
  readonly revision: number;
  readonly timeMs: number | undefined;
  readonly earliestMs?: number | undefined;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly lease: bigint;
  /** Equal for two deletions in one second-level folder if no key was created there between them. */
  readonly generation: number;
  /** Known to be routine: an event, a lock, a key that was renamed, or a substitute that has made way for the original. */
  isRoutine: boolean;
  readonly object: ObjectFacts | undefined;
  /** The UID of an object, or else a digest of the value. */
  readonly identity: string;
  /** What the key was at the end, or when it was restored. */
  state: "missing" | "replaced" | "restored";
  /** It was replaced by one that serves as well. */
  hasSubstitute?: boolean;
  backRevision?: number;
  /** The object was terminating, and is back without a deletion of its key in this history. */
  isTakenBack?: boolean;
  /** The revision at which the key was last created again. */
  recreatedRevision?: number;
  /** What it was created with, unless only a later value is known. */
  recreatedIdentity?: string;
  /** The key that was created again has been written since. */
  isUpdated?: boolean;
}

const OPEN_MAX = 8;

/** The key of a lock or an election ends with its lease. Its owner may have moved on, and would never delete it. */
export const isLock = ({ key, lease }: Deleted): boolean => lease !== 0n && key.endsWith(`/${lease.toString(16)}`);

export const identityOf = (value: Uint8Array, object: ObjectFacts | undefined): string =>
  object?.uid || createHash("sha256").update(value).digest("base64");

export class Recorder {
  readonly #objects: ObjectReader;
  readonly #keepsRoutine: boolean;
  readonly all: Deleted[] = [];
  /** The deletions whose keys have not been restored. */
  readonly #open = new Map<string, Deleted[]>();
  readonly #terminating = new Map<string, Deleted>();
  /** The number of keys created in each second-level folder since its first deletion. */
  readonly #created = new Map<string, number>();
  /** What the latest revision has created and deleted. */
  #step = { revision: 0, created: [] as Uint8Array[], deleted: [] as Deleted[] };
  routineCount = 0;

  /** @param keepsRoutine keeps the deletions that are known to be routine before the others are */
  constructor(objects: ObjectReader, keepsRoutine: boolean) {
    this.#objects = objects;
    this.#keepsRoutine = keepsRoutine;
  }

  async add(change: Change): Promise<void> {
    const { stored, previous } = change;
    if (change.revision !== this.#step.revision) this.#endStep(change.revision);
    if (stored?.createRevision === change.revision) this.#step.created.push(stored.value);

    const key = fromBytes(change.key);
    const label = labelOf(key);
    const created = this.#created.get(label);
    if (!stored) this.#created.set(label, created ?? 0);
    else if (created !== undefined && stored.createRevision === change.revision) this.#created.set(label, created + 1);
    if (stored) {
      const open = this.#open.get(key);
      const mayBeTerminating = this.#objects.mayBeTerminating(key, stored);
      if (!mayBeTerminating) this.#takeBack(key, change.revision);
      if (!open && !mayBeTerminating) return;
      const now = await this.#record(key, change, stored);
      if (mayBeTerminating && now.object?.markedMs !== undefined) this.#terminating.set(key, now);
      else this.#takeBack(key, change.revision);
      if (open) this.#settle(open, now, stored.version > 1);
      return;
    }
    this.#terminating.delete(key);
    for (const each of this.#open.get(key) ?? []) {
      each.state = "missing";
      each.hasSubstitute = false;
    }
    if (!previous) return;
    const deleted = await this.#record(key, change, previous);
    this.#step.deleted.push(deleted);
    deleted.isRoutine = isLock(deleted) || deleted.object?.isNeverRestored === true;
    if (deleted.isRoutine && !this.#keepsRoutine) this.routineCount++;
    else {
      this.all.push(deleted);
      this.#open.set(key, [...(this.#open.get(key) ?? []), deleted]);
    }
  }

  /** A transaction that has created a new key with the value of each key that it deleted has only renamed those. */
  #endStep(nextRevision: number): void {
    const { created, deleted } = this.#step;
    this.#step = { revision: nextRevision, created: [], deleted: [] };
    if (deleted.length === 0 || deleted.length !== created.length) return;

    const before = deleted.map(({ identity }) => identity).sort();
    const after = created.map((value) => identityOf(value, undefined)).sort();
    if (before.join() === after.join()) for (const each of deleted) each.isRoutine = true;
  }

  /** Returns whether a key was deleted, and has not been restored. */
  isOpen(key: Uint8Array): boolean {
    return this.#open.has(fromBytes(key));
  }

  get hasTerminating(): boolean {
    return this.#terminating.size > 0;
  }

  async #record(key: string, { revision, timeMs, earliestMs }: Change, state: StoredKey): Promise<Deleted> {
    const { createRevision, modRevision, lease, value } = state;
    const object = await this.#objects.factsOf(key, value);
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
      generation: this.#created.get(labelOf(key)) ?? 0,
      isRoutine: false,
      state: "missing",
    };
  }

  /** Notes that an object that was terminating no longer is. */
  #takeBack(key: string, revision: number): void {
    const marked = this.#terminating.get(key);
    this.#terminating.delete(key);
    if (marked) this.all.push({ ...marked, revision, state: "restored", backRevision: revision, isTakenBack: true });
  }

  #settle(open: readonly Deleted[], now: Deleted, isUpdated: boolean): void {
    const original = open.findIndex(({ identity }) => identity === now.identity);
    for (const each of original < 0 || !now.object ? [] : open.slice(original + 1)) each.isRoutine = true;
    // The deletion of the original may have been compacted.
    for (const each of open) each.isRoutine ||= (each.object?.created ?? "") > (now.object?.created || "~");
    for (const each of open) {
      each.state = each.identity === now.identity ? "restored" : "replaced";
      // The owner of a key with a lease puts it again.
      each.hasSubstitute ||= each.object && now.object ? servesAsWell(each.object, now.object) : each.lease !== 0n;
      each.isUpdated = isUpdated;
      each.recreatedRevision = now.createRevision;
      if (!isUpdated) each.recreatedIdentity = now.identity;
      if (each.state === "restored") each.backRevision = now.revision;
    }
    // Only the latest few can still be of interest for a key that comes and goes.
    const left = open.filter(({ state }) => state !== "restored").slice(-OPEN_MAX);
    if (left.length > 0) this.#open.set(now.key, left);
    else this.#open.delete(now.key);
  }

  finish(): void {
    this.#endStep(0);
    for (const each of this.#terminating.values()) this.all.push({ ...each, revision: Number.POSITIVE_INFINITY });
  }
}
