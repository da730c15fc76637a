import { expect, it } from "vitest";
import { copyInto } from "./bytes.ts";

it.each([0, 24, 25, 512, 513, 70_000])("copyInto() changes exactly %i bytes of shared memory", (length) => {
  const source = Uint8Array.from({ length: length + 1 }, (_, i) => 1 + (i % 251)).subarray(1);
  const memory = new Uint8Array(new SharedArrayBuffer(length + 8));
  copyInto(memory.subarray(2), 3, source);
  expect(Buffer.concat([Buffer.alloc(5), source, Buffer.alloc(3)]).equals(memory)).toBe(true);
});
