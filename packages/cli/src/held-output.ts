// Output that waits until a command has read all that it needs from the cluster. Writing blocks while the reader
// pauses, and meanwhile deadlines would pass and revisions would be compacted.
import { toBytes } from "@etcd-ts/formats/go/bytes";
import type { Output } from "./io.ts";
import { Spool } from "./spool.ts";

export class HeldOutput implements Pick<Output, "write">, Disposable {
  readonly #target: Pick<Output, "write">;
  readonly #spool = new Spool({ mayUseMemory: true });

  constructor(target: Pick<Output, "write">) {
    this.#target = target;
  }

  write(piece: string | Uint8Array): void {
    this.#spool.add(typeof piece === "string" ? toBytes(piece) : piece);
  }

  /** Writes what is held; call it once. Without this call, the output is dropped. */
  release(): void {
    for (const piece of this.#spool) this.#target.write(piece);
  }

  [Symbol.dispose](): void {
    this.#spool[Symbol.dispose]();
  }
}
