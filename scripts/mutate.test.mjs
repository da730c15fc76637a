// @module-tag slow
import { spawnSync } from "node:child_process";
import path from "node:path";
import { expect, it } from "vitest";

const typedIn = path.join(import.meta.dirname, "../packages/server/src");

it.each([
  ["", "Name a source file"],
  ["missing.ts", "does not exist"],
  ["../package.json", "is not in packages/*/src"],
  ["lease/lessor.test.ts", "is not a source file"],
  ["lease/lessor.ts:9-3", "has no lines 9-3"],
  ["lease/lessor.ts --tests lease/testdata", "has no tests"],
  // Without tests, nothing would run even if this refusal were missing.
  ["lib/failpoint.ts --tests lease/testdata", "sends signals"],
])("npm run mutate -- %s is refused before anything is installed", (line, reason) => {
  const words = [path.join(import.meta.dirname, "mutate.mjs"), ...line.split(" ").filter(Boolean)];
  const ended = spawnSync(process.execPath, words, { env: { INIT_CWD: typedIn }, encoding: "utf8" });
  expect(ended).toMatchObject({ status: 2, stdout: "", stderr: expect.stringContaining(reason) });
});
