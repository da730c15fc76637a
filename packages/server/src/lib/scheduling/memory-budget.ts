/**
 * Limits the memory that many connections or requests use together. Above the limit, the one that uses most is closed,
 * so that other clients can continue.
 */
import { getHeapStatistics } from "node:v8";
import { memoryLimitBytes } from "../process-limits.ts";

/** Memory overhead of one Buffer or string. It matters because a client can send a request in one-byte pieces. */
export const PIECE_COST_BYTES = 128;

export class MemoryAccount {
  readonly #budget: MemoryBudget;
  readonly #onEvicted: () => void;
  #bytes = 0;
  #isOpen = true;

  constructor(budget: MemoryBudget, onEvicted: () => void) {
    this.#budget = budget;
    this.#onEvicted = onEvicted;
    budget.accounts.add(this);
  }

  get usesHalfOfBudget(): boolean {
    return this.#bytes > this.#budget.bytesMax / 2;
  }

  /** A negative value releases memory. May evict any account, including this one. */
  charge(bytes: number): void {
    if (!this.#isOpen) return;
    this.#bytes += bytes;
    this.#budget.bytesLeft -= bytes;
    if (this.#budget.bytesLeft >= 0) return;
    let largest: MemoryAccount = this;
    for (const other of this.#budget.accounts) if (other.#bytes > largest.#bytes) largest = other;
    largest.close();
    largest.#onEvicted();
  }

  /** Releases everything, and ignores later charges. */
  close(): void {
    if (this.#budget.accounts.delete(this)) this.#budget.bytesLeft += this.#bytes;
    this.#isOpen = false;
  }
}

export class MemoryBudget {
  readonly bytesMax: number;
  /** Changed only by the accounts. */
  bytesLeft: number;
  readonly accounts = new Set<MemoryAccount>();

  constructor(bytesMax: number) {
    this.bytesMax = bytesMax;
    this.bytesLeft = bytesMax;
  }

  open(onEvicted: () => void): MemoryAccount {
    return new MemoryAccount(this, onEvicted);
  }
}

/** Memory that the fixed budgets are made for; together they take less than half of it. */
const FULL_BUDGETS_BYTES = 2 * 1024 * 1024 * 1024;
/** Budgets shrink no further, so that each still holds several requests of the default maximum size. */
const BUDGET_SHARE_MIN = 1 / 8;

/** Returns a fixed budget, reduced in proportion if the container has less memory than it is made for. */
export function budgetBytes(fullBytes: number, limitBytes: number = memoryLimitBytes()): number {
  return Math.floor(fullBytes * Math.min(1, Math.max(BUDGET_SHARE_MIN, limitBytes / FULL_BUDGETS_BYTES)));
}

/**
 * Returns the heap that budgets may count on: Node's limit, but at most half of the container's, because buffers are
 * outside the heap. Node's limit alone can exceed a small container.
 */
export function usableHeapBytes(limitBytes: number = memoryLimitBytes()): number {
  return Math.min(getHeapStatistics().heap_size_limit, limitBytes / 2);
}

/** Shared by the whole process, like the heap that it protects. */
export const requestMemory = new MemoryBudget(usableHeapBytes() / 2);
