/** Random numbers. Modules receive a {@link Random}; one created from a seed is reproducible. */
import { randomInt } from "node:crypto";

export abstract class Random {
  /** Returns 32 random bits as an unsigned integer. */
  protected abstract next(): number;

  /** Returns an integer n with 0 <= n < bound; bound is 1 to 2^32. */
  below(bound: number): number {
    return Math.floor(this.fraction() * bound);
  }

  /** Returns x with 0 <= x < 1. */
  fraction(): number {
    return this.next() / 2 ** 32;
  }

  /** Returns 64 random bits as an unsigned integer. */
  bits64(): bigint {
    return (BigInt(this.next()) << 32n) | BigInt(this.next());
  }
}

class SystemRandom extends Random {
  protected next(): number {
    return randomInt(2 ** 32);
  }
}

export const systemRandom: Random = new SystemRandom();
