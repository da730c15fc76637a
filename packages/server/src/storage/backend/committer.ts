/**
 * Makes frozen layers durable, in a worker thread that owns the writer, or on the calling thread for tools and tests.
 * Layers are committed one at a time and in order; each promise resolves when its layer is durable.
 */
import { Worker } from "node:worker_threads";
import { assert } from "../../lib/assert.ts";
import { DamageError } from "../../lib/damage.ts";
import { workerFile } from "../../lib/worker-file.ts";
import { copyRows } from "./copy.ts";
import type { Sizes } from "./counted-size.ts";
import type { Environment } from "./environment.ts";
import type { Layer } from "./layer.ts";
import { TABLE_LIST } from "./types.ts";

export interface Committed {
  readonly sizes: Sizes;
  readonly durationMs: number;
}

export interface Committer {
  commit(layer: Layer): Promise<Committed>;
  /** Copies all rows of another LMDB file into this one, which must be empty. */
  copyFrom(file: string, source: Environment): Promise<unknown>;
  /** Closes after all pending requests. Idempotent. */
  close(): Promise<void>;
}

/** Request of the main thread. It is sent with an `id`, which the response repeats. */
export type WorkerRequest =
  | { readonly kind: "commit"; readonly chunks: readonly SharedArrayBuffer[]; readonly used: readonly number[] }
  | { readonly kind: "copyFrom"; readonly path: string }
  | { readonly kind: "close" };

/** ID 0 reports that the worker has started. That response and the one to "close" have no result. */
export type WorkerResponse =
  | { readonly kind: "done"; readonly id: number; readonly result?: Committed }
  | { readonly kind: "damaged"; readonly id: number; readonly detail: string }
  | { readonly kind: "failed"; readonly id: number; readonly message: string; readonly code: string | undefined };

export interface WorkerSettings {
  readonly path: string;
  readonly noSync: boolean;
  readonly mapSizeBytes: number | undefined;
}

interface PendingRequest {
  resolve(result: Committed | undefined): void;
  reject(error: Error): void;
}

export class WorkerCommitter implements Committer {
  readonly #worker: Worker;
  readonly #waiting = new Map<number, PendingRequest>();
  readonly #ready: Promise<void>;
  readonly #ended: Promise<void>;
  #nextId = 1;
  #failure: Error | undefined;
  #closing: Promise<void> | undefined;

  private constructor(settings: WorkerSettings) {
    this.#worker = new Worker(workerFile("backend-worker"), {
      workerData: { ...settings, tableList: TABLE_LIST },
      name: "backend",
    });
    this.#ready = new Promise((resolve, reject) => {
      this.#waiting.set(0, { resolve: () => resolve(), reject });
    });
    this.#ended = new Promise((resolve) => this.#worker.once("exit", () => resolve()));
    this.#worker.on("message", (response: WorkerResponse) => this.#receive(response));
    this.#worker.once("error", (error) => this.#fail(error instanceof Error ? error : new Error(String(error))));
    this.#worker.once("exit", () => this.#fail(new Error("the backend's writer thread has ended")));
  }

  /** Does not wait for the thread to start. Requests are queued until then, and fail if it cannot start. */
  static begin(settings: WorkerSettings): WorkerCommitter {
    const committer = new WorkerCommitter(settings);
    committer.#ready.catch(() => undefined);
    return committer;
  }

  static async start(settings: WorkerSettings): Promise<WorkerCommitter> {
    const committer = new WorkerCommitter(settings);
    await committer.#ready;
    return committer;
  }

  commit(layer: Layer): Promise<Committed> {
    const chunks = layer.chunks.map((chunk) => chunk.buffer as unknown as SharedArrayBuffer);
    return this.#request({ kind: "commit", chunks, used: layer.used }) as Promise<Committed>;
  }

  copyFrom(file: string): Promise<unknown> {
    return this.#request({ kind: "copyFrom", path: file });
  }

  close(): Promise<void> {
    this.#closing ??= (async () => {
      if (!this.#failure) await this.#request({ kind: "close" }).catch(() => undefined);
      await this.#ended;
    })();
    return this.#closing;
  }

  #request(request: WorkerRequest): Promise<unknown> {
    if (this.#failure) return Promise.reject(this.#failure);
    return new Promise((resolve, reject) => {
      const id = this.#nextId++;
      this.#waiting.set(id, { resolve, reject });
      this.#worker.postMessage({ ...request, id });
    });
  }

  #receive(response: WorkerResponse): void {
    const waiting = this.#waiting.get(response.id);
    assert(waiting, "the backend's writer thread sent a response without a request");
    this.#waiting.delete(response.id);
    if (response.kind === "done") waiting.resolve(response.result);
    else if (response.kind === "damaged") waiting.reject(new DamageError(response.detail));
    else waiting.reject(Object.assign(new Error(response.message), { code: response.code }));
  }

  #fail(error: Error): void {
    this.#failure ??= error;
    for (const waiting of this.#waiting.values()) waiting.reject(this.#failure);
    this.#waiting.clear();
  }
}

export class InlineCommitter implements Committer {
  readonly #environment: Environment;
  readonly #nowMs: () => number;

  constructor(environment: Environment, nowMs: () => number) {
    this.#environment = environment;
    this.#nowMs = nowMs;
  }

  async commit(layer: Layer): Promise<Committed> {
    const start = this.#nowMs();
    this.#environment.commit(layer.chunks, layer.used);
    return { sizes: this.#environment.sizes(), durationMs: this.#nowMs() - start };
  }

  async copyFrom(_file: string, source: Environment): Promise<void> {
    copyRows(source, this.#environment);
  }

  async close(): Promise<void> {}
}
