// A list of records that is written once and then read in order, and that may be larger than memory.
import { randomUUID } from "node:crypto";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { ERROR, ExitError } from "./exit.ts";
import { errnoText } from "@etcd-ts/formats/go/errno";

/** A spool that is smaller than this needs no file. */
const BLOCK_BYTES = 4 * 2 ** 20;
const LENGTH_BYTES = 4;

export class Spool implements Disposable {
  #fd: number | undefined;
  /** Sizes of the blocks in the file. A block holds whole records, each after its length. */
  readonly #blockSizes: number[] = [];
  #block = Buffer.allocUnsafe(BLOCK_BYTES);
  #used = 0;
  readonly #mayUseMemory: boolean;
  /** The blocks after those in the file, once that could not be written. */
  readonly #blocksInMemory: Buffer[] = [];

  /** @param mayUseMemory keep the records in memory if there is no room for the file */
  constructor({ mayUseMemory = false }: { readonly mayUseMemory?: boolean } = {}) {
    this.#mayUseMemory = mayUseMemory;
  }

  /** @throws ExitError if the temporary file cannot be written */
  add(record: Uint8Array): void {
    const size = LENGTH_BYTES + record.length;
    if (this.#used + size > this.#block.length) {
      if (this.#used > 0) this.#flush();
      if (size > this.#block.length) this.#block = Buffer.allocUnsafe(size);
    }
    this.#block.writeUInt32LE(record.length, this.#used);
    this.#block.set(record, this.#used + LENGTH_BYTES);
    this.#used += size;
  }

  /** Yields the records. They stay valid as long as none is added. */
  *[Symbol.iterator](): Generator<Uint8Array> {
    let position = 0;
    for (const size of this.#blockSizes) {
      const block = Buffer.allocUnsafe(size);
      for (let done = 0; done < size; ) {
        const read = fs.readSync(this.#fd as number, block, done, size - done, position + done);
        if (read === 0) throw new ExitError(ERROR, "a temporary file was cut off");
        done += read;
      }
      position += size;
      yield* recordsOf(block);
    }
    for (const block of this.#blocksInMemory) yield* recordsOf(block);
    yield* recordsOf(this.#block.subarray(0, this.#used));
  }

  #flush(): void {
    const block = this.#block.subarray(0, this.#used);
    if (this.#blocksInMemory.length === 0 && this.#write(block)) this.#blockSizes.push(block.length);
    else this.#blocksInMemory.push(Buffer.from(block));
    this.#used = 0;
  }

  /** Returns false if the block must stay in memory. */
  #write(block: Buffer): boolean {
    try {
      if (this.#fd === undefined) {
        const file = path.join(os.tmpdir(), `etcd-${randomUUID()}`);
        this.#fd = fs.openSync(file, "wx+", 0o600);
        // Values may be secrets. Without a name, the file goes with the process, however that ends.
        fs.unlinkSync(file);
      }
      fs.writeFileSync(this.#fd, block);
      return true;
    } catch (error) {
      if (this.#mayUseMemory) return false;
      const text = `cannot write a temporary file in ${os.tmpdir()} (set TMPDIR): ${errnoText(error)}`;
      throw new ExitError(ERROR, text, { cause: error });
    }
  }

  [Symbol.dispose](): void {
    if (this.#fd !== undefined) fs.closeSync(this.#fd);
  }
}

function* recordsOf(block: Buffer): Generator<Uint8Array> {
  for (let at = 0; at < block.length; ) {
    const start = at + LENGTH_BYTES;
    at = start + block.readUInt32LE(at);
    yield block.subarray(start, at);
  }
}
