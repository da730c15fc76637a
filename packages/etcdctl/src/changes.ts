// Plans changes to many keys, then either prints them or, after confirmation, applies them. A key is written only if
// nobody has changed it since the plan was made. Keys that need no change are skipped, so the same command can be
// repeated after an interruption.
import {
  badArgs,
  ERROR,
  ExitError,
  exitSilently,
  type Flag,
  flag,
  fromBytes,
  hex16,
  type Output,
  startProgress,
} from "@etcd-ts/cli";
import { compare, deleteOp, putOp } from "@etcd-ts/client";
import { Event, EventType, type KeyValue, KV, Lease } from "@etcd-ts/client/wire";
import { isConfirmed, shouldConfirm } from "./confirm.ts";
import type { CommandContext, Connected } from "./context.ts";
import { keyCountText, FIRST_KEY } from "./keys.ts";
import { currentRevision } from "./listing.ts";

/** Keys read in one transaction. A single value may be larger than a megabyte. */
export const READ_KEYS = 64;
/** The server's default limits are 128 operations in a transaction, and 1.5 MiB for a request. */
const WRITE_KEYS_MAX = 128;
const WRITE_BYTES_MAX = 1 << 20;
/** Maximum number of ended (expired or revoked) leases that a message lists. */
const LEASES_LISTED_MAX = 5;

export interface DesiredKey {
  readonly key: Uint8Array;
  /** Undefined if the key should not exist. */
  readonly state:
    | { readonly value: Uint8Array; readonly lease: bigint; readonly grantedTtl?: number | undefined }
    | undefined;
}

/** Yields desired key states in groups of at most READ_KEYS, for comparison with the stored keys at `revision`. */
export type Listing = (revision: number) => AsyncIterable<readonly DesiredKey[]>;

/** @param leaseChoices what can be done with keys whose lease has ended, in addition to skipping them */
export const changeFlags = (...leaseChoices: readonly string[]): readonly Flag[] => [
  flag.bool("dry-run", "print the changes without making them"),
  flag.bool("keep-existing", "only restore missing keys; leave existing keys unchanged"),
  flag.string("ended-leases", `what to do with a key whose lease no longer exists: skip, ${leaseChoices.join(", ")}`, {
    default: "skip",
    values: ["skip", ...leaseChoices],
  }),
  flag.bool("yes", "do not ask for confirmation on a terminal"),
];

/**
 * Makes the changes or, with --dry-run, prints them.
 * @param options.isRepeatable whether the listing can be read a second time, which is necessary to ask for confirmation
 * @throws ExitError if another client has changed one of the keys in the meantime
 */
export async function makeChanges(
  context: CommandContext,
  connected: Connected,
  listing: Listing,
  { isRepeatable = true }: { readonly isRepeatable?: boolean } = {},
): Promise<void> {
  const { flags, io } = context;
  const { printer } = connected;
  const choice = flags.string("ended-leases");
  if (!context.command.findFlag("--ended-leases")?.flag.values.includes(choice)) {
    throw badArgs(`unknown value for --ended-leases: ${choice}`);
  }
  const revision = await currentRevision(connected);
  const isDryRun = flags.bool("dry-run");
  printer.require(isDryRun ? "preview" : "changed");
  const plan = (leases: Leases): AsyncGenerator<Event> =>
    differences(connected, listing, { revision, leases, keepsExisting: flags.bool("keep-existing") });

  if (isDryRun || (isRepeatable && shouldConfirm(context))) {
    const { readKubernetes: readObject } = await import("@etcd-ts/cli/kubernetes");
    const leases = new Leases(connected, choice, true);
    const planned = { put: 0, deleted: 0 };
    // On a terminal, the printed changes would mix with the progress line.
    const progress = isDryRun && io.out.isTerminal ? undefined : await startProgress(io, "Comparing keys");
    try {
      for await (const event of plan(leases)) {
        if (isDryRun) printer.print("preview", event, { readObject });
        planned[event.type === EventType.Delete ? "deleted" : "put"]++;
        progress?.update(`Comparing keys: ${planned.put + planned.deleted} to change`);
      }
    } finally {
      progress?.stop();
    }
    const summary = `put ${keyCountText(planned.put)} and delete ${keyCountText(planned.deleted)}`;
    io.err.write(leases.warning);
    if (isDryRun) {
      io.err.write(`This would ${summary}.\n`);
      return;
    }
    if (planned.put + planned.deleted > 0 && !(await isConfirmed(io, `Do you want to ${summary}?`))) {
      io.err.write("Nothing was changed.\n");
      throw exitSilently(ERROR, "nothing was changed");
    }
  }

  const leases = new Leases(connected, choice, false);
  const writer = new Writer(connected, io.err);
  const progress = await startProgress(io, "Comparing keys");
  try {
    for await (const event of plan(leases)) {
      await writer.add(event);
      const { put, deleted } = writer.counts;
      progress.update(`Changed ${keyCountText(put + deleted)}`);
    }
    await writer.flush();
  } finally {
    progress.stop();
  }
  io.err.write(leases.warning);
  printer.print("changed", writer.counts);
  const { conflicts } = writer.counts;
  if (conflicts > 0) throw new ExitError(ERROR, `skipped ${keyCountText(conflicts)} that other clients have changed`);
}

/**
 * Yields the puts and deletes that bring the keys from their state at `revision` to the desired state. `prevKv` is the
 * state at `revision`.
 */
async function* differences(
  connected: Connected,
  listing: Listing,
  { revision, leases, keepsExisting }: { revision: number; leases: Leases; keepsExisting: boolean },
): AsyncGenerator<Event> {
  for await (const group of listing(revision)) {
    const keys = group.map(({ key }) => key);
    const current = await readKeys(connected, keys, revision);
    for (const [i, { key, state }] of group.entries()) {
      const prevKv = current[i];
      if (prevKv && keepsExisting) continue;
      if (!state) {
        if (prevKv) yield Event.create({ type: EventType.Delete, kv: { key }, prevKv });
        continue;
      }
      const lease = await leases.leaseFor(state);
      if (lease === undefined) continue;
      if (prevKv?.lease === lease && Buffer.compare(prevKv.value, state.value) === 0) continue;
      yield Event.create({ type: EventType.Put, kv: { key, value: state.value, lease }, prevKv });
    }
  }
}

/** Reads the states of some keys at a revision; undefined for a missing key. */
export async function readKeys(
  { client, timeoutMs }: Connected,
  keys: readonly Uint8Array[],
  revision: number,
): Promise<readonly (KeyValue | undefined)[]> {
  const success = keys.map((key) => ({ request: { kind: "requestRange" as const, value: { key, revision } } }));
  const { responses } = await client.call(KV.methods.txn, { success }, { timeoutMs });
  return responses.map(({ response }) => (response?.kind === "responseRange" ? response.value.kvs[0] : undefined));
}

/** Applies --ended-leases to keys whose lease has expired or was revoked. */
class Leases {
  readonly #connected: Connected;
  readonly #choice: string;
  readonly #isPreview: boolean;
  #live: Set<bigint> | undefined;
  /** Number of keys for each ended lease. */
  readonly #ended = new Map<bigint, number>();

  constructor(connected: Connected, choice: string, isPreview: boolean) {
    this.#connected = connected;
    this.#choice = choice;
    this.#isPreview = isPreview;
  }

  /** Returns the lease to attach a key to, 0 for none; undefined if the key is to be skipped. */
  async leaseFor({ lease, grantedTtl }: NonNullable<DesiredKey["state"]>): Promise<bigint | undefined> {
    if (lease === 0n) return lease;
    const { client, timeoutMs } = this.#connected;
    const { leaseLeases, leaseGrant } = Lease.methods;
    this.#live ??= new Set((await client.call(leaseLeases, {}, { timeoutMs })).leases.map(({ id }) => id));
    if (this.#live.has(lease)) return lease;
    if (this.#choice === "grant" && grantedTtl !== undefined) {
      if (!this.#isPreview) await client.call(leaseGrant, { id: lease, ttl: grantedTtl }, { timeoutMs });
      this.#live.add(lease);
      return lease;
    }
    this.#ended.set(lease, (this.#ended.get(lease) ?? 0) + 1);
    return this.#choice === "detach" ? 0n : undefined;
  }

  /** A warning line that lists the ended leases; empty if there are none. */
  get warning(): string {
    if (this.#ended.size === 0) return "";
    const count = [...this.#ended.values()].reduce((sum, keys) => sum + keys, 0);
    const ids = [...this.#ended.keys()];
    const names = ids.slice(0, LEASES_LISTED_MAX).map(hex16).join(", ");
    const more = ids.length > LEASES_LISTED_MAX ? ` and ${ids.length - LEASES_LISTED_MAX} more` : "";
    const consequence = this.#choice === "detach" ? "written without a lease" : "skipped (see --ended-leases)";
    return `Expired or revoked leases: ${names}${more}; ${keyCountText(count)} ${consequence}.\n`;
  }
}

/** Writes events in transactions that succeed only if all their keys are still in the state of `prevKv`. */
class Writer {
  readonly #connected: Connected;
  readonly #err: Output;
  #waiting: Event[] = [];
  #waitingBytes = 0;
  readonly counts = { put: 0, deleted: 0, conflicts: 0 };

  constructor(connected: Connected, err: Output) {
    this.#connected = connected;
    this.#err = err;
  }

  async add(event: Event): Promise<void> {
    const bytes = 2 * (event.kv?.key.length ?? 0) + (event.kv?.value.length ?? 0);
    if (this.#waiting.length === WRITE_KEYS_MAX || this.#waitingBytes + bytes > WRITE_BYTES_MAX) await this.flush();
    this.#waiting.push(event);
    this.#waitingBytes += bytes;
  }

  async flush(): Promise<void> {
    const events = this.#waiting;
    this.#waiting = [];
    this.#waitingBytes = 0;
    if (events.length > 0) await this.#write(events);
  }

  async #write(events: readonly Event[]): Promise<void> {
    const { client, timeoutMs } = this.#connected;
    const keyOf = ({ kv }: Event): Uint8Array => kv?.key ?? FIRST_KEY;
    const request = {
      compare: events.map((event) => compare(keyOf(event), "mod", "=", event.prevKv?.modRevision ?? 0)),
      success: events.map((event) =>
        event.type === EventType.Delete || !event.kv
          ? deleteOp(keyOf(event))
          : putOp(keyOf(event), event.kv.value, { lease: event.kv.lease }),
      ),
    };
    const { succeeded } = await client.call(KV.methods.txn, request, { timeoutMs });
    if (succeeded) {
      for (const { type } of events) this.counts[type === EventType.Delete ? "deleted" : "put"]++;
    } else if (events.length > 1) {
      const half = Math.ceil(events.length / 2);
      await this.#write(events.slice(0, half));
      await this.#write(events.slice(half));
    } else {
      this.counts.conflicts++;
      this.#err.write(`${fromBytes(keyOf(events[0] as Event))}: skipped, because another client has changed it\n`);
    }
  }
}
