// A cluster in memory with what the writer asks of one. Each revision changes the same key.
import { createHash } from "node:crypto";
import { EventEmitter, once } from "node:events";
import { type Event, EventType, type Init, WatchResponse } from "@etcd-ts/client/wire";
import type { Alarm } from "../../index.ts";
import type { Cluster } from "../source.ts";

const PAGES = Buffer.alloc(4096, "page");

export class FakeCluster {
  clusterId = 1n;
  raftTerm = 2;
  authRevision = 1;
  /** Is added to each hash. */
  hashOffset = 0;
  /** The watch delivers no later revision. */
  deliveredMax = Number.POSITIVE_INFINITY;
  compactRevision = 0;
  isDown = false;
  alarms: Alarm[] = [];
  snapshot = Buffer.concat([PAGES, createHash("sha256").update(PAGES).digest()]);
  beforeSnapshot = (): void => {};
  /** Seconds by ID. */
  readonly leases = new Map<bigint, number>();
  /** From revision 2 on. */
  readonly events: Init<Event>[] = [];
  readonly #changes = new EventEmitter();
  /** The only cluster whose answers the writer accepts, once it has named one. */
  #chosenId: bigint | undefined;

  get revision(): number {
    return this.events.length + 1;
  }

  /** Deletes the key if there is no value. */
  change(value?: string, lease = 0n): void {
    const kv = { key: Buffer.from("k"), value: Buffer.from(value ?? ""), modRevision: this.revision + 1, lease };
    this.events.push({ type: value === undefined ? EventType.Delete : EventType.Put, kv });
    this.#changes.emit("change");
  }

  #header(): object {
    if (this.isDown) throw new Error("no leader");
    const chosenId = this.#chosenId ?? this.clusterId;
    if (chosenId !== this.clusterId) throw new Error(`no endpoint answers for cluster ${chosenId}`);
    return { clusterId: this.clusterId, raftTerm: this.raftTerm, revision: this.revision };
  }

  #answer(method: string, { id = 0n, revision = 0 }): object | undefined {
    const header = this.#header();
    const hashRevision = revision || this.revision;
    return {
      AuthStatus: { enabled: true, authRevision: this.authRevision },
      HashKV: { header, hashRevision, hash: hashRevision + this.hashOffset, compactRevision: -1 },
      LeaseLeases: { header, leases: [...this.leases.keys()].map((each) => ({ id: each })) },
      LeaseTimeToLive: { grantedTtl: this.leases.get(id) ?? 0 },
      Range: { count: 1, kvs: [] },
    }[method];
  }

  async *#watch(startRevision: number, signal: AbortSignal): AsyncGenerator<WatchResponse> {
    const response = (fields: Init<WatchResponse>): WatchResponse =>
      WatchResponse.decode(WatchResponse.encode({ header: { revision: this.revision }, ...fields }));
    yield response(
      startRevision < this.compactRevision ? { compactRevision: this.compactRevision } : { created: true },
    );
    for (let next = Math.max(startRevision, 2); ; next++) {
      while (next > Math.min(this.revision, this.deliveredMax)) await once(this.#changes, "change", { signal });
      yield response({ events: this.events.slice(next - 2, next - 1) });
    }
  }

  get cluster(): Cluster {
    const client = {
      call: async ({ path }: { path: string }, request: object) => this.#answer(path.replace(/.*\//, ""), request),
      serverStream: () => {
        this.beforeSnapshot();
        return [{ blob: this.snapshot.subarray(0, 1000) }, { blob: this.snapshot.subarray(1000) }];
      },
      duplex: async (_: unknown, { signal }: { signal: AbortSignal }) => {
        let from = 0;
        return {
          write({ requestUnion }: { requestUnion: { value: { startRevision: number } } }) {
            from = requestUnion.value.startRevision;
          },
          cancel() {},
          [Symbol.asyncIterator]: () => this.#watch(from, signal),
        };
      },
      isStaleLogin: () => false,
      bytesRead: 0,
    };
    return {
      client,
      timeoutMs: 60_000,
      stayWith: (clusterId: string) => {
        this.#chosenId = BigInt(`0x${clusterId}`);
      },
      readMembers: async () => undefined,
      readHeader: async () => this.#header(),
      chooseMember: async () => ({ endpoint: "member", revision: this.revision }),
      readAlarms: async () => this.alarms,
      readQuota: async () => undefined,
      isRoutine: () => false,
      compress: (pieces: unknown) => pieces,
      errorText: String,
      outageText: String,
      refusal: () => undefined,
    } as unknown as Cluster;
  }
}
