/**
 * Limits the memory that many connections or requests use together. Above the limit, the one that uses most is closed,
 * so that other clients can continue.
 */
import { getHeapStatistics } from "node:v8";

/** Memory of a Buffer or a string besides its content. A client can send a request in pieces of one byte. */
export const PIECE_COST_BYTES = 128;

export interface MemoryAccount {
  /** A negative value releases memory. May evict any account, including this one. */
  charge(bytes: number): void;
  /** Releases everything, and ignores later charges. */
  close(): void;
}

interface Usage {
  bytes: number;
  isOpen: boolean;
  readonly onEvicted: () => void;
}

export class MemoryBudget {
  readonly #usages = new Set<Usage>();
  #bytesLeft: number;

  constructor(bytesMax: number) {
    this.#bytesLeft = bytesMax;
  }

  open(onEvicted: () => void): MemoryAccount {
    const usage: Usage = { bytes: 0, isOpen: true, onEvicted };
    this.#usages.add(usage);
    return { charge: (bytes) => this.#charge(usage, bytes), close: () => this.#close(usage) };
  }

  #charge(usage: Usage, bytes: number): void {
    if (!usage.isOpen) return;
    usage.bytes += bytes;
    this.#bytesLeft -= bytes;
    if (this.#bytesLeft >= 0) return;
    let largest = usage;
    for (const other of this.#usages) if (other.bytes > largest.bytes) largest = other;
    this.#close(largest);
    largest.onEvicted();
  }

  #close(usage: Usage): void {
    if (this.#usages.delete(usage)) this.#bytesLeft += usage.bytes;
    usage.isOpen = false;
  }
}

/** Shared by the whole process, like the heap that it protects. */
export const requestMemory = new MemoryBudget(getHeapStatistics().heap_size_limit / 2);
