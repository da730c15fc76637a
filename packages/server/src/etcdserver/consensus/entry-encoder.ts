/**
 * Encodes proposals one after another into large blocks of memory. A separate ArrayBuffer for each one costs more to
 * allocate and collect. Node's buffer pool is no alternative: entries stay in the log, and would keep unrelated
 * buffers of the same block in memory.
 */
import { Writer } from "@etcd-ts/client/wire/internal";
import { InternalRaftRequest } from "../../pb/etcdserverpb.ts";

export const ENTRY_BLOCK_BYTES = 256 * 1024;
/** Larger entries get memory of their own, so that little space stays unused at the end of a block. */
const SHARED_ENTRY_BYTES_MAX = ENTRY_BLOCK_BYTES / 8;

export class EntryEncoder {
  readonly #writer = new Writer();
  #block = Buffer.alloc(0);
  #used = 0;

  encode(request: InternalRaftRequest): Uint8Array {
    this.#writer.reset();
    InternalRaftRequest.write(this.#writer, request);
    return this.#writer.finish(this.#allocate(this.#writer.size()));
  }

  #allocate(bytes: number): Buffer {
    if (bytes > SHARED_ENTRY_BYTES_MAX) return Buffer.allocUnsafeSlow(bytes);
    if (this.#used + bytes > this.#block.length) {
      this.#block = Buffer.allocUnsafeSlow(ENTRY_BLOCK_BYTES);
      this.#used = 0;
    }
    this.#used += bytes;
    return this.#block.subarray(this.#used - bytes, this.#used);
  }
}
