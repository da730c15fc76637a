/**
 * Leader election among all candidates that campaign under one name. Each candidate publishes a value, which observers
 * read from the leader's key.
 *
 * ```ts
 * const election = new Election(session, "scheduler");
 * await election.campaign("10.0.0.7:80", { signal }); // returns when elected
 * election.signal.addEventListener("abort", stopScheduling); // the leadership is over
 * await election.proclaim("10.0.0.8:80");
 * await election.resign();
 *
 * for await (const { kv } of election.observe({ signal })) console.log("leader:", toText(kv.value));
 * ```
 */

import { type BytesLike, idOfKey, toBytes } from "../bytes.ts";
import { hasKind } from "../errors.ts";
import { fingerprintOf } from "../history.ts";
import { stoppable } from "../iterators.ts";
import { compare, getOp, putOp } from "../kv.ts";
import { checked } from "../option-checks.ts";
import type { CallOptions } from "../options.ts";
import { contenderKey, deleteQueuedKey, persist, prefixOf, withdraw } from "../queue-keys.ts";
import { linkedAbort, untilTimeout } from "../retry.ts";
import { type WatchInit, watchInit } from "../watch.ts";
import { EtcdError, EventType, type KeyValue, KV, type RangeResponse, type ResponseHeader } from "../wire/index.ts";
import {
  enqueue,
  type Holder,
  isHistoryGone,
  oldestKeyRequest,
  rangeResultAt,
  type WaitOptions,
  waitForTurn,
  watchEvents,
} from "./holder.ts";
import { Tenure } from "./tenure.ts";

/** The current leader's key, as of the revision in `header`. */
export interface Leadership {
  readonly header: ResponseHeader | undefined;
  readonly kv: KeyValue;
}

/** A candidate's key; `proclaim` and `resign` act on it. */
export interface Candidacy {
  readonly key: Uint8Array;
  /** Create revision of the key: a fencing token. */
  readonly createRevision: number;
}

/** An election under a name; the holder's lease identifies the candidate. */
export class Election {
  readonly #holder: Holder;
  readonly #prefix: Uint8Array;
  #candidacy: Candidacy | undefined;
  #header: ResponseHeader | undefined;
  #tenure: Tenure | undefined;

  /** `resume` continues a candidacy won earlier, for example by another process with the same lease. */
  constructor(holder: Holder, name: BytesLike, resume?: Candidacy) {
    this.#holder = holder;
    this.#prefix = prefixOf(toBytes(name));
    this.#candidacy = resume;
    this.#tenure = resume && new Tenure(holder, resume, "ElectionNotLeader");
  }

  /**
   * Aborted with ElectionNotLeader when this leader resigns or loses its leadership: its session was lost, its lease was
   * revoked, or its key was deleted. Read it after {@link campaign} has returned; each term has a new signal.
   */
  get signal(): AbortSignal {
    return this.#tenure?.signal ?? AbortSignal.abort(new EtcdError("ElectionNotLeader"));
  }

  /** The key of this candidate; undefined if it neither leads nor campaigns. */
  get key(): Uint8Array | undefined {
    return this.#candidacy?.key;
  }

  /** Create revision of {@link key}; 0 without a key. */
  get createRevision(): number {
    return this.#candidacy?.createRevision ?? 0;
  }

  /** Header of the response to the last successful campaign, proclaim or resign. */
  get header(): ResponseHeader | undefined {
    return this.#header;
  }

  /**
   * Waits until this candidate is elected; throws ElectionNotLeader if its lease ended meanwhile. Campaigning again
   * with the same lease keeps the position in the queue and changes the value. If the signal is aborted, the candidate
   * resigns and the signal's reason is thrown.
   */
  async campaign(value: BytesLike, options: WaitOptions = {}): Promise<void> {
    await untilTimeout(checked(options), (own) => this.#campaign(value, own));
  }

  async #campaign(value: BytesLike, options: WaitOptions): Promise<void> {
    const { client, leaseId } = this.#holder;
    const key = contenderKey(this.#prefix, leaseId);
    const bytes = toBytes(value);
    const response = await enqueue(
      this.#holder,
      { key, isQueued: this.#candidacy !== undefined },
      {
        compare: [compare(key, "create", "=", 0)],
        success: [putOp(key, bytes, { lease: leaseId })],
        failure: [getOp(key)],
      },
      options,
    );
    const present = response.succeeded ? undefined : rangeResultAt(response, 0)[0];
    const createRevision = present ? present.createRevision : (response.header?.revision ?? 0);
    this.#candidacy = { key, createRevision };
    this.#holder.noteKey?.(key, createRevision);
    try {
      if (present && Buffer.compare(present.value, bytes) !== 0) await this.proclaim(bytes, options);
      const own = { prefix: this.#prefix, key, createRevision };
      await waitForTurn(this.#holder, own, "ElectionNotLeader", options);
      this.#tenure = Tenure.renewed(this.#tenure, this.#holder, own, "ElectionNotLeader");
    } catch (error) {
      this.#tenure?.end();
      this.#candidacy = undefined;
      await withdraw(client, { key, createRevision });
      throw error;
    }
    this.#header = response.header;
  }

  /** Changes the leader's value without a new election. Throws ElectionNotLeader if the key no longer exists. */
  async proclaim(value: BytesLike, options: CallOptions = {}): Promise<void> {
    if (!this.#candidacy) throw new EtcdError("ElectionNotLeader");
    const { key, createRevision } = this.#candidacy;
    const { client, leaseId: lease } = this.#holder;
    const request = { compare: [compare(key, "create", "=", createRevision)], success: [putOp(key, value, { lease })] };
    const response = await client.call(KV.methods.txn, request, options);
    if (!response.succeeded) {
      this.#tenure?.end();
      this.#candidacy = undefined;
      throw new EtcdError("ElectionNotLeader");
    }
    this.#header = response.header;
  }

  /** Deletes this candidate's key, if any, even during a campaign. If it was leader, the next candidate leads. */
  async resign(options: CallOptions = {}): Promise<void> {
    if (!this.#candidacy) return;
    this.#tenure?.end();
    this.#header = await deleteQueuedKey(this.#holder.client, this.#candidacy, options);
    this.#candidacy = undefined;
  }

  /** Returns the current leader. Throws ElectionNoLeader if there is none. */
  async leader(options: CallOptions = {}): Promise<Leadership> {
    const { header, kvs } = await this.#readOldestKey(options);
    const kv = kvs[0];
    if (kv === undefined) throw new EtcdError("ElectionNoLeader");
    return { header, kv };
  }

  #readOldestKey(options: CallOptions, revision = 0): Promise<RangeResponse> {
    return this.#holder.client.call(KV.methods.range, { ...oldestKeyRequest(this.#prefix), revision }, options);
  }

  /**
   * Yields the current leader, then every new leader and every new value. Waits while there is no leader. A leader that
   * was replaced between two reads may be skipped; the order is always preserved.
   */
  observe(options: Pick<WaitOptions, "signal"> = {}): AsyncGenerator<Leadership, void, void> {
    return stoppable(checked(options), (own) => this.#observe(own));
  }

  async *#observe(options: WaitOptions): AsyncGenerator<Leadership, void, void> {
    let last: string | undefined;
    for (;;) {
      try {
        for await (const leadership of this.#followLeader(options)) {
          // After a compaction or a restore, the leader is read again, and may be unchanged.
          const state = stateOf(leadership.kv);
          if (state !== last) yield leadership;
          last = state;
        }
      } catch (error) {
        if (!isHistoryGone(error)) throw error;
      }
    }
  }

  /** Yields the current or next leader, and its new values. */
  async *#followLeader(options: WaitOptions): AsyncGenerator<Leadership, void, void> {
    const { header, kvs } = await persist(options, (remaining) => this.#readOldestKey(remaining));
    const current = kvs[0];
    const leadership = current ? { header, kv: current } : await this.#waitForLeader(header?.revision ?? 0, options);
    yield leadership;
    yield* this.#newValues(leadership, options);
  }

  /** Waits for the first key under the prefix. */
  async #waitForLeader(startRevision: number, options: WaitOptions): Promise<Leadership> {
    const request = watchInit(this.#prefix, { prefix: true, startRevision });
    for await (const { type, header, kv } of this.#watchFrom({ revision: startRevision }, request, options)) {
      if (type === EventType.Put && kv) return leadershipAt(kv, header);
    }
    throw new Error("lost watcher waiting for a leader");
  }

  /** Yields new values of the leader's key until it is deleted. */
  async *#newValues(leader: Leadership, options: WaitOptions): AsyncGenerator<Leadership, void, void> {
    const known = { revision: leader.header?.revision ?? leader.kv.modRevision, kv: leader.kv };
    const request = { key: leader.kv.key, startRevision: known.revision + 1 };
    for await (const { type, header, kv } of this.#watchFrom(known, request, options)) {
      if (type === EventType.Delete) return;
      if (kv) yield leadershipAt(kv, header);
    }
    throw new Error("lost watcher waiting for the leader's key to be deleted");
  }

  /**
   * Watches for changes of a known leadership. Throws Restored or Compacted if the cluster cannot confirm it after a
   * reconnect: the watch itself may miss a restored cluster that has passed its revision again.
   */
  async *#watchFrom(known: KnownLeader, request: WatchInit, options: WaitOptions): ReturnType<typeof watchEvents> {
    const over = linkedAbort(options.signal);
    const { signal } = over;
    const confirm = async ({ revision, kv }: KnownLeader): Promise<void> => {
      const { kvs } = await persist({ ...options, signal }, (remaining) => this.#readOldestKey(remaining, revision));
      if (stateOf(kvs[0]) !== stateOf(kv)) throw new EtcdError("Restored");
    };
    const fail = (error: unknown): void =>
      over.abort(hasKind(error, "FutureRevision") ? new EtcdError("Restored") : error);
    const onReconnect = (): void => void confirm(known).catch(fail);
    try {
      for await (const event of watchEvents(this.#holder.client, request, { ...options, signal, onReconnect })) {
        if (event.type === EventType.Put && event.kv) known = { revision: event.kv.modRevision, kv: event.kv };
        yield event;
      }
    } finally {
      over.abort();
    }
  }
}

/** The leader's key at a revision; absent if there was no leader. */
interface KnownLeader {
  readonly revision: number;
  readonly kv?: KeyValue;
}

const stateOf = (kv: KeyValue | undefined): string => (kv ? `${idOfKey(kv.key)} ${fingerprintOf(kv)}` : "");

/** Returns the leadership as of the put that wrote `kv`. */
function leadershipAt(kv: KeyValue, header: ResponseHeader | undefined): Leadership {
  return { header: header && { ...header, revision: kv.modRevision }, kv };
}
