import { Readable } from "node:stream";
import { expect, test } from "vitest";
import { jsonObjects } from "./json-objects.ts";

async function read(chunks: Iterable<Uint8Array>) {
  const found = [];
  for await (const records of jsonObjects(Readable.from(chunks), "kvs")) {
    found.push(...records.map(({ line, isListed, fields }) => [line, isListed, fields]));
  }
  return found;
}

test("jsonObjects() gives the same result wherever its chunks end", async () => {
  const bytes = Buffer.from('\ufeff{"a":"é\\\\","b":"\\"}"}\r\n{"h":{},"kvs":[{"k":[1]},\n{}],"n":2}\n[{"c":1}]');
  const expected = [
    [1, false, { a: "é\\", b: '"}' }],
    [2, true, { k: [1] }],
    [3, true, {}],
    [2, false, { h: {}, kvs: [], n: 2 }],
    [4, false, { c: 1 }],
  ];
  for (let at = 0; at <= bytes.length; at++) {
    expect(await read([bytes.subarray(0, at), bytes.subarray(at)])).toEqual(expected);
  }
});

test.each([
  ['{"a":"', "x", "longer than the limit"],
  ['{"a":', "[", "nested deeper than the limit of 32"],
  ['{"a":[', "{},", "more than the limit of 1000 fields"],
])("jsonObjects() stops reading %s followed by endless %s", async (start, unit, message) => {
  function* endless() {
    yield Buffer.from(start);
    for (const chunk = Buffer.from(unit.repeat(65_536)); ;) yield chunk;
  }
  await expect(read(endless())).rejects.toThrow(`line 1: ${message}`);
});
