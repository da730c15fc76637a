// A store with revisions, for tests of commands that read old revisions and write conditionally.
import { prefixRangeEnd } from "@etcd-ts/client/internal";
import {
  type Compare,
  CompareResult,
  type ErrorKind,
  EtcdError,
  EventType,
  type Init,
  KeyValue,
  type RangeRequest,
  type RequestOp,
  TxnRequest,
  WatchResponse,
} from "@etcd-ts/client/wire";
import { changeOf, type Source } from "@etcd-ts/sources";
import { type Answers, type FakeOptions, header } from "./harness.ts";

type State = ReadonlyMap<string, KeyValue>;

interface Change {
  readonly key: Uint8Array;
  /** Undefined to delete the key. */
  readonly value: Uint8Array | "" | undefined;
  readonly lease: bigint;
}

const idOf = (key: Uint8Array | undefined): string => Buffer.from(key ?? []).toString("latin1");

const isWithin = (id: string, start: string, end: string): boolean =>
  end === "" ? id === start : id >= start && (end === "\0" || id < end);

const failure = (kind: ErrorKind): Error => new EtcdError(kind);

function requirePermission(prefixes: readonly string[], { key, rangeEnd }: Init<RangeRequest>): void {
  const [start, end] = [idOf(key), idOf(rangeEnd)];
  const covers = (prefix: string): boolean =>
    prefix === "" || (start.startsWith(prefix) && end !== "\0" && end <= idOf(prefixRangeEnd(Buffer.from(prefix))));
  if (!prefixes.some(covers)) throw failure("PermissionDenied");
}

export class Store {
  /** The keys, indexed by revision. Revision 1 is the empty store. */
  readonly #states: State[] = [new Map(), new Map()];
  readonly leases = new Set<bigint>();
  /** Called before each transaction with writes. */
  beforeWrite: () => void = () => {};
  /** Called after each successful one; throwing loses the response. */
  afterWrite: () => void = () => {};
  compactRevision = 0;
  operationsMax = 128;
  requestBytesMax = 1.5 * 2 ** 20;
  /** The user's permissions, as key prefixes. */
  readable = [""];
  writable = [""];

  get revision(): number {
    return this.#states.length - 1;
  }

  /** Applies `changes` in one revision. An undefined value deletes its key. */
  write(changes: Readonly<Record<string, string | Uint8Array | undefined>>, lease = 0n): void {
    this.#change(
      Object.entries(changes).map(([key, value]) => ({
        key: Buffer.from(key),
        value: value && Buffer.from(value),
        lease,
      })),
    );
  }

  /** Returns the current values; each character stands for a byte. */
  get values(): Readonly<Record<string, string>> {
    return Object.fromEntries([...this.#at(0)].map(([key, { value }]) => [key, Buffer.from(value).toString("latin1")]));
  }

  /** Ends a lease, and deletes its keys. */
  revoke(id: bigint): void {
    this.leases.delete(id);
    const attached = [...this.#at(0).values()].filter(({ lease }) => lease === id);
    if (attached.length > 0) this.#change(attached.map(({ key }) => ({ key, value: undefined, lease: 0n })));
  }

  leaseOf(key: string): bigint | undefined {
    return this.#at(0).get(key)?.lease;
  }

  readonly answers: Answers = {
    Range: (request: Init<RangeRequest>) => this.#range(request),
    Txn: (request: Init<TxnRequest>) => this.#txn(request),
    Alarm: () => ({ alarms: [] }),
    LeaseTimeToLive: ({ id = 0n }: { id?: bigint }) => {
      const grantedTtl = this.leases.has(id) ? 60 : 0;
      return { id, ttl: grantedTtl || -1, grantedTtl, keys: [] };
    },
    LeaseGrant: ({ id = 0n, ttl = 0 }: { id?: bigint; ttl?: number }) => {
      this.leases.add(id);
      return { id, ttl };
    },
  };

  /** Answers a watch with the revisions so far. */
  readonly watch: NonNullable<FakeOptions["watch"]> = ({ key, rangeEnd, startRevision = 0, prevKv }) => {
    if (startRevision < this.compactRevision) return [WatchResponse.create({ compactRevision: this.compactRevision })];
    requirePermission(this.readable, { key, rangeEnd } as Init<RangeRequest>);
    const [start, end] = [key, rangeEnd].map((each) => idOf(each as Uint8Array)) as [string, string];
    const responses: WatchResponse[] = [];
    for (let at = Math.max(startRevision, this.compactRevision + 1, 2); at <= this.revision; at++) {
      const [before, after] = [this.#at(at - 1), this.#at(at)];
      const events = [
        ...[...after]
          .filter(([, { modRevision }]) => modRevision === at)
          .map(([id, kv]) => ({ id, kv, type: EventType.Put })),
        ...[...before]
          .filter(([id]) => !after.has(id))
          .map(([id, { key }]) => ({ id, kv: { key, modRevision: at }, type: EventType.Delete })),
      ]
        .filter(({ id }) => isWithin(id, start, end))
        .sort((a, b) => a.type - b.type || (a.id < b.id ? -1 : 1))
        .map(({ id, ...event }) => ({ ...event, prevKv: prevKv ? before.get(id) : undefined }));
      if (events.length > 0) responses.push(WatchResponse.create({ header: header(this.revision), events }));
    }
    return [...responses, WatchResponse.create({ header: header(this.revision) })];
  };

  /** Returns a snapshot of the store as it is now, with its history. */
  snapshot(): Source {
    const copy = new Store();
    copy.#states.splice(0, 2, ...this.#states);
    copy.compactRevision = this.compactRevision;
    const leases = new Set(this.leases);
    return {
      about: { kind: "file", name: "night.db" },
      revisions: async () => ({ first: Math.max(copy.compactRevision, 1), last: copy.revision }),
      read: async (request) => ({ ...copy.#range(request), revision: request.revision || copy.revision }),
      grantedTtls: async (ids) => ids.map((id) => (leases.has(id) ? 60 : 0)),
      async *changes({ key, rangeEnd, from = 1, to }) {
        for await (const { events } of copy.watch({ key, rangeEnd, startRevision: from, prevKv: true }))
          yield events.map(changeOf).filter(({ revision }) => revision <= to);
      },
    };
  }

  #at(revision: number): State {
    return this.#states[revision || this.revision] ?? new Map();
  }

  #change(changes: readonly Change[]): void {
    const next = new Map(this.#at(0));
    const modRevision = this.revision + 1;
    for (const { key, value, lease } of changes) {
      const { createRevision = modRevision, version = 0 } = next.get(idOf(key)) ?? {};
      if (value === undefined) next.delete(idOf(key));
      else {
        const fields = { key, value: Buffer.from(value), lease, createRevision, modRevision, version: version + 1 };
        next.set(idOf(key), KeyValue.create(fields));
      }
    }
    this.#states.push(next);
  }

  #range({ key, rangeEnd, revision = 0, limit = 0, keysOnly }: Init<RangeRequest>) {
    requirePermission(this.readable, { key, rangeEnd });
    if (revision > 0 && revision < this.compactRevision) throw failure("Compacted");
    const [start, end] = [idOf(key), idOf(rangeEnd)];
    const found = [...this.#at(revision)]
      .filter(([id]) => isWithin(id, start, end))
      .toSorted(([a], [b]) => (a < b ? -1 : 1))
      .map(([, kv]) => (keysOnly ? { ...kv, value: new Uint8Array(0) } : kv));
    const kvs = limit > 0 ? found.slice(0, limit) : found;
    return { header: header(this.revision), kvs, more: kvs.length < found.length, count: found.length };
  }

  #txn(txn: Init<TxnRequest>) {
    const { compare = [], success = [] } = txn;
    if (success.length > this.operationsMax) throw failure("TooManyOps");
    if (TxnRequest.encode(txn).length > this.requestBytesMax) throw failure("RequestTooLarge");
    const operations = success.map(({ request }: Init<RequestOp>) => request);
    const reads = operations.flatMap((each) => (each?.kind === "requestRange" ? [each.value] : []));
    if (reads.length > 0) {
      const responses = reads.map((read) => ({ response: { kind: "responseRange", value: this.#range(read) } }));
      return { header: header(this.revision), succeeded: true, responses };
    }
    for (const each of operations) requirePermission(this.writable, each?.value as Init<RangeRequest>);
    for (const each of operations) {
      const id = each?.kind === "requestPut" && each.value.lease;
      for (const kv of id ? this.#at(0).values() : []) if (kv.lease === id) requirePermission(this.writable, kv);
    }
    // No revision is less than 0.
    if (compare.some(({ result }) => result === CompareResult.Less)) return { header: header(this.revision) };
    this.beforeWrite();
    const isTrue = ({ key, targetUnion }: Init<Compare>): boolean =>
      targetUnion?.kind === "modRevision" && (this.#at(0).get(idOf(key))?.modRevision ?? 0) === targetUnion.value;
    const succeeded = compare.every(isTrue);
    if (succeeded) {
      const leases = operations.map((each) => (each?.kind === "requestPut" && each.value.lease) || 0n);
      if (leases.some((id) => id !== 0n && !this.leases.has(id))) throw failure("LeaseNotFound");
      this.#change(
        operations.flatMap((each): Change[] => {
          if (each?.kind !== "requestPut" && each?.kind !== "requestDeleteRange") return [];
          const { key = new Uint8Array(0) } = each.value;
          if (each.kind === "requestDeleteRange") return [{ key, value: undefined, lease: 0n }];
          return [{ key, value: each.value.value ?? new Uint8Array(0), lease: each.value.lease ?? 0n }];
        }),
      );
      this.afterWrite();
    }
    return { header: header(this.revision), succeeded, responses: [] };
  }
}
