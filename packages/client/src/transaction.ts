/**
 * Software transactions: read keys, compute, write, and start again if a key that was read has changed meanwhile.
 *
 * All reads of an attempt see the store at the revision of its first read. The writes are collected and sent in one
 * etcd transaction, on the condition that no key that was read has changed. A committed transaction therefore behaves
 * as if it had run alone.
 */
import { type BytesLike, idOfKey, keyOfId, toBytes, toValue, type Value } from "./bytes.ts";
import { Entry, type PendingEntry, pendingEntry } from "./entry.ts";
import { hasKind } from "./errors.ts";
import type { Keyspace } from "./keyspace.ts";
import { compare, deleteOp, type GetOptions, putOp } from "./kv.ts";
import { checkedWrite } from "./option-checks.ts";
import { type CallOptions, withDeadline } from "./options.ts";
import { sleep } from "./retry.ts";
import { type Init, KeyValue, type RangeResponse, type RequestOp } from "./wire/index.ts";

/** Longest pause after a conflict; the pause is random, and its upper bound doubles with each attempt. */
const PAUSE_MAX_MS = 250;

interface Write {
  readonly operation: Init<RequestOp>;
  /** The key as later reads of the same attempt see it. */
  readonly entry: Entry | null;
}

/** The reads and writes of one attempt; the argument of the function passed to {@link Keyspace.transaction}. */
export class Transaction {
  readonly #keyspace: Keyspace;
  /** Returns the options of the next request, with the time that is left. */
  readonly #options: () => CallOptions;
  /** Mod revision of each key that was read, by {@link idOfKey}. */
  readonly #reads = new Map<string, number>();
  readonly #writes = new Map<string, Write>();
  #first: Promise<RangeResponse> | undefined;
  #isCompacted = false;

  constructor(keyspace: Keyspace, options: () => CallOptions) {
    this.#keyspace = keyspace;
    this.#options = options;
  }

  /** Reads a key; sees the writes of this transaction. */
  get(key: BytesLike): PendingEntry {
    return pendingEntry(this.#get(toBytes(key)));
  }

  async #get(key: Uint8Array): Promise<Entry | null> {
    const id = idOfKey(key);
    const write = this.#writes.get(id);
    if (write) return write.entry;
    const [kv] = (await this.#read(key)).kvs;
    this.#reads.set(id, kv?.modRevision ?? 0);
    return kv ? new Entry(kv) : null;
  }

  async #read(key: Uint8Array): Promise<RangeResponse> {
    const read = (options: GetOptions) => this.#keyspace.kv.get(key, { ...this.#options(), ...options });
    if (!this.#first) {
      this.#first = read({});
      this.#first.catch(() => (this.#first = undefined));
      return this.#first;
    }
    const { header } = await this.#first;
    try {
      return await read({ revision: header?.revision });
    } catch (error) {
      // The revision is in the future if the cluster was restored from a snapshot meanwhile.
      if (hasKind(error, "Compacted", "FutureRevision")) this.#isCompacted = true;
      throw error;
    }
  }

  /** Writes a key when the transaction commits. */
  put(key: BytesLike, value: Value, options: { readonly lease?: bigint | undefined } = {}): void {
    const kv = { key: toBytes(key), value: toValue(value), lease: options.lease ?? 0n };
    const entry = new Entry(KeyValue.create(kv));
    this.#writes.set(idOfKey(kv.key), { operation: putOp(kv.key, kv.value, options), entry });
  }

  /** Deletes a key when the transaction commits. */
  delete(key: BytesLike): void {
    this.#writes.set(idOfKey(toBytes(key)), { operation: deleteOp(key), entry: null });
  }

  /** Whether the attempt must be repeated because the revision of its first read is gone. @internal */
  get isCompacted(): boolean {
    return this.#isCompacted;
  }

  /** Sends the writes; returns false if a key that was read has changed. @internal */
  async commit(): Promise<boolean> {
    if (this.#writes.size === 0) return true;
    const isUnchanged = [...this.#reads].map(([id, revision]) => compare(keyOfId(id), "mod", "=", revision));
    const operations = [...this.#writes.values()].map((write) => write.operation);
    const txn = this.#keyspace.kv.txn().if(...isUnchanged);
    return (await txn.then(...operations).commit(this.#options())).succeeded;
  }
}

/** Runs `work` until its transaction commits; see {@link Keyspace.transaction}. */
export async function runTransaction<T>(
  keyspace: Keyspace,
  work: (transaction: Transaction) => Promise<T> | T,
  options: CallOptions,
): Promise<T> {
  const remaining = withDeadline(checkedWrite(options));
  for (let attempt = 0; ; attempt++) {
    options.signal?.throwIfAborted();
    const transaction = new Transaction(keyspace, remaining);
    try {
      const result = await work(transaction);
      if (!transaction.isCompacted && (await transaction.commit())) return result;
    } catch (error) {
      if (!transaction.isCompacted) throw error;
    }
    await sleep(Math.random() * Math.min(2 ** attempt, PAUSE_MAX_MS), options.signal);
  }
}
