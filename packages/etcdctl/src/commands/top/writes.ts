// Samples the writes of a key range with a watch. A watch always receives the values too. To limit traffic, the watch
// is closed after a fixed number of events or bytes, and the next refresh starts a new one. The share of writes that
// was sampled is computed from the revisions.
import type { Client, Watcher } from "@etcd-ts/client";
import { throwIfCanceled } from "@etcd-ts/client/internal";
import { errorText } from "../../errors.ts";
import type { KeyRange } from "../../args/keys.ts";

const SAMPLE_EVENTS = 2_000;
const SAMPLE_BYTES = 1 << 20;

export interface Write {
  readonly key: Uint8Array;
  /** Size of the key and its new value. */
  readonly bytes: number;
}

export interface WriteSample {
  readonly writes: readonly Write[];
  /** Fraction of the revisions since the last sample that this sample covers. */
  readonly share: number;
  /** Why there is no watch. */
  readonly problem: string | undefined;
}

export class WriteSampler implements Disposable {
  readonly #client: Pick<Client, "kv">;
  readonly #range: KeyRange;
  #watcher: Watcher | undefined;
  #writes: Write[] = [];
  #bytes = 0;
  #problem: string | undefined;
  /** The sample covers the revisions after this one; undefined until the server has created the watch. */
  #from: number | undefined;
  /** Last revision in the sample; set only once the sample has reached its size limit. */
  #to: number | undefined;
  /** The cluster's revision at the last `take`. */
  #taken: number | undefined;

  constructor(client: Pick<Client, "kv">, range: KeyRange) {
    this.#client = client;
    this.#range = range;
    void this.#watch();
  }

  /** Returns the writes since the last call. @param known the cluster's current revision; 0 if no member answers */
  take(known: number): WriteSample {
    const revision = Math.max(known, this.#taken ?? this.#from ?? 0);
    const from = this.#from ?? revision;
    const all = revision - (this.#taken ?? from);
    const covered = (this.#to ?? revision) - from;
    const share = all > 0 && covered > 0 ? Math.min(1, covered / all) : 1;
    const sample = { writes: this.#writes, share, problem: this.#problem };
    this.#writes = [];
    this.#bytes = 0;
    this.#to = undefined;
    this.#taken = revision || undefined;
    if (!this.#watcher) void this.#watch();
    else if (this.#from !== undefined) this.#from = revision;
    return sample;
  }

  async #watch(): Promise<void> {
    this.#from = undefined;
    const watcher = this.#client.kv.watch({ ...this.#range }, { createdNotify: true });
    this.#watcher = watcher;
    try {
      for await (const response of watcher) {
        throwIfCanceled(response);
        this.#problem = undefined;
        if (response.created) this.#from = response.header?.revision;
        for (const { kv } of response.events) {
          if (!kv) continue;
          const bytes = kv.key.length + kv.value.length;
          // Copy the key: a view would keep the whole response in memory.
          this.#writes.push({ key: Uint8Array.from(kv.key), bytes });
          this.#bytes += bytes;
        }
        if (this.#writes.length < SAMPLE_EVENTS && this.#bytes < SAMPLE_BYTES) continue;
        this.#to = response.events.at(-1)?.kv?.modRevision;
        return;
      }
    } catch (error) {
      this.#problem = errorText(error);
    } finally {
      this.#watcher = undefined;
    }
  }

  [Symbol.dispose](): void {
    this.#watcher?.close();
  }
}
