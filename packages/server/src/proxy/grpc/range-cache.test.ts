import { RangeRequest, type Init } from "@etcd-ts/client/wire";
import { describe, expect, it } from "vitest";
import { EncodedMessage } from "../../rpc/index.ts";
import { RangeCache } from "./range-cache.ts";

const bytes = (text: string) => Buffer.from(text);
const read = (key: string, rest: Init<RangeRequest> = {}) => RangeRequest.create({ key: bytes(key), ...rest });
const response = (text: string) => new EncodedMessage([bytes(text)]);

describe("RangeCache", () => {
  it("returns the response to the same request, linearizable or not, of the same user", () => {
    const cache = new RangeCache();
    const one = response("one");
    cache.add(read("a"), "token", one, 5);
    expect(cache.get(read("a", { serializable: true }), "token")).toBe(one);
    expect(cache.get(read("a", { limit: 1 }), "token")).toBeUndefined();
    expect(cache.get(read("a"), "other")).toBeUndefined();
    expect(cache.get(read("a"), "token", 6)).toBeUndefined();
    expect([cache.hits, cache.misses, cache.size]).toEqual([1, 3, 1]);
  });

  it("keeps no long requests, and nothing after a write of very many keys", () => {
    const cache = new RangeCache();
    for (const key of ["a", "b", "c".repeat(10_000)]) cache.add(read(key), "", response("x"), 5);
    cache.invalidateAll([read("a"), read("z")]);
    expect(cache.size).toBe(1);
    cache.invalidateAll(Array(1000).fill(read("z")));
    expect(cache.size).toBe(0);
  });

  it("forgets the reads that a write concerns, except those at a given revision", () => {
    const reads = {
      key: read("b"),
      range: read("a", { rangeEnd: bytes("c") }),
      all: read("a", { rangeEnd: bytes("\0") }),
      before: read("a", { rangeEnd: bytes("b") }),
      pinned: read("b", { revision: 4 }),
    };
    const leftAfter = (written: Parameters<RangeCache["invalidate"]>[0]) => {
      const cache = new RangeCache();
      for (const request of Object.values(reads)) cache.add(request, "", response("x"), 5);
      cache.invalidate(written);
      return Object.keys(reads).filter((name) => cache.get(reads[name as keyof typeof reads]));
    };
    expect(leftAfter({ key: bytes("b") })).toEqual(["before", "pinned"]);
    expect(leftAfter({ key: bytes("a"), rangeEnd: bytes("\0") })).toEqual(["pinned"]);
    expect(leftAfter({ key: bytes("c"), rangeEnd: bytes("d") })).toEqual(["key", "range", "before", "pinned"]);
  });

  it("does not keep a response that is older than a write", () => {
    const cache = new RangeCache();
    cache.latestRevision = 6;
    cache.add(read("a"), "", response("old"), 5);
    expect(cache.get(read("a"))).toBeUndefined();
  });

  it("refuses reads at a compacted revision", () => {
    const cache = new RangeCache();
    cache.add(read("a", { revision: 4 }), "", response("x"), 5);
    cache.compact(5);
    expect(() => cache.get(read("a", { revision: 4 }))).toThrow("required revision has been compacted");
  });

  it("drops the least recently used responses", () => {
    const cache = new RangeCache();
    for (let i = 0; i < 2049; i++) {
      cache.add(read(`${i}`), "", response("x"), 5);
      cache.get(read("0"));
    }
    expect(cache.size).toBe(2048);
    expect(cache.get(read("0"))).toBeDefined();
    expect(cache.get(read("1"))).toBeUndefined();
    const large = response("x".repeat(40 * 1024 * 1024));
    cache.add(read("large"), "", large, 5);
    cache.add(read("larger"), "", large, 5);
    expect(cache.size).toBe(1);
  });
});
