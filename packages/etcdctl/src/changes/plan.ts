// Compares the wanted state with the stored one, and keeps the resulting puts and deletes. Once it is complete, a plan
// needs neither its source nor the cluster's history.
import { Spool } from "@etcd-ts/cli";
import { Event, EventType, type KeyValue } from "@etcd-ts/client/wire";
import type { Leases } from "./leases.ts";
import type { Transactions } from "./transactions.ts";
import type { WantedState, WantedValue } from "./wanted.ts";

/** A put or delete of `kv.key`. `prevKv` is the state that it replaces, without its value once it is in a plan. */
export type Change = Event & { readonly kv: KeyValue };

export const isDelete = ({ type }: Change): boolean => type === EventType.Delete;

/** Approximate size in a request, which has the key twice. */
export const requestBytes = ({ kv }: Change): number => 2 * kv.key.length + kv.value.length;

export const isSameState = (a: WantedValue | undefined, b: WantedValue | undefined): boolean =>
  a && b ? a.lease === b.lease && Buffer.compare(a.value, b.value) === 0 : a === b;

/** Key prefixes of Kubernetes and OpenShift, and the start of a value that they have stored under any prefix. */
const KUBERNETES_PREFIXES = ["/registry/", "/kubernetes.io/", "/openshift.io/"].map((text) => Buffer.from(text));
const KUBERNETES_VALUE = Buffer.from("k8s\0");

const startsWith = (bytes: Uint8Array, start: Uint8Array): boolean => start.every((byte, i) => bytes[i] === byte);

export const isKubernetes = ({ kv }: Change): boolean =>
  KUBERNETES_PREFIXES.some((prefix) => startsWith(kv.key, prefix)) || startsWith(kv.value, KUBERNETES_VALUE);

/** The lowest and the highest of some keys. */
export interface Span {
  readonly first: Uint8Array;
  readonly last: Uint8Array;
}

export const widened = (span: Span | undefined, key: Uint8Array): Span => ({
  first: span && Buffer.compare(span.first, key) <= 0 ? span.first : key,
  last: span && Buffer.compare(span.last, key) >= 0 ? span.last : key,
});

export class Plan implements Disposable {
  readonly #spool = new Spool();
  readonly counts = { put: 0, deleted: 0, kubernetes: 0 };
  /** Both are undefined for an empty plan. */
  span: Span | undefined;
  largest: Change | undefined;
  /** One of the keys that are to be attached to each lease. */
  readonly keyByLease = new Map<bigint, Uint8Array>();

  get size(): number {
    return this.counts.put + this.counts.deleted;
  }

  add(change: Change): void {
    const { kv, prevKv } = change;
    const replaced = prevKv && { modRevision: prevKv.modRevision, lease: prevKv.lease };
    this.#spool.add(Event.encode({ type: change.type, kv, prevKv: replaced }));
    this.counts[isDelete(change) ? "deleted" : "put"]++;
    if (isKubernetes(change)) this.counts.kubernetes++;
    if (kv.lease !== 0n && !this.keyByLease.has(kv.lease)) this.keyByLease.set(kv.lease, Uint8Array.from(kv.key));
    this.span = widened(this.span, kv.key);
    if (!this.largest || requestBytes(change) > requestBytes(this.largest)) this.largest = change;
  }

  *[Symbol.iterator](): Generator<Change> {
    for (const record of this.#spool) yield Event.decode(record) as Change;
  }

  [Symbol.dispose](): void {
    this.#spool[Symbol.dispose]();
  }
}

export interface CompareOptions {
  /** The revision at which the run began. */
  readonly revision: number;
  readonly keepsExisting: boolean;
  /** Keys that have changed after this revision are protected. */
  readonly unchangedSince: number;
  /** Returns whether a key is protected in any case. */
  readonly wasSkipped: (key: Uint8Array) => boolean;
  /** Called with each wanted key, changed or not. */
  readonly onKey: (key: Uint8Array) => void;
}

/** Yields the changes that lead to the wanted state, and whether each would overwrite another client's change. */
export async function* differences(
  wanted: WantedState,
  { transactions, leases }: { readonly transactions: Transactions; readonly leases: Leases },
  { revision, keepsExisting, unchangedSince, wasSkipped, onKey }: CompareOptions,
): AsyncGenerator<{ readonly change: Change; readonly isProtected: boolean }> {
  let isCompacted = false;
  let isSinceReadable = unchangedSince < revision;
  for await (const group of wanted.groups(revision)) {
    const keys = group.map(({ key }) => key);
    const atStart: Awaited<ReturnType<Transactions["readUnlessCompacted"]>> = isCompacted
      ? undefined
      : await transactions.readUnlessCompacted(keys, revision);
    isCompacted = atStart === undefined;
    const stored = atStart ?? (await transactions.read(keys, 0));
    const earlier = isSinceReadable ? await transactions.readUnlessCompacted(keys, unchangedSince) : undefined;
    isSinceReadable &&= earlier !== undefined;
    /** Only the earlier state shows a deletion. The end of a lease is not another client's change. */
    const hasChanged = async (i: number): Promise<boolean> => {
      const [before, now] = [earlier?.[i], stored[i]];
      if (now) return now.modRevision > unchangedSince && !(earlier && isSameState(before, now));
      return before !== undefined && (before.lease === 0n || (await leases.isLive(before.lease)));
    };
    for (const [i, { key, state }] of group.entries()) {
      onKey(key);
      const prevKv = stored[i];
      if ((prevKv && keepsExisting) || isSameState(prevKv, state)) continue;
      const lease = state ? await leases.choose(state) : 0n;
      if (lease === undefined || (state && isSameState(prevKv, { ...state, lease }))) continue;
      const type = state ? EventType.Put : EventType.Delete;
      const change = Event.create({ type, kv: state ? { key, value: state.value, lease } : { key }, prevKv }) as Change;
      yield { change, isProtected: wasSkipped(key) || (await hasChanged(i)) };
    }
  }
}
