/** Store on a real backend in a temporary folder, for tests: uses virtual time and can be restarted. */
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { EtcdError, type RangeRequest, RangeResponse, TxnResponse } from "@etcd-ts/client/wire";
import { VirtualClock } from "../../lib/testing/virtual-clock.ts";
import { silentLogger } from "../../lib/log.ts";
import type { Client } from "../../lib/scheduling/slices.ts";
import { type Backend, type BackendTxn, INDEX_MARKER_KEY, openBackend } from "../../storage/index.ts";
import { MvccStore } from "../store.ts";
import type { MvccLimits } from "../limits.ts";
import type { AnswerPiece, Written } from "../types.ts";

/** Returns the complete response, including parts that are read while it is sent. */
export function bytesOf({ pieces }: { readonly pieces: readonly AnswerPiece[] }): Buffer {
  return Buffer.concat(pieces.flatMap((piece) => (piece instanceof Uint8Array ? [piece] : [...piece.parts()].flat())));
}

export class Harness implements AsyncDisposable {
  readonly clock = new VirtualClock();
  readonly leases = new Set<bigint>();
  readonly #folder: string;
  readonly #limits: Partial<MvccLimits>;
  backend!: Backend;
  store!: MvccStore;

  static async open(limits: Partial<MvccLimits> = {}): Promise<Harness> {
    const harness = new Harness(limits);
    await harness.#start();
    return harness;
  }

  private constructor(limits: Partial<MvccLimits>) {
    this.#folder = fs.mkdtempSync(path.join(os.tmpdir(), "mvcc-"));
    this.#limits = limits;
  }

  async #start(): Promise<void> {
    const onFatal = (error: unknown): never => {
      throw error;
    };
    this.backend = await openBackend({
      path: path.join(this.#folder, "db.lmdb"),
      clock: this.clock,
      logger: silentLogger,
      onFatal,
      commits: "inline",
      mapSizeBytes: 2 ** 30,
    });
    this.store = await MvccStore.open({
      backend: this.backend,
      leases: this.leases,
      clock: this.clock,
      logger: silentLogger,
      onFatal,
      limits: this.#limits,
    });
  }

  /** Applies one entry. As in apply, an EtcdError is a valid result: it is thrown only after the backend's write. */
  write<T>(fn: (tx: BackendTxn) => T): T {
    const outcome = this.backend.write((tx): { result: T } | { refusal: EtcdError } => {
      try {
        return { result: fn(tx) };
      } catch (error) {
        if (error instanceof EtcdError) return { refusal: error };
        throw error;
      }
    });
    this.store.endWrite();
    if ("refusal" in outcome) throw outcome.refusal;
    return outcome.result;
  }

  /** Applies one entry that may take several slices, and calls `between` after each but the last. */
  apply<T>(begin: (tx: BackendTxn) => Written<T>, between?: () => void): T {
    let written = this.write(begin);
    while (written.resume) {
      between?.();
      written = this.write(written.resume);
    }
    return written.response;
  }

  /** Reads a range. `revision` is the store's revision at the time of the read. */
  async range(request: RangeRequest, client: Client = {}): Promise<RangeResponse & { readonly revision: number }> {
    const answer = await this.store.reads.range(request, client);
    return { ...RangeResponse.decode(bytesOf(answer)), revision: answer.revision };
  }

  /** Returns a transaction's response, including the ranges read afterwards. */
  async finished(response: TxnResponse): Promise<TxnResponse> {
    const rest = await this.store.reads.finishTxn(response, {});
    return rest ? TxnResponse.decode(bytesOf(rest)) : response;
  }

  async restart(options: { readonly withoutIndex?: boolean } = {}): Promise<void> {
    await this.store.close();
    if (options.withoutIndex) this.backend.write((tx) => tx.delete("past", INDEX_MARKER_KEY));
    await this.backend.close();
    await this.#start();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.store.close();
    await this.backend.close();
    fs.rmSync(this.#folder, { recursive: true, force: true });
  }
}
