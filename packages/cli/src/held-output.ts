// Output that waits until a command has read all that it needs from the cluster. Writing blocks while the reader
// pauses, and meanwhile deadlines would pass and revisions would be compacted.
import { toBytes } from "@etcd-ts/formats/go/bytes";
import type { Output } from "./io.ts";
import { Spool } from "./spool.ts";

/** A spool's blocks grow to the size of its largest record. */
const RECORD_BYTES_MAX = 1 << 20;
/** Output up to this size needs no temporary file. */
const MEMORY_BYTES_MAX = 32 << 20;

export class HeldOutput implements Pick<Output, "write">, Disposable {
  readonly #target: Pick<Output, "write">;
  readonly #first: Uint8Array[] = [];
  #bytes = 0;
  #spool: Spool | undefined;

  constructor(target: Pick<Output, "write">) {
    this.#target = target;
  }

  write(piece: string | Uint8Array): void {
    const bytes = typeof piece === "string" ? toBytes(piece) : piece;
    this.#bytes += bytes.length;
    if (this.#bytes <= MEMORY_BYTES_MAX) {
      this.#first.push(bytes === piece ? Buffer.from(bytes) : bytes);
      return;
    }
    this.#spool ??= new Spool({ mayUseMemory: true });
    for (let at = 0; at < bytes.length; at += RECORD_BYTES_MAX)
      this.#spool.add(bytes.subarray(at, at + RECORD_BYTES_MAX));
  }

  /** Writes what is held; call it once. Without this call, the output is dropped. */
  release(): void {
    for (const piece of this.#first) this.#target.write(piece);
    for (const piece of this.#spool ?? []) this.#target.write(piece);
  }

  [Symbol.dispose](): void {
    this.#spool?.[Symbol.dispose]();
  }
}
