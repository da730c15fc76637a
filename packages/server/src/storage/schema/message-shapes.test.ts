import * as fc from "fast-check";
import { expect, it } from "vitest";
import { hasShape, isKeyValue, KEY_VALUE_SHAPE, ROLE_SHAPE, textsOfField, USER_SHAPE } from "./message-shapes.ts";

const bytesOf = (hex: string): Buffer => Buffer.from(hex.replaceAll(" ", ""), "hex");
const NINE_BYTES = "80".repeat(9);

it.each([
  ["no fields", ""],
  ["all fields", "0a016b 1002 1802 2001 2a0176 3007"],
  ["a negative number", `10 ${"ff".repeat(9)}01`],
  ["a length whose excess bits are dropped", `0a 81${"80".repeat(8)}02 6b`],
  ["a field number whose excess bits are dropped", "9080808080 01 02"],
  ["unknown fields of each wire type", "3801 390000000000000000 3a0100 3d00000000"],
  ["nested groups, with any fields in them", "3b 0001 0801 0b 0c 3c"],
])("hasShape() accepts %s, as etcd does", (_, hex) => {
  expect(hasShape(KEY_VALUE_SHAPE, bytesOf(hex))).toBe(true);
});

it.each([
  ["field number 0", "0000"],
  ["a negative field number", "8080808040 00"],
  ["a number in place of bytes", "0801"],
  ["bytes in place of a number", "120100"],
  ["a truncated tag", "80"],
  ["a missing number", "10"],
  ["a truncated number", "1080"],
  ["a number of eleven bytes", `10 ${NINE_BYTES}8000`],
  ["a missing length", "0a"],
  ["a negative length", `0a ${NINE_BYTES}01`],
  ["truncated bytes", "0a026b"],
  ["a truncated fixed field", "3d000000"],
  ["an open group", "3b"],
  ["the end of no group", "3c 3b"],
  ["wire type 6", "3e"],
])("hasShape() refuses %s, as etcd does", (_, hex) => {
  // The bytes around the message must not count.
  const bytes = bytesOf(`00 ${hex} 0000`);
  expect(hasShape(KEY_VALUE_SHAPE, bytes, 1, bytes.length - 2)).toBe(false);
});

it("isKeyValue() agrees with hasShape() on any part of a changed row", async () => {
  const row = bytesOf(`0a016b 10ff01 1802 2001 2a8101${"76".repeat(129)} 30${"ff".repeat(9)}01`);
  const place = fc.oneof(fc.nat(14), fc.integer({ min: row.length - 12, max: row.length }));
  const agrees = (at: number, byte: number, end: number): boolean => {
    const changed = Buffer.concat([row, Buffer.of(1)]).fill(byte, at, at + 1);
    return isKeyValue(changed, 0, end) === hasShape(KEY_VALUE_SHAPE, changed, 0, end);
  };
  await fc.assert(fc.property(place, fc.nat(255), fc.oneof(place, fc.constant(row.length)), agrees), { numRuns: 1000 });
});

it("hasShape() looks into a nested message", () => {
  expect(["12020801", "12020a00"].map((hex) => hasShape(ROLE_SHAPE, bytesOf(hex)))).toEqual([true, false]);
});

it("textsOfField() returns each occurrence outside of groups", () => {
  expect(textsOfField(USER_SHAPE, bytesOf("0a0175 1a0161 3b1a01783c 1a0162"), 3)).toEqual(["a", "b"]);
});
