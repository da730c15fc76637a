/**
 * Limits the memory that many connections or requests use together. Above the limit, the one that uses most is closed,
 * so that other clients can continue.
 */
import { getHeapStatistics } from "node:v8";

/** Memory overhead of one Buffer or string. It matters because a client can send a request in one-byte pieces. */
export const PIECE_COST_BYTES = 128;

/** State that the accounts of a budget share. */
interface Pool {
  readonly bytesMax: number;
  bytesLeft: number;
  readonly accounts: Set<MemoryAccount>;
}

export class MemoryAccount {
  readonly #pool: Pool;
  readonly #onEvicted: () => void;
  #bytes = 0;
  #isOpen = true;

  constructor(pool: Pool, onEvicted: () => void) {
    this.#pool = pool;
    this.#onEvicted = onEvicted;
    pool.accounts.add(this);
  }

  get usesHalfOfBudget(): boolean {
    return this.#bytes > this.#pool.bytesMax / 2;
  }

  /** A negative value releases memory. May evict any account, including this one. */
  charge(bytes: number): void {
    if (!this.#isOpen) return;
    this.#bytes += bytes;
    this.#pool.bytesLeft -= bytes;
    if (this.#pool.bytesLeft >= 0) return;
    let largest: MemoryAccount = this;
    for (const other of this.#pool.accounts) if (other.#bytes > largest.#bytes) largest = other;
    largest.close();
    largest.#onEvicted();
  }

  /** Releases everything, and ignores later charges. */
  close(): void {
    if (this.#pool.accounts.delete(this)) this.#pool.bytesLeft += this.#bytes;
    this.#isOpen = false;
  }
}

export class MemoryBudget {
  readonly #pool: Pool;

  constructor(bytesMax: number) {
    this.#pool = { bytesMax, bytesLeft: bytesMax, accounts: new Set() };
  }

  open(onEvicted: () => void): MemoryAccount {
    return new MemoryAccount(this.#pool, onEvicted);
  }
}

/** Shared by the whole process, like the heap that it protects. */
export const requestMemory = new MemoryBudget(getHeapStatistics().heap_size_limit / 2);
