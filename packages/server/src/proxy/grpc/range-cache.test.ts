import { RangeRequest, type Init } from "@etcd-ts/client/wire";
import { describe, expect, it } from "vitest";
import { VirtualClock } from "../../lib/testing/virtual-clock.ts";
import { EncodedMessage } from "../../rpc/index.ts";
import { CACHE_LIFETIME_MS } from "./limits.ts";
import { type Keys, RangeCache } from "./range-cache.ts";

const bytes = (text: string) => Buffer.from(text);
const read = (key: string, rest: Init<RangeRequest> = {}) => RangeRequest.create({ key: bytes(key), ...rest });
const response = (text: string) => new EncodedMessage([bytes(text)]);

describe("RangeCache", () => {
  it("returns a cached response only for the same request and token, ignoring the serializable flag", () => {
    const cache = new RangeCache(new VirtualClock());
    const one = response("one");
    cache.add(read("a"), "token", one, 5);
    expect(cache.get(read("a", { serializable: true }), "token")).toEqual(one);
    expect(cache.get(read("a", { limit: 1 }), "token")).toBeUndefined();
    expect(cache.get(read("a"), "other")).toBeUndefined();
    expect(cache.get(read("a"), "token", 6)).toBeUndefined();
    expect([cache.hits, cache.misses, cache.size]).toEqual([1, 3, 1]);
  });

  it("a cached response keeps no more memory than its own bytes", () => {
    const cache = new RangeCache(new VirtualClock());
    cache.add(read("a"), "", response("one"), 5);
    expect(cache.get(read("a"))?.pieces.map(({ buffer }) => buffer.byteLength)).toEqual([3]);
  });

  it("does not cache long requests, and is cleared by a write of very many keys", () => {
    const cache = new RangeCache(new VirtualClock());
    for (const key of ["a", "b", "c".repeat(10_000)]) cache.add(read(key), "", response("x"), 5);
    cache.invalidate([read("a"), read("z")]);
    expect(cache.size).toBe(1);
    cache.invalidate(Array(1000).fill(read("z")));
    expect(cache.size).toBe(0);
  });

  it("invalidates the reads that a write overlaps, except those at a given revision", () => {
    const reads = {
      key: read("b"),
      range: read("a", { rangeEnd: bytes("c") }),
      all: read("a", { rangeEnd: bytes("\0") }),
      before: read("a", { rangeEnd: bytes("b") }),
      pinned: read("b", { revision: 4 }),
    };
    const leftAfter = (written: Keys) => {
      const cache = new RangeCache(new VirtualClock());
      for (const request of Object.values(reads)) cache.add(request, "", response("x"), 5);
      cache.invalidate([written]);
      return Object.keys(reads).filter((name) => cache.get(reads[name as keyof typeof reads]));
    };
    expect(leftAfter({ key: bytes("b") })).toEqual(["before", "pinned"]);
    expect(leftAfter({ key: bytes("a"), rangeEnd: bytes("\0") })).toEqual(["pinned"]);
    expect(leftAfter({ key: bytes("c"), rangeEnd: bytes("d") })).toEqual(["key", "range", "before", "pinned"]);
  });

  it("does not keep a response that is older than a write", () => {
    const cache = new RangeCache(new VirtualClock());
    cache.latestRevision = 6;
    cache.add(read("a"), "", response("old"), 5);
    expect(cache.get(read("a"))).toBeUndefined();
  });

  it("does not return an expired response, as its user may have lost the permission", () => {
    const clock = new VirtualClock();
    const cache = new RangeCache(clock);
    cache.add(read("a"), "", response("x"), 5);
    clock.advance(CACHE_LIFETIME_MS - 1);
    expect(cache.get(read("a"))).toBeDefined();
    clock.advance(1);
    expect(cache.get(read("a"))).toBeUndefined();
  });

  it("is cleared by a write of long keys, instead of comparing them with every entry", () => {
    const cache = new RangeCache(new VirtualClock());
    cache.add(read("a"), "", response("x"), 5);
    cache.invalidate([{ key: bytes("b".repeat(3000)) }]);
    expect(cache.size).toBe(1);
    cache.invalidate([{ key: bytes("b".repeat(3000)) }, { key: bytes("c".repeat(3000)) }]);
    expect(cache.size).toBe(0);
  });

  it("refuses reads at a compacted revision", () => {
    const cache = new RangeCache(new VirtualClock());
    cache.add(read("a", { revision: 4 }), "", response("x"), 5);
    cache.compact(5);
    expect(() => cache.get(read("a", { revision: 4 }))).toThrow("required revision has been compacted");
  });

  it("drops the least recently used responses", () => {
    const cache = new RangeCache(new VirtualClock());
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
