import { describe, expect, it } from "vitest";
import { compareBytes, keepBytes, keyBytes, keyString, prefixEnd, utf8Bytes } from "./bytes.ts";
import { VirtualClock } from "./testing/virtual-clock.ts";
import { crc32c } from "./crc32c.ts";
import { SeededRandom } from "./testing/seeded-random.ts";
import { orAborted } from "./wait.ts";

describe("bytes", () => {
  it("keepBytes() of a small part of a chunk keeps no other memory", () => {
    const part = Buffer.alloc(65_536, "chunk").subarray(5, 16_389);
    const kept = keepBytes(part);
    expect([kept.equals(part), kept.buffer.byteLength]).toEqual([true, part.length]);
  });

  it("keyString() preserves the byte order", () => {
    const keys = [[0], [0, 0], [0x7f], [0x80], [0xff], [0xff, 0xff], [1]].map((k) => Uint8Array.from(k));
    for (const a of keys) {
      for (const b of keys) {
        const byText = keyString(a) < keyString(b) ? -1 : keyString(a) > keyString(b) ? 1 : 0;
        expect(byText).toBe(Math.sign(compareBytes(a, b)));
      }
      expect(compareBytes(keyBytes(keyString(a)), a)).toBe(0);
    }
  });

  it("prefixEnd() returns the smallest key above all keys with the prefix, or else a zero byte", () => {
    expect([...prefixEnd(utf8Bytes("ab"))]).toEqual([0x61, 0x63]);
    expect([...prefixEnd(Uint8Array.of(1, 0xff, 0xff))]).toEqual([2]);
    expect([...prefixEnd(Uint8Array.of(0xff))]).toEqual([0]);
  });
});

describe("crc32c", () => {
  it("matches the check value and can be continued", () => {
    expect(crc32c(utf8Bytes("123456789"))).toBe(0xe3069283);
    for (let cut = 0; cut <= 9; cut++) {
      const text = "123456789";
      expect(crc32c(utf8Bytes(text.slice(cut)), crc32c(utf8Bytes(text.slice(0, cut))))).toBe(0xe3069283);
    }
  });

  it("equals a bit-by-bit computation for short, folded and split inputs", () => {
    const random = new SeededRandom(1);
    const bytes = Uint8Array.from({ length: 150_000 }, () => random.below(256));
    const previous = 0x9abcdef0;
    let register = ~previous;
    const wrongLengths: number[] = [];
    bytes.forEach((byte, index) => {
      register ^= byte;
      for (let bit = 0; bit < 8; bit++) register = (register >>> 1) ^ (register & 1 ? 0x82f63b78 : 0);
      const length = index + 1;
      const isChecked = (length + 50) % (48 * 1024) < 2000 || length % 101 === 0;
      if (isChecked && crc32c(bytes.subarray(0, length), previous) !== ~register >>> 0) wrongLengths.push(length);
    });
    expect(wrongLengths).toEqual([]);
  });
});

describe("VirtualClock", () => {
  it("fires timers in order of time, then of creation, and never fires cancelled ones", () => {
    const clock = new VirtualClock();
    const seen: string[] = [];
    clock.after(20, () => seen.push("b"));
    clock.after(10, () => seen.push("a"));
    clock.after(20, () => seen.push("c"));
    clock.after(15, () => seen.push("never")).cancel();
    clock.advance(19);
    expect(seen).toEqual(["a"]);
    clock.advance(1);
    expect(seen).toEqual(["a", "b", "c"]);
  });
});

describe("SeededRandom", () => {
  it("produces the same sequence for the same seed", () => {
    const draw = (seed: number) =>
      Array.from(
        { length: 5 },
        (
          (r) => () =>
            r.below(1000)
        )(new SeededRandom(seed)),
      );
    expect(draw(7)).toEqual(draw(7));
    expect(draw(7)).not.toEqual(draw(8));
  });
});

it("orAborted() handles the rejection of a promise that is no longer awaited", async () => {
  const late = Promise.withResolvers<void>();
  await expect(orAborted(late.promise, AbortSignal.abort("over"))).rejects.toBe("over");
  // Without a handler the rejection would end the process and fail the test run.
  late.reject(new Error("too late"));
  await new Promise((resolve) => setImmediate(resolve));
});
