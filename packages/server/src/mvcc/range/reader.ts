/**
 * Serves ranges and the ranges of transactions. A small pair, or whatever the first slice finds, is returned
 * synchronously. Otherwise, the read continues in slices, scheduled fairly between clients, until it is done or its
 * caller has gone.
 */
import { EtcdError, RangeRequest, TxnRequest, type TxnResponse } from "@etcd-ts/client/wire";
import { type Client, oneSlice, Scheduler, type Slices } from "../../lib/scheduling/slices.ts";
import { yieldToEventLoop } from "../../lib/wait.ts";
import { isLongKey } from "../../storage/index.ts";
import { readLive } from "../key-index.ts";
import { READ_ATTEMPTS_MAX, READ_SLICE_BYTES, WAITING_READS_MAX, WAITING_READS_PER_CLIENT_MAX } from "../limits.ts";
import { hasManyPreviousPairs } from "../previous-pairs.ts";
import type { StoreState } from "../state.ts";
import { runReadOnly } from "../txn.ts";
import type { AnswerPiece, MvccOptions, RangeAnswer } from "../types.ts";
import { encodeOnePair } from "./body.ts";
import { ReadView } from "./read-view.ts";
import { OpenReads } from "./open-reads.ts";
import { isFiltered, peekStored } from "./pairs.ts";
import { type Memory, type PartBounds, readRange } from "./read.ts";
import { lowestUnreadRevision, readRest } from "./txn-ranges.ts";

/** Maximum size of a pair for the fast path; larger ones are read like a range. */
const SMALL_PAIR_BYTES_MAX = 16 * 1024;

export class RangeReader {
  readonly #state: StoreState;
  readonly #scheduler: Scheduler;
  readonly #open: OpenReads;
  readonly #bounds: PartBounds;
  /** Pause to await between sending two parts of a response that is held in memory. */
  readonly pauseIfBusy: () => Promise<void> | undefined;
  /** Number of range requests. */
  ranges = 0;
  /** Grows with each read, and with each turn of a long one. */
  activity = 0;

  constructor(
    state: StoreState,
    {
      clock,
      nextTurn = yieldToEventLoop,
      pauseIfBusy = () => undefined,
    }: Pick<MvccOptions, "clock" | "nextTurn" | "pauseIfBusy">,
  ) {
    this.pauseIfBusy = pauseIfBusy;
    const { limits } = state;
    this.#state = state;
    this.#open = new OpenReads(limits.heldAnswersBytesMax);
    this.#bounds = {
      clock,
      firstKeysMax: limits.firstSliceKeys,
      keysMax: limits.readSliceKeys,
      bytesMax: READ_SLICE_BYTES,
      addedBytesMax: Number.POSITIVE_INFINITY,
    };
    this.#scheduler = new Scheduler({
      clock,
      pause: () => {
        this.activity++;
        return nextTurn();
      },
      blocked: () => state.longWrite,
      waitingPerClientMax: WAITING_READS_PER_CLIENT_MAX,
      waitingMax: WAITING_READS_MAX,
      refuse: () => new EtcdError("TooManyRequests"),
    });
  }

  /** Throws or rejects with Compacted, FutureRevision, TooManyRequests, or the reason of the client's signal. */
  range(request: RangeRequest, client: Client): RangeAnswer | Promise<RangeAnswer> {
    this.ranges++;
    this.activity++;
    return this.#smallPair(request) ?? this.#inSlices(this.#range(request, client), client, RangeRequest, request);
  }

  /** Fast path for the most common request: the current pair of one key. `undefined` for others and for large pairs. */
  #smallPair(request: RangeRequest): RangeAnswer | undefined {
    const { reader, currentRevision: revision } = this.#state;
    const isPlain = request.rangeEnd.length === 0 && request.revision <= 0 && !request.keysOnly && !request.countOnly;
    if (!isPlain || isFiltered(request) || this.#mustWait(request.key)) return undefined;
    const stored = peekStored(reader, request.key);
    if (!stored) return { pieces: [], pairs: 0, more: false, count: 0, revision };
    if (stored.length > SMALL_PAIR_BYTES_MAX) return undefined;
    return { pieces: [encodeOnePair(stored)], pairs: 1, more: false, count: 1, revision };
  }

  /** Returns whether the key may be part of an unfinished write, or of an index that is being loaded. */
  #mustWait(key: Uint8Array): boolean {
    const { backend, reader, changedRevision, currentRevision, isLoading } = this.#state;
    if (isLoading) return true;
    if (changedRevision <= currentRevision) return false;
    const row = readLive(reader, key);
    return row ? row.main > currentRevision : isLongKey(key) || backend.isInOpenBatch("live", key);
  }

  *#range(request: RangeRequest, client: Client): Slices<RangeAnswer> {
    for (let attempt = 1; ; attempt++) {
      const revision = this.#state.currentRevision;
      const view = ReadView.at(this.#state, request.revision);
      try {
        const range = (memory: Memory) => readRange(view, request, memory, this.#bounds);
        return { ...(yield* this.#hold(view.revision, client, range)), revision };
      } catch (error) {
        const isCompacted = error instanceof EtcdError && error.kind === "Compacted";
        if (!isCompacted || attempt === READ_ATTEMPTS_MAX) throw error;
      }
    }
  }

  /** Creates a response and keeps its resources until it has been sent. */
  *#hold<T extends { readonly pieces: readonly AnswerPiece[] }>(
    revision: number,
    client: Client,
    read: (memory: Memory) => Slices<T>,
  ): Slices<T> {
    const open = this.#open.open(revision);
    let isKept = false;
    try {
      const answer = yield* read(open);
      const isHeld = answer.pieces.every((piece) => piece instanceof Uint8Array);
      if (isHeld && !open.isHolding) return answer;
      if (isHeld) open.finishReading();
      isKept = client.whenOver !== undefined;
      client.whenOver?.(() => open.close());
      return answer;
    } finally {
      if (!isKept) open.close();
    }
  }

  /**
   * Executes a transaction for which {@link isTxnReadOnly} is true, except for ranges left to {@link finishTxn}. The
   * header contains only the revision.
   */
  txn(request: TxnRequest, client: Client): TxnResponse | Promise<TxnResponse> {
    this.activity++;
    const work = oneSlice(() => runReadOnly(this.#state, request));
    return this.#inSlices(work, client, TxnRequest, request);
  }

  /** Reads the deferred ranges and encodes the response; `undefined` if none were deferred and it is small. */
  finishTxn(response: TxnResponse, client: Client): Promise<{ readonly pieces: readonly AnswerPiece[] }> | undefined {
    const revision = lowestUnreadRevision(response);
    if (revision === undefined && !hasManyPreviousPairs(response)) return undefined;
    const rest = (memory: Memory) => readRest(response, memory, this.#bounds);
    // Delay compactions from now on, because the first slice may have to wait.
    const queued = this.#open.open(revision ?? this.#state.currentRevision);
    return this.run(this.#hold(queued.revision, client, rest), client, "ranges of a Txn").finally(() => queued.close());
  }

  /** Runs work in slices; the log identifies it by its request. */
  #inSlices<T, R>(
    work: Slices<T>,
    client: Client,
    codec: { readonly typeName: string; encode(request: R): Uint8Array },
    request: R,
  ): T | Promise<T> {
    return this.#scheduler.run(work, client, () => `${codec.typeName} of ${codec.encode(request).length} bytes`);
  }

  /** Runs other long work in the client's turns. */
  async run<T>(work: Slices<T>, client: Client, name: string): Promise<T> {
    return this.#scheduler.run(work, client, () => name);
  }

  /** Like {@link run}, for work whose memory counts towards the limit of reads until it ends. */
  async runWithMemory<T>(work: (memory: Memory) => Slices<T>, client: Client, name: string): Promise<T> {
    const open = this.#open.open(Number.POSITIVE_INFINITY);
    return this.run(work(open), client, name).finally(() => open.close());
  }

  /** Must be awaited before each part of a response that is read while it is sent. */
  nextTurn(client: Client): Promise<void> {
    return this.#scheduler.turn(client);
  }

  /** Resolves when there are no reads below `revision`. Rejects with the signal's reason. */
  untilNoneBefore(revision: number, signal: AbortSignal): Promise<void> {
    return this.#open.untilNoneBefore(revision, signal);
  }
}
