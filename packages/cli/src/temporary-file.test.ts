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
