import { expect, test } from "vitest";
import { Scan } from "./range-scan.ts";

test.for(["a", "b"])("a range from b to %s has no keys, and takes one request", async (end) => {
  let requests = 0;
  const read = async () => {
    expect(++requests).toBe(1);
    return { revision: 5, kvs: [], count: 0 };
  };
  const scan = new Scan({ read }, { key: Buffer.from("b"), rangeEnd: Buffer.from(end) }, 0);
  expect([await scan.next(10, false), scan.position, scan.revision]).toEqual([[], undefined, 5]);
});
