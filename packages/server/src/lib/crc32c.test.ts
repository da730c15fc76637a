import { expect, onTestFinished, test, vi } from "vitest";
import { crc32c, joinCrc32c } from "./crc32c.ts";

test("crc32c() gives the same sums if there is no address space for WebAssembly", async () => {
  const bytes = Uint8Array.from({ length: 120_000 }, (_, i) => (i * i + (i >> 7)) & 0xff);
  const lengths = [64, 1000, 1696, 1711, 5000, 49_152, 120_000];
  const sums = (sum: typeof crc32c) => lengths.map((length) => sum(bytes.subarray(0, length), length));
  const expected = sums(crc32c);
  const Memory = vi.fn(function Memory() {
    throw new RangeError("WebAssembly.Memory(): could not allocate memory");
  });
  vi.stubGlobal("WebAssembly", { Module: class {}, Memory });
  onTestFinished(() => void vi.unstubAllGlobals());
  vi.resetModules();
  expect(sums((await import("./crc32c.ts")).crc32c)).toEqual(expected);
  expect(Memory).toHaveBeenCalled();
});

test("crc32c() uses vector instructions, and gives the same sums on a CPU without them", async () => {
  const bytes = Uint8Array.from({ length: 60_000 }, (_, i) => (i * i + (i >> 7)) & 0xff);
  const expected = crc32c(bytes);
  const real = Reflect.get(globalThis, "WebAssembly");
  const Module = vi.fn(function Module(code: Uint8Array) {
    const compiled = new real.Module(code);
    if (Buffer.from(code).includes("fd51", 0, "hex")) throw new Error("Wasm SIMD unsupported");
    return compiled;
  });
  vi.stubGlobal("WebAssembly", { Module, Memory: real.Memory, Instance: real.Instance });
  onTestFinished(() => void vi.unstubAllGlobals());
  vi.resetModules();

  expect((await import("./crc32c.ts")).crc32c(bytes)).toBe(expected);
  expect(Module.mock.results).toMatchObject([{ value: { message: "Wasm SIMD unsupported" } }, { type: "return" }]);
});

test("joinCrc32c() gives the checksum of two inputs in a row", () => {
  const bytes = Uint8Array.from({ length: 70_000 }, (_, i) => (i * i + (i >> 7)) & 0xff);
  for (const at of [0, 1, 17, 4096, 69_999, 70_000]) {
    const second = { crc: crc32c(bytes.subarray(at)), bytes: bytes.length - at };
    expect(joinCrc32c(crc32c(bytes.subarray(0, at)), second)).toBe(crc32c(bytes));
  }
});
