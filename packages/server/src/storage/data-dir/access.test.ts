import fs from "node:fs";
import path from "node:path";
import { afterEach, expect, it, vi } from "vitest";
import { removeFolders, temporaryFolder } from "../testing/small-members.ts";
import { requireCreatable, requireReplaceable } from "./access.ts";

afterEach(() => {
  vi.restoreAllMocks();
  removeFolders();
});

it.skipIf(!process.geteuid)("another user may replace a database only if its owner can still write to it", () => {
  const file = path.join(temporaryFolder(), "db");
  fs.writeFileSync(file, "", { mode: 0o600 });
  // Root as the owner needs no rights.
  if (process.geteuid?.() === 0) fs.chownSync(file, 1000, 1000);
  vi.spyOn(process as { geteuid(): number }, "geteuid").mockReturnValue(fs.statSync(file).uid + 1);
  expect(() => requireReplaceable(file)).toThrow(/might lose access/);
  expect(() => requireCreatable(file, `${file}-lock`)).toThrow(/might be unable to write/);

  fs.chmodSync(file, 0o666);
  expect(() => requireReplaceable(file)).not.toThrow();
});
