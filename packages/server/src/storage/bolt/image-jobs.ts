/**
 * Exports the backend as a bbolt image in worker threads, so that the main thread keeps serving. Each worker reads the
 * pages of the LMDB file, builds those of the bbolt file and passes them on in chunks. It works a few chunks ahead of
 * the reader and then waits. A slow reader therefore holds the memory of those chunks and, as in etcd, a read
 * transaction on the backend until it finishes.
 */
import { createHash } from "node:crypto";
import { Worker } from "node:worker_threads";
import { assert } from "../../lib/assert.ts";
import { DamageError } from "../../lib/damage.ts";
import { Slots, yieldToEventLoop } from "../../lib/wait.ts";
import { workerFile } from "../../lib/worker-file.ts";
import { TABLE_LIST, type Backend, type BackendSnapshot } from "../backend/types.ts";
import { BackendImage } from "./image.ts";

/** Size of a chunk in the shared memory; small enough to still be in the CPU caches when the reader gets it. */
const CHUNK_BYTES = 256 * 1024;
const CHUNKS = 16;

/** Maximum number of concurrent exports, and thus threads, excluding background exports; further ones are queued. */
const IMAGES_MAX = 16;

/** bbolt image of the backend, built while it is read. */
export interface BoltExport extends AsyncDisposable {
  /** Known before the first byte is sent, for `remaining_bytes`. A multiple of the page size. */
  readonly sizeBytes: number;
  /** Index and term of the last entry applied to the image. */
  readonly applied: { readonly index: number; readonly term: number };
  /**
   * Yields the image once, in chunks of 256 KiB; the last one may be smaller. A chunk is valid until the next one is
   * requested. Rejects if the backend is damaged or the image is closed.
   */
  chunks(): AsyncIterable<Uint8Array>;
  /** Returns the hash of all chunks; call it after the last chunk, and only if `wantsHash` was set. */
  sha256(): Uint8Array;
  /** Discards the remaining chunks and releases the backend. Idempotent. */
  close(): Promise<void>;
}

export interface ExportOptions {
  /** Aborts the export; pending reads of a chunk reject with its reason. */
  readonly signal?: AbortSignal | undefined;
  /** Whether {@link BoltExport.sha256} is needed. */
  readonly wantsHash?: boolean | undefined;
  /** Runs the worker at low priority and bypasses the export queue. The caller must limit concurrent exports. */
  readonly isBackground?: boolean | undefined;
  /** Runs on the calling thread, for tests. */
  readonly isInline?: boolean | undefined;
  /** Called if the worker finds damage in the file, before the export fails. */
  readonly onDamage?: ((damage: DamageError) => void) | undefined;
}

export interface ImageJob {
  readonly path: string;
  readonly descriptor: number;
  readonly wantsHash: boolean;
  readonly isBackground: boolean;
  /** Ring buffer of chunks. */
  readonly memory: SharedArrayBuffer;
  readonly chunkBytes: number;
  /** Number of chunks the reader has taken; shared by both threads. */
  readonly taken: Int32Array;
  readonly tableList: string;
}

export type ImageMessage =
  | { readonly kind: "loaded" }
  | { readonly kind: "planned"; readonly sizeBytes: number; readonly applied: BoltExport["applied"] }
  | { readonly kind: "chunks"; readonly lengths: readonly number[] }
  | { readonly kind: "end"; readonly sha256: Uint8Array | undefined }
  | { readonly kind: "damaged"; readonly detail: string }
  | { readonly kind: "failed"; readonly error: unknown };

const exportSlots = new Slots(IMAGES_MAX);

/**
 * Exports the backend as an etcd `.db` file. The content is a durable state no older than the moment the export leaves
 * the queue. The image holds a read transaction on the backend until it is closed.
 */
export async function exportBolt(
  backend: Pick<Backend, "openSnapshot">,
  options: ExportOptions = {},
): Promise<BoltExport> {
  const { signal, isBackground = false, isInline = false } = options;
  signal?.throwIfAborted();
  const needsSlot = !isBackground && !isInline;
  if (needsSlot) await exportSlots.enter(signal);
  let snapshot: BackendSnapshot | undefined;
  const release = () => {
    snapshot?.close();
    if (needsSlot) exportSlots.leave();
  };
  try {
    snapshot = await backend.openSnapshot();
    signal?.throwIfAborted();
    return isInline
      ? new InlineExport(snapshot, release, options)
      : await WorkerExport.begin(snapshot, release, options);
  } catch (error) {
    release();
    throw error;
  }
}

class InlineExport implements BoltExport {
  readonly sizeBytes: number;
  readonly applied: BoltExport["applied"];
  readonly #onClosed: () => void;
  readonly #image: BackendImage;
  readonly #hash: ReturnType<typeof createHash> | undefined;
  readonly #signal: AbortSignal | undefined;
  #isOpen = true;

  constructor({ file }: Pick<BackendSnapshot, "file">, onClosed: () => void, { signal, wantsHash }: ExportOptions) {
    this.#onClosed = onClosed;
    this.#image = new BackendImage(file.path, file.descriptor);
    this.sizeBytes = this.#image.sizeBytes;
    this.applied = this.#image.applied;
    this.#hash = wantsHash ? createHash("sha256") : undefined;
    this.#signal = signal;
  }

  async *chunks(): AsyncGenerator<Uint8Array> {
    const full: Buffer[] = [];
    const file = this.#image.writeTo({
      memory: () => Buffer.allocUnsafeSlow(CHUNK_BYTES),
      filled: (chunk) => full.push(chunk),
    });
    for (let isDone = false; !isDone;) {
      this.#signal?.throwIfAborted();
      if (!this.#isOpen) throw new Error("the image is closed");
      isDone = file.next().done ?? false;
      if (full.length === 0) continue;
      await yieldToEventLoop();
      for (const chunk of full.splice(0)) {
        this.#hash?.update(chunk);
        yield chunk;
      }
    }
  }

  sha256(): Uint8Array {
    assert(this.#hash, "sha256() requires wantsHash");
    return this.#hash.digest();
  }

  async close(): Promise<void> {
    if (this.#isOpen) this.#onClosed();
    this.#isOpen = false;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

/** Workers start one at a time: each start needs about 50 ms of CPU time, and many at once would delay requests. */
const startSlot = new Slots(1);

class WorkerExport implements BoltExport {
  sizeBytes = 0;
  applied = { index: 0, term: 0 };
  readonly #signal: AbortSignal | undefined;
  readonly #onDamage: ExportOptions["onDamage"];
  readonly #memory = new SharedArrayBuffer(CHUNKS * CHUNK_BYTES);
  readonly #taken = new Int32Array(new SharedArrayBuffer(4));
  readonly #worker: Worker;
  readonly #ended: Promise<void>;
  readonly #onAbort = () => this.#fail(this.#signal?.reason);
  /** Lengths of the chunks received but not taken yet. */
  readonly #chunks: number[] = [];
  /** Resolved when the worker has loaded its modules. */
  readonly #loaded = Promise.withResolvers<void>();
  #isDone = false;
  #sha256: Uint8Array | undefined;
  #failure: { readonly error: unknown } | undefined;
  #wake: (() => void) | undefined;
  #onClosed: (() => void) | undefined;
  #closing: Promise<void> | undefined;

  private constructor(
    file: BackendSnapshot["file"],
    { signal, wantsHash = false, isBackground = false, onDamage }: ExportOptions,
  ) {
    this.#onDamage = onDamage;
    this.#signal = signal;
    const job: ImageJob = {
      ...file,
      wantsHash,
      isBackground,
      memory: this.#memory,
      chunkBytes: CHUNK_BYTES,
      taken: this.#taken,
      tableList: TABLE_LIST,
    };
    this.#worker = new Worker(workerFile("image-worker"), { workerData: job, name: "bolt image" });
    this.#ended = new Promise((resolve) => this.#worker.once("exit", () => resolve()));
    this.#worker.on("message", (message: ImageMessage) => this.#receive(message));
    this.#worker.once("error", (error) => this.#fail(error));
    this.#worker.once("exit", () => {
      if (!this.#isDone) this.#fail(new Error("the snapshot export thread exited unexpectedly"));
    });
    signal?.addEventListener("abort", this.#onAbort, { once: true });
  }

  /** Resolves when the size is known. `onClosed` is called when the thread has ended, unless this rejects. */
  static async begin({ file }: BackendSnapshot, onClosed: () => void, options: ExportOptions): Promise<WorkerExport> {
    const image = await startSlot.run(undefined, async () => {
      options.signal?.throwIfAborted();
      const started = new WorkerExport(file, options);
      await Promise.race([started.#loaded.promise, started.#ended]);
      return started;
    });
    try {
      while (image.sizeBytes === 0) await image.#nextMessage();
      image.#onClosed = onClosed;
      return image;
    } catch (error) {
      await image.close();
      throw error;
    }
  }

  async *chunks(): AsyncGenerator<Uint8Array> {
    for (let n = 0; ;) {
      const length = this.#chunks.shift();
      if (length !== undefined) {
        yield Buffer.from(this.#memory, (n++ % CHUNKS) * CHUNK_BYTES, length);
        Atomics.add(this.#taken, 0, 1);
        Atomics.notify(this.#taken, 0);
      } else if (this.#isDone && !this.#failure) return;
      else await this.#nextMessage();
    }
  }

  sha256(): Uint8Array {
    assert(this.#sha256, "sha256() requires wantsHash, and all chunks must have been read");
    return this.#sha256;
  }

  /** Waits for the next message; rejects if the worker has failed. */
  async #nextMessage(): Promise<void> {
    if (!this.#failure) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
    if (this.#failure) throw this.#failure.error;
  }

  #receive(message: ImageMessage): void {
    switch (message.kind) {
      case "loaded":
        this.#loaded.resolve();
        break;
      case "planned":
        this.sizeBytes = message.sizeBytes;
        this.applied = message.applied;
        break;
      case "chunks":
        this.#chunks.push(...message.lengths);
        break;
      case "end":
        this.#sha256 = message.sha256;
        this.#isDone = true;
        break;
      case "damaged": {
        const error = new DamageError(message.detail);
        this.#failure ??= { error };
        this.#onDamage?.(error);
        break;
      }
      case "failed":
        this.#failure ??= { error: message.error };
    }
    this.#wake?.();
  }

  #fail(error: unknown): void {
    this.#failure ??= { error };
    this.#chunks.length = 0;
    // Terminating a worker that is still loading its modules would leak file descriptors.
    void this.#loaded.promise.then(() => this.#worker.terminate());
    this.#wake?.();
  }

  close(): Promise<void> {
    this.#closing ??= (async () => {
      this.#signal?.removeEventListener("abort", this.#onAbort);
      this.#fail(new Error("the image is closed"));
      // The worker uses the pages and the descriptor until it has ended.
      await this.#ended;
      this.#onClosed?.();
    })();
    return this.#closing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
