/** Mutates bytes: flips, truncation, repetition, and inserted extreme values. */
import type { Random } from "../harness/traffic.ts";

const EXTREMES = [
  Buffer.of(0),
  Buffer.of(0xff),
  Buffer.of(0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x01),
  Buffer.from("\r\n"),
  Buffer.from('"'),
  Buffer.from("[".repeat(5_000)),
  Buffer.from("9".repeat(400)),
];

/** Returns a copy of `bytes` with up to `times` random changes. */
export function mutate(random: Random, bytes: Uint8Array, times: number): Buffer {
  let mutated = Buffer.from(bytes);
  for (let i = 0; i < times && mutated.length > 0; i++) {
    const at = random.below(mutated.length);
    const end = at + random.below(Math.min(mutated.length - at, 100) + 1);
    const [before, middle, after] = [mutated.subarray(0, at), mutated.subarray(at, end), mutated.subarray(end)];
    switch (random.below(5)) {
      case 0:
        mutated[at] = random.below(256);
        break;
      case 1:
        mutated = Buffer.concat([before, after]);
        break;
      case 2:
        mutated = Buffer.concat([before, middle, middle, after]);
        break;
      case 3:
        mutated = Buffer.from(before);
        break;
      default:
        mutated = Buffer.concat([before, random.pick(EXTREMES), middle, after]);
    }
  }
  return mutated;
}
