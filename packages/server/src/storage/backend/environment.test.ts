/** Stages what later versions of lmdb have fixed, as far as the backend could meet it. */
import path from "node:path";
import { afterEach, expect, it, vi } from "vitest";
import { systemClock } from "../../lib/clock.ts";
import { logger, removeFolders, temporaryFolder } from "../testing/small-members.ts";
import { openBackend } from "./backend.ts";
import { Environment } from "./environment.ts";
import type { BackendReader } from "./types.ts";

afterEach(() => {
  vi.restoreAllMocks();
  removeFolders();
});

/** The map is so small that it must grow. */
const open = (commits: "inline" | "worker") =>
  openBackend({
    path: path.join(temporaryFolder(), "db.lmdb"),
    mapSizeBytes: 2 ** 18,
    unsafeNoFsync: true,
    clock: systemClock,
    logger,
    onFatal() {},
    commits,
  });

function valuesOf(reader: BackendReader, reverse = false) {
  const values: Buffer[] = [];
  reader.scan("lease", { reverse }, (_key, value) => void values.push(Buffer.from(value)));
  return values;
}

it("a snapshot keeps its rows after scans that reach the end of a table", async () => {
  await using backend = await open("inline");
  const put = (value: string) => {
    backend.write((tx) => tx.put("lease", Uint8Array.of(0), Buffer.from(value)));
    return backend.flush();
  };
  await put("old");
  await using snapshot = await backend.openSnapshot();

  for (let round = 0; round < 5; round++) {
    await put(`new ${round}`);
    expect(valuesOf(snapshot, round % 2 === 0).map(String)).toEqual(["old"]);
    expect(valuesOf(backend, round % 2 === 0).map(String)).toEqual([`new ${round}`]);
  }
});

it("large values are read correctly while the map grows and defragmentations replace it", async () => {
  await using backend = await open("worker");
  const values: Buffer[] = [];
  for (const [i, bytes] of [17_000, 100_000, 1_500_000, 17 * 2 ** 20].entries()) {
    const value = Buffer.alloc(bytes, `value ${i}`);
    values.push(value);
    backend.write((tx) => tx.put("lease", Uint8Array.of(i), value));
    await backend.flush();
    expect(value.equals(backend.get("lease", Uint8Array.of(i)) as Uint8Array)).toBe(true);

    await backend.defragment();
    expect(Buffer.concat(valuesOf(backend)).equals(Buffer.concat(values))).toBe(true);
  }
});

it("a value of a megabyte is no view of the memory map, so it outlives the database", async () => {
  const backend = await open("inline");
  const value = Buffer.alloc(2 ** 20, "value");
  backend.write((tx) => tx.put("lease", Uint8Array.of(1), value));
  await backend.flush();
  const view = backend.peek("lease", Uint8Array.of(1)) as Uint8Array;
  await backend.close();
  expect(value.equals(view)).toBe(true);
});

it("flush() reports a commit that fails", async () => {
  const backend = await open("inline");
  vi.spyOn(Environment.prototype, "transact").mockImplementationOnce(() => {
    throw new Error("MDB_CORRUPTED: Located page was wrong type");
  });
  backend.write((tx) => tx.put("lease", Uint8Array.of(1), Buffer.from("value")));
  await expect(backend.flush()).rejects.toThrow(/failed to commit .* MDB_/);
  await backend.close().catch(() => {});
});
