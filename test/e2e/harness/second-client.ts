/** A client that keeps writing and taking locks while a command runs, and records how long each write waits. */
import { setTimeout as delay } from "node:timers/promises";
import type { Client } from "@etcd-ts/client";
import { KV } from "@etcd-ts/client/wire";
import { PRODUCTION_PREFIX, takeLock } from "./production-data.ts";

export const HEARTBEAT_KEY = `${PRODUCTION_PREFIX}heartbeat`;
const PUTS_PER_LOCK = 5;
const CALL = { timeoutMs: 120_000 } as const;

export interface Waits {
  /** Number of acknowledged puts. The last one wrote this number to {@link HEARTBEAT_KEY}. */
  readonly puts: number;
  readonly medianMs: number;
  readonly p99Ms: number;
  readonly longestMs: number;
  /** Messages of the writes that failed. */
  readonly errors: readonly string[];
}

export class SecondClient implements AsyncDisposable {
  readonly #ended: Promise<void>;
  readonly #waitsMs: number[] = [];
  readonly #errors: string[] = [];
  #isStopped = false;

  /** @param pauseMs time between two writes */
  constructor(client: Client, { pauseMs = 20 } = {}) {
    this.#ended = this.#write(client, pauseMs);
  }

  async #write(client: Client, pauseMs: number): Promise<void> {
    let lease: bigint | undefined;
    for (; !this.#isStopped; await delay(pauseMs)) {
      const value = Buffer.from(String(this.#waitsMs.length + 1));
      const startMs = performance.now();
      try {
        await client.call(KV.methods.put, { key: Buffer.from(HEARTBEAT_KEY), value }, CALL);
        this.#waitsMs.push(performance.now() - startMs);
        lease ??= (await client.lease.grant(3_600, CALL)).id;
        if (this.#waitsMs.length % PUTS_PER_LOCK === 0) await takeLock(client, "leader", lease);
      } catch (error) {
        this.#errors.push((error as Error).message);
      }
    }
  }

  /** Waits for the running write. */
  async stop(): Promise<Waits> {
    this.#isStopped = true;
    await this.#ended;
    const sorted = this.#waitsMs.toSorted((a, b) => a - b);
    const at = (share: number): number => sorted[Math.ceil(share * sorted.length) - 1] ?? 0;
    return { puts: sorted.length, medianMs: at(0.5), p99Ms: at(0.99), longestMs: at(1), errors: this.#errors };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
  }
}
