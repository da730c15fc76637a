import fs from "node:fs";
import path from "node:path";
import { TRACE_ARGUMENT } from "@etcd-ts/cli/operations";
import { expect, it } from "vitest";
import { run, temporaryFolder, writeSnapshot } from "./testing/harness.ts";

it.each([
  ["empty if it has only what a restore has replaced", "member.replaced-20260105T140312Z", 0],
  ["unknown if a restore was cut off between its renames", "member.restoring/20260105T140312Z", 1],
  ["unknown if somebody has renamed the member", "member.old", 1],
])("the trace of a data directory without a member is %s", async (_, name, code) => {
  const folder = temporaryFolder();
  const snapshot = path.join(folder, "s.db");
  const dataDir = path.join(folder, "data");
  writeSnapshot(snapshot, 3);
  expect((await run(["snapshot", "restore", snapshot, "--data-dir", dataDir])).code).toBe(0);
  fs.mkdirSync(path.dirname(path.join(dataDir, name)), { recursive: true });
  fs.renameSync(path.join(dataDir, "member"), path.join(dataDir, name));

  const result = await run([TRACE_ARGUMENT, dataDir, ""]);
  expect(result).toMatchObject({ code, out: "" });
  expect(result.err.includes(name.split("/")[0]!)).toBe(code === 1);
});
