/**
 * Cache of Range responses, for serializable reads. A write through this proxy evicts the responses for the written
 * keys. After a compaction through this proxy, reads of compacted revisions fail. As in etcd, changes that bypass the
 * proxy are not noticed: a response may be stale, but is served for at most {@link CACHE_LIFETIME_MS}.
 */
import { EtcdError, RangeRequest } from "@etcd-ts/client/wire";
import { asBuffer, type KeyString, keepBytes, keyString } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { budgetBytes } from "../../lib/scheduling/memory-budget.ts";
import { EncodedMessage } from "../../rpc/index.ts";
import { CACHE_LIFETIME_MS } from "./limits.ts";

/** Number of responses kept, as in etcd. */
const ENTRIES_MAX = 2048;
/** Total size of the responses; etcd has no such limit. */
const BYTES_MAX = budgetBytes(64 * 1024 * 1024);
/** Longer requests (token included) are not cached, which bounds the memory of the cache keys. */
const REQUEST_BYTES_MAX = 8192;
/** A write whose keys exceed this total size empties the cache, to avoid comparing each key with every entry. */
const COMPARED_BYTES_MAX = 4096;
/** Cost of comparing a key, apart from its bytes. */
const KEY_COST_BYTES = 16;

export interface Keys {
  readonly key: Uint8Array;
  readonly rangeEnd?: Uint8Array;
}

interface Entry {
  readonly response: EncodedMessage;
  /** Revision in the response's header. */
  readonly revision: number;
  readonly expiresMs: number;
  /** Keys from `start` to before `end`; undefined for a read at a given revision, which never changes. */
  readonly range: KeySpan | undefined;
}

interface KeySpan {
  readonly start: KeyString;
  readonly end: string;
}

/** Sorts after every key. */
const LAST = "\u{ffff}";

function spanOf({ key, rangeEnd }: Keys): KeySpan {
  const start = keyString(key);
  const end = keyString(rangeEnd ?? new Uint8Array(0));
  return { start, end: end === "" ? `${start}\0` : end === "\0" ? LAST : end };
}

export class RangeCache {
  readonly #clock: Clock;
  /** Least recently used first. */
  readonly #entries = new Map<string, Entry>();
  #bytes = 0;
  #compactedRevision = -1;
  /** Highest revision in a response of the cluster. Older responses are not kept: a write may have changed them. */
  latestRevision = 0;
  hits = 0;
  misses = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get size(): number {
    return this.#entries.size;
  }

  /**
   * Returns the response to a serializable read, at `minRevision` or later. Throws Compacted if the read needs a
   * revision that was compacted through this proxy. Clients with different tokens share no responses.
   */
  get(request: RangeRequest, token = "", minRevision = 0): EncodedMessage | undefined {
    if (request.revision > 0 && request.revision < this.#compactedRevision) {
      this.hits++;
      throw new EtcdError("Compacted");
    }
    const id = idOf(request, token);
    const entry = this.#entries.get(id);
    if (!entry || entry.revision < minRevision || entry.expiresMs <= this.#clock.monotonicMs()) {
      this.misses++;
      return undefined;
    }
    this.hits++;
    this.#entries.delete(id);
    this.#entries.set(id, entry);
    return entry.response;
  }

  add(request: RangeRequest, token = "", response: EncodedMessage, revision: number): void {
    const isPinned = request.revision > 0;
    if (isPinned ? request.revision <= this.#compactedRevision : revision < this.latestRevision) return;
    const id = idOf(request, token);
    if (id.length > REQUEST_BYTES_MAX) return;
    this.#delete(id);
    const expiresMs = this.#clock.monotonicMs() + CACHE_LIFETIME_MS;
    const kept = new EncodedMessage(response.pieces.map((piece) => keepBytes(asBuffer(piece))));
    this.#entries.set(id, { response: kept, revision, expiresMs, range: isPinned ? undefined : spanOf(request) });
    this.#bytes += response.byteLength;
    for (const oldest of this.#entries.keys()) {
      if (this.#entries.size <= ENTRIES_MAX && this.#bytes <= BYTES_MAX) break;
      this.#delete(oldest);
    }
  }

  /** Removes the responses with any of these keys. */
  invalidate(list: readonly Keys[]): void {
    const bytes = list.reduce(
      (sum, { key, rangeEnd }) => sum + KEY_COST_BYTES + key.length + (rangeEnd?.length ?? 0),
      0,
    );
    if (bytes > COMPARED_BYTES_MAX) {
      this.#entries.clear();
      this.#bytes = 0;
      return;
    }
    for (const { start, end } of list.map(spanOf)) {
      for (const [id, { range }] of this.#entries) {
        if (range && range.start < end && start < range.end) this.#delete(id);
      }
    }
  }

  compact(revision: number): void {
    this.#compactedRevision = Math.max(this.#compactedRevision, revision);
  }

  #delete(id: string): void {
    const entry = this.#entries.get(id);
    if (!entry) return;
    this.#bytes -= entry.response.byteLength;
    this.#entries.delete(id);
  }
}

function idOf(request: RangeRequest, token: string): string {
  return `${token}\0${keyString(RangeRequest.encode({ ...request, serializable: true }))}`;
}
