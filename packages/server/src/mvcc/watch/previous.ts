/**
 * Previous pairs of events. Searching the index for one costs more than all other work for the event, so both the write
 * and the sweep over history remember which put a change has replaced.
 */
import type { KeyString } from "../../lib/bytes.ts";
import { keyOfKeyValue, type Revision, readKeyValue } from "../../storage/index.ts";
import { LAST_PUT_OVERHEAD_BYTES, LAST_PUTS_BYTES_MAX } from "../limits.ts";
import { loadAt, loadKeyValue } from "../range/pairs.ts";
import type { StoreState } from "../state.ts";
import { encodeEvent, type WatchEvent } from "./event.ts";

type History = Readonly<Pick<StoreState, "reader" | "compactRevision">>;

interface Change {
  readonly isDelete: boolean;
  readonly revision: number;
  /** The change's row of the `key` table. */
  readonly stored: Uint8Array;
  /** The put that it replaced, if that is known. */
  readonly replaced: Revision | undefined;
}

/** Returns the pair before a change, valid until the next read; undefined for a new key, and if it is compacted. */
function previousOf(history: History, { isDelete, revision, stored, replaced }: Change): Uint8Array | undefined {
  const before = revision - 1;
  if (before < history.compactRevision) return undefined;
  // If a transaction changes a key twice, etcd gives both events the pair from before the transaction.
  if (replaced && replaced.main <= before) return loadKeyValue(history.reader, replaced);
  if (!isDelete && readKeyValue(stored).createRevision === revision) return undefined;
  return loadAt(history.reader, keyOfKeyValue(stored), { revision: before, subEnd: Number.POSITIVE_INFINITY });
}

export function encodeWithPrevious(history: History, change: Change): WatchEvent {
  const { isDelete, revision, stored } = change;
  return encodeEvent({ isDelete, revision, stored, prevStored: previousOf(history, change) });
}

/** The last put of each key in a stretch of history that has been read without a gap. It may forget any of them. */
export class LastPuts {
  readonly #puts = new Map<KeyString, Revision | undefined>();
  #bytes = 0;

  get(key: KeyString): Revision | undefined {
    return this.#puts.get(key);
  }

  /** Must be called for each change in order. `put` is undefined for a deletion, and for a key that nobody needs. */
  changed(key: KeyString, put: Revision | undefined): void {
    const { size } = this.#puts;
    if (put || (size > 0 && this.#puts.has(key))) this.#puts.set(key, put);
    if (this.#puts.size > size) this.#bytes += key.length + LAST_PUT_OVERHEAD_BYTES;
    if (this.#bytes <= LAST_PUTS_BYTES_MAX) return;
    this.#puts.clear();
    this.#bytes = 0;
  }
}
