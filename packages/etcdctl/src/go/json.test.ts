import { expect, test } from "vitest";
import { encodeJson, omitEmpty } from "./json.ts";

test("encodeJson() produces the same text as Go's encoder", () => {
  expect(encodeJson('<a href="x">&\u2028\u2029\u007f\t\udc80é</a>')).toBe(
    '"\\u003ca href=\\"x\\"\\u003e\\u0026\\u2028\\u2029\u007f\\t\ufffdé\\u003c/a\\u003e"',
  );
  const value = {
    id: 2n ** 64n - 1n,
    none: undefined,
    zero: omitEmpty(0n),
    bytes: omitEmpty(Uint8Array.of(255, 0)),
    empty: omitEmpty([]),
    list: [true, null, -1],
  };
  expect(encodeJson(value)).toBe('{"id":18446744073709551615,"bytes":"/wA=","list":[true,null,-1]}');
});

test("encodeJson() escapes the name of a field", () => {
  expect(encodeJson({ 'a"\n<': 1 })).toBe('{"a\\"\\n\\u003c":1}');
});
