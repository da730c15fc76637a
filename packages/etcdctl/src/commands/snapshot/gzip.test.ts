import { buffer } from "node:stream/consumers";
import { gunzipSync, inflateRawSync } from "node:zlib";
import { expect, test } from "vitest";
import { compressed } from "./gzip.ts";

const MIB = 2 ** 20;
const data = Buffer.from(new Uint32Array(1.5 * MIB).map((_, i) => i >> 4).buffer);

test.for([
  [0, 1],
  [1, 1],
  [MIB, 32_768],
  [5 * MIB + 1, 30_001],
  [6 * MIB, 6 * MIB],
] as const)("compressed() writes one gzip member for %i bytes in pieces of %i", async ([size, pieceBytes]) => {
  const plain = data.subarray(0, size);
  async function* pieces() {
    for (let at = 0; at < size; at += pieceBytes) yield plain.subarray(at, at + pieceBytes);
  }
  const packed = await buffer(compressed(pieces()));
  expect([gunzipSync(packed).equals(plain), inflateRawSync(packed.subarray(10, -8)).length]).toEqual([true, size]);
});

test("compressed() reads only a few blocks ahead, and closes its source when the reader leaves", async () => {
  let [read, written, isClosed] = [0, 0, false];
  async function* endless() {
    try {
      for (; ; read++) yield data.subarray(0, MIB);
    } finally {
      isClosed = true;
    }
  }
  for await (const _piece of compressed(endless())) if (++written === 5) break;
  expect([read < written + 4, isClosed]).toEqual([true, true]);
});
