import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterEach, expect, test, vi } from "vitest";
import { openTemporaryFile, temporaryFileError } from "./temporary-file.ts";

afterEach(() => vi.unstubAllEnvs());

test("a temporary file has no name while it is in use", () => {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "temporary-"));
  using file = openTemporaryFile({ folder });
  expect([file.append(Buffer.from("top ")), file.append(Buffer.from("secret"))]).toEqual([0, 4]);
  expect(fs.readdirSync(folder)).toEqual([]);
  fs.rmdirSync(folder);
  expect(String(file.read(4, 6))).toBe("secret");
});

test("an unusable or full TMPDIR gives an error that names it", () => {
  vi.stubEnv("TMPDIR", "/dev/null/tmp");
  expect(() => openTemporaryFile()).toThrow(/in \/dev\/null\/tmp: not a directory; set TMPDIR/);
  expect(String(temporaryFileError({ code: "ENOSPC" }))).toMatch(/no space left on device; set TMPDIR/);
  const other = new Error("no disk error");
  expect(temporaryFileError(other)).toBe(other);
});

test("a temporary file does not grow beyond the free space", () => {
  const stats = { type: 0xef53, bsize: 4096, blocks: 1e6, bavail: 1, bfree: 1 };
  using _statfs = vi.spyOn(fs, "statfsSync").mockImplementation(() => stats as never);
  using file = openTemporaryFile();
  file.append(Buffer.alloc(4096));
  stats.bavail = 0;
  file.write(0, Buffer.from("overwritten"));
  expect(() => file.append(Buffer.alloc(1))).toThrow(/no space left on device; set TMPDIR/);
});

test("a temporary file keeps its name where a deleted file cannot be opened again, as on SMB", () => {
  const { openSync } = fs;
  using _open = vi.spyOn(fs, "openSync").mockImplementation((file, ...rest) => {
    if (String(file).startsWith("/proc/self/fd/")) throw Object.assign(new Error("injected"), { code: "ENOENT" });
    return openSync(file, ...rest);
  });
  const file = openTemporaryFile({ needsPath: true });
  file.append(Buffer.from("content"));
  expect([path.basename(file.path), fs.readFileSync(file.path, "utf8")]).toEqual([
    expect.stringMatching(/^\.etcd-/),
    "content",
  ]);
  file[Symbol.dispose]();
  expect(fs.existsSync(file.path)).toBe(false);
});
