import fs from "node:fs";
import { afterEach, expect, it, vi } from "vitest";
import { readAhead } from "./read-ahead.ts";

const PIECES = Array.from({ length: 50 }, (_, i) => Buffer.alloc(1000 + i, i));

function counted(failure?: Error) {
  const state = { read: 0, isClosed: false };
  async function* pieces() {
    try {
      for (const piece of PIECES) {
        state.read++;
        yield piece;
      }
      if (failure) throw failure;
    } finally {
      state.isClosed = true;
    }
  }
  return { state, pieces: pieces() };
}

async function rest(first: IteratorResult<Uint8Array>, pieces: AsyncIterable<Uint8Array>) {
  const all = [first.value];
  for await (const piece of pieces) all.push(piece);
  return all;
}

afterEach(() => {
  vi.unstubAllEnvs();
  vi.restoreAllMocks();
});

it("readAhead() reads its source to the end while the consumer stands still", async () => {
  const { state, pieces } = counted();
  const onNoRoom = vi.fn();
  const ahead = readAhead(pieces, { onNoRoom, memoryBytesMax: 3000 });
  const first = await ahead.next();
  await vi.waitUntil(() => state.isClosed, 60_000);
  expect(await rest(first, ahead)).toEqual(PIECES);
  expect(onNoRoom).not.toHaveBeenCalled();
});

it.each([
  ["cannot be written", () => vi.stubEnv("TMPDIR", "/dev/null/none"), 5],
  [
    "is nearly full",
    () => vi.spyOn(fs, "statfsSync").mockReturnValue({ bavail: 5, bfree: 5, blocks: 100, bsize: 4096 } as never),
    15,
  ],
])("readAhead() follows the consumer, and says so once, if TMPDIR %s", async (_, stage, readMax) => {
  stage();
  const { state, pieces } = counted();
  const onNoRoom = vi.fn();
  const ahead = readAhead(pieces, { onNoRoom, memoryBytesMax: 3000 });
  const first = await ahead.next();
  await vi.waitUntil(() => onNoRoom.mock.calls.length > 0, 60_000);
  expect(state.read).toBeLessThanOrEqual(readMax);
  expect(await rest(first, ahead)).toEqual(PIECES);
  expect(onNoRoom.mock.calls).toEqual([[expect.stringContaining("TMPDIR")]]);
});

it("readAhead() reports a failure of its source before the pieces that are still waiting", async () => {
  const { state, pieces } = counted(new Error("cut off"));
  const ahead = readAhead(pieces, { onNoRoom() {} });
  await ahead.next();
  await vi.waitUntil(() => state.isClosed, 60_000);
  await expect(ahead.next()).rejects.toThrow("cut off");
});

it("readAhead() closes its source when the consumer gives up", async () => {
  vi.stubEnv("TMPDIR", "/dev/null/none");
  const { state, pieces } = counted();
  for await (const _ of readAhead(pieces, { onNoRoom() {}, memoryBytesMax: 3000 })) break;
  await vi.waitUntil(() => state.isClosed, 60_000);
  expect(state.read).toBeLessThan(PIECES.length);
});
