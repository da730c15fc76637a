import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { expect, it, onTestFinished, vi } from "vitest";
import { BoltPages } from "./pages.ts";
import { bucketRoots } from "./walk.ts";
import { BoltWriter } from "./writer.ts";

const PAGE_BYTES = 4096;

/** Writes a bucket with a branch, and another one after it. Returns the page number of that branch. */
function writeTwoBuckets(file: string): number {
  const fd = fs.openSync(file, "w");
  const write = (bytes: Uint8Array, position: number) => fs.writeSync(fd, bytes, 0, bytes.length, position);
  const writer = new BoltWriter({ write }, { pageSizeBytes: PAGE_BYTES });
  for (const name of ["key", "lease"]) {
    const bucket = writer.bucket(name);
    for (let i = 0; i < 20; i++) bucket.put(Uint8Array.of(i), Buffer.alloc(1_000));
    bucket.finish();
  }
  writer.finish();
  fs.closeSync(fd);

  using pages = new BoltPages(file);
  return new Map(bucketRoots(pages)).get("key") as number;
}

it("countPages() does not fail at an unreadable page that follows a branch but is not in its tree", () => {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "bolt-pages-"));
  onTestFinished(() => fs.rmSync(folder, { recursive: true }));
  const file = path.join(folder, "db");
  const root = writeTwoBuckets(file);
  const unreadable = (root + 2) * PAGE_BYTES;
  using pages = new BoltPages(file);
  expect(unreadable).toBeLessThan(pages.file.fileBytes);

  const readSync = fs.readSync as (...args: unknown[]) => number;
  using _disk = vi.spyOn(fs, "readSync").mockImplementation((...args: unknown[]) => {
    const [, , , length = 0, position = 0] = args as number[];
    if (position <= unreadable && unreadable < position + length) throw new Error("EIO: i/o error, read");
    return readSync(...args);
  });
  // The tree has all pages from the two meta pages up to its root.
  expect(pages.countPages(root)).toBe(root - 1);
});
