import { expect, test } from "vitest";
import { decodeCbor } from "./cbor.ts";
import { readKubernetes } from "./index.ts";

const hex = (text: string) => Buffer.from(text.replaceAll(" ", ""), "hex");
/** Kubernetes writes a string as a byte string. */
const string = (text: string) => `${(0x40 + Buffer.byteLength(text)).toString(16)}${Buffer.from(text).toString("hex")}`;

test.each([
  ["17", 23],
  ["19 0100", 256],
  ["38 63", -100],
  ["1b 7fffffffffffffff", 2n ** 63n - 1n],
  ["3b 7fffffffffffffff", -(2n ** 63n)],
  ["f9 be00", -1.5],
  ["f9 0001", 2 ** -24],
  ["fa 47c35040", 100_000.5],
  ["fb 3fb999999999999a", 0.1],
  ["83 f4 f5 f6", [false, true, null]],
  ["42 c3a9", "é"],
  ["62 c3a9", "é"],
  ["d6 42 ff00", "/wA="],
  [`a2 ${string("a")} 80 61 62 a0`, { a: [], b: {} }],
])("decodeCbor() reads %s", (bytes, expected) => {
  expect(decodeCbor(hex(bytes))).toEqual(expected);
});

test.each([
  ["nothing", ""],
  ["a cut string", "43 6162"],
  ["a list that is longer than the bytes", "9b ffffffffffffffff 00"],
  ["surplus bytes", "00 00"],
  ["a number as a key", "a1 00 00"],
  ["infinity", "f9 7c00"],
  ["undefined", "f7"],
  ["an indefinite length", "9f ff"],
  ["endless nesting", "81".repeat(100_000)],
])("decodeCbor() refuses %s", (_what, bytes) => {
  expect(() => decodeCbor(hex(bytes))).toThrow(RangeError);
});

test("readKubernetes() reads a custom resource in CBOR, and no other CBOR", () => {
  const type = ["kind", "Tab", "apiVersion", "example.com/v1"].map(string).join("");
  const metadata = `${string("metadata")} a2 ${string("name")} ${string("a")} ${string("managedFields")} 80`;
  const value = hex(`d9d9f7 a3 ${type} ${metadata}`);
  expect(readKubernetes(value)).toEqual({ apiVersion: "example.com/v1", kind: "Tab", metadata: { name: "a" } });
  expect(readKubernetes(value.subarray(0, -1))).toBeUndefined();
  expect(readKubernetes(hex("d9d9f7 a0"))).toBeUndefined();
});
