import { expect, it } from "vitest";
import { PartialMessage } from "./framing.ts";

it.each([
  ["keeps a piece that fills its chunk without a copy", 9, true],
  ["copies a piece that would pin a larger chunk", 8000, false],
])("a partial message %s", (_name, start, isShared) => {
  const chunk = Buffer.alloc(16_384);
  const partial = new PartialMessage(100_000);
  partial.add(chunk.subarray(start));
  expect(partial.join().buffer === chunk.buffer).toBe(isShared);
});
