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

/** xoshiro128** (Blackman, Vigna 2018), seeded through splitmix32. A seed always produces the same sequence. */
export class SeededRandom extends Random {
  readonly #state = new Uint32Array(4);

  constructor(seed: number) {
    super();
    let z = seed >>> 0;
    for (let i = 0; i < 4; i++) {
      z = (z + 0x9e3779b9) >>> 0;
      let t = z ^ (z >>> 16);
      t = Math.imul(t, 0x21f0aaad);
      t ^= t >>> 15;
      t = Math.imul(t, 0x735a2d97);
      this.#state[i] = (t ^ (t >>> 15)) >>> 0;
    }
  }

  protected next(): number {
    const s = this.#state as unknown as [number, number, number, number];
    const rotl = (x: number, k: number) => (x << k) | (x >>> (32 - k));
    const result = Math.imul(rotl(Math.imul(s[1], 5), 7), 9) >>> 0;
    const t = s[1] << 9;
    s[2] ^= s[0];
    s[3] ^= s[1];
    s[1] ^= s[2];
    s[0] ^= s[3];
    s[2] ^= t;
    s[3] = rotl(s[3], 11);
    return result;
  }
}
