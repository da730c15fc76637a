// @module-tag slow
// Counts the reads of each command on an aged file that is not in memory. A cloud volume limits their number.
import { createHash } from "node:crypto";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import { type DiskOptions, ModelDisk, PAGE_BYTES, scatter } from "./testing/cold-disk.ts";
import { run, writeChanges } from "./testing/harness.ts";

const KEYS = 9_000;
const TIMEOUT_MS = 120_000;
const folder = fs.mkdtempSync(path.join(os.tmpdir(), "cold-disk-"));
const [dataDir, output] = [path.join(folder, "data"), path.join(folder, "output")];
afterAll(() => fs.rmSync(folder, { recursive: true, force: true }));

const digest = (bytes: string | Buffer): string => createHash("sha256").update(bytes).digest("hex");

// Only Linux counts the disk reads of a process, which reading ahead needs.
const onLinux = describe.runIf(process.platform === "linux");

onLinux.each(["bbolt", "lmdb"] as const)("on a scattered %s file", { timeout: TIMEOUT_MS }, (kind) => {
  const aged = path.join(folder, kind);
  const database = path.join(dataDir, "member", "snap", kind === "bbolt" ? "db" : "db.lmdb");
  /** Without reading ahead, each of them takes a request. */
  let places = 0;
  let intact = Buffer.alloc(0);

  beforeAll(async () => {
    const snapshot = path.join(folder, "s.db");
    const value = (i: number): string => `${i}`.padEnd(i % 7 === 0 ? 5_000 : 1_000, "v");
    writeChanges(
      snapshot,
      Array.from({ length: KEYS }, (_, i) => [`/k/${(i * 7919) % KEYS}`, value(i)] as const),
    );
    expect((await run(["snapshot", "restore", snapshot, "--data-dir", aged, "--backend", kind])).code).toBe(0);
    const file = database.replace(dataDir, aged);
    places = scatter(file, kind);
    intact = fs.readFileSync(file);
    expect(places).toBeGreaterThan(2_500);
  }, TIMEOUT_MS);

  /** Runs a command on a fresh copy. Returns its reads, and what it has printed and written. */
  async function measure(line: string, options: DiskOptions = {}, content: Buffer = intact) {
    for (const each of [dataDir, output]) fs.rmSync(each, { recursive: true, force: true });
    fs.cpSync(aged, dataDir, { recursive: true });
    fs.writeFileSync(database, content);
    const names: Record<string, string> = { DIR: dataDir, FILE: database, OUTPUT: output };
    const disk = new ModelDisk(database, options);
    const { code, out, err } = await run(line.split(" ").map((word) => names[word] ?? word)).finally(() =>
      disk[Symbol.dispose](),
    );
    const files = [database, output].filter((file) => fs.statSync(file, { throwIfNoEntry: false })?.isFile());
    const error = code === 0 ? "" : err.trimEnd().split("\n").at(-1);
    return {
      disk,
      result: { code, out: digest(out), error, files: files.map((file) => digest(fs.readFileSync(file))) },
    };
  }

  it.each([
    "defrag --data-dir DIR",
    "defrag --data-dir DIR --dry-run",
    `migrate --data-dir DIR --to ${kind === "bbolt" ? "lmdb" : "bbolt"}`,
    "verify DIR",
    "inspect DIR",
    "hashkv FILE",
    "snapshot status FILE",
    "snapshot restore FILE --skip-hash-check --data-dir OUTPUT",
    "salvage DIR --output OUTPUT",
    "export DIR",
  ])("`%s` reads in large requests", async (line) => {
    const { disk, result } = await measure(line);
    expect(result.code, result.error).toBe(0);
    expect(disk.requests).toBeLessThan(places / 4);
    expect(disk.requestBytes).toBeGreaterThan(0.8 * intact.length);
  });

  it("defrag reads nothing ahead if the file is in memory, and writes the same file", async () => {
    const cold = await measure("defrag --data-dir DIR");
    const warm = await measure("defrag --data-dir DIR", { isWarm: true });
    expect(cold.result).toEqual(warm.result);
    expect(warm.disk.callBytes).toBeLessThan(cold.disk.callBytes - 0.8 * intact.length);
  });

  it.each([
    ["is told", () => 1],
    ["has to find out", () => 0],
  ])("status reads ahead in parts if it %s that the page cache is smaller than the file", async (_, limit) => {
    using _limit = vi.spyOn(process, "constrainedMemory").mockImplementation(limit);
    // Without a sha256, the check for a torn copy would read a bbolt file once more.
    const file = kind === "bbolt" ? Buffer.concat([intact, createHash("sha256").update(intact).digest()]) : intact;
    const { disk, result } = await measure("snapshot status FILE", { cacheBytes: 0.7 * intact.length }, file);
    expect(result).toEqual((await measure("snapshot status FILE", { isWarm: true }, file)).result);
    expect(disk.requests).toBeLessThan(0.7 * places);
  });

  it("migrate --target-version reads only a few pages, unless it must check LMDB's free pages", async () => {
    const { disk, result } = await measure("migrate --data-dir DIR --target-version 3.6");
    expect(result.code, result.error).toBe(0);
    expect(disk.requests).toBeLessThan(places / 4);
    expect(disk.requestBytes).toBeLessThan(intact.length * (kind === "bbolt" ? 0.05 : 1.5));
  });

  it("a damaged branch or an unreadable page gives the same result with and without reading ahead", async () => {
    const isBranch = (page: number): boolean =>
      intact.readUInt32LE(page * PAGE_BYTES) === page &&
      intact.readUInt16LE(page * PAGE_BYTES + (kind === "bbolt" ? 8 : 18)) === 1;
    const branches = Array.from({ length: intact.length / PAGE_BYTES }, (_, page) => page).filter(isBranch);
    const sizeOf = (page: number): number => intact.readUInt16LE(page * PAGE_BYTES + (kind === "bbolt" ? 10 : 20));
    const branch = branches.sort((a, b) => sizeOf(b) - sizeOf(a))[3]!;
    const damaged = Buffer.from(intact).fill(0xa7, branch * PAGE_BYTES + 2_000, (branch + 1) * PAGE_BYTES);

    const salvage = "salvage DIR --output OUTPUT";
    const warm = await measure(salvage, { isWarm: true }, damaged);
    expect(warm.result.code).not.toBe(0);
    expect((await measure(salvage, {}, damaged)).result).toEqual(warm.result);

    const unreadable = await measure("hashkv FILE", { isWarm: true, unreadablePage: branch });
    expect(unreadable.result.error).toContain("error");
    expect((await measure("hashkv FILE", { unreadablePage: branch })).result).toEqual(unreadable.result);
  });
});
