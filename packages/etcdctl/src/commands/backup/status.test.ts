import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { etcdctl } from "../../testing/harness.ts";

test("backup status -w json prints JSON for a repository that does not open", async () => {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "status-"));
  onTestFinished(() => fs.rmSync(folder, { recursive: true }));
  for (const location of [folder, path.join(folder, "missing")]) {
    const { exit, out, err } = await etcdctl(["backup", "status", location, "-w", "json"]);
    const json = JSON.parse(out);
    expect(json).toMatchObject({ ok: false, problem: expect.stringContaining(location), revision: null, writer: null });
    expect([exit, err]).toEqual([1, `Error: ${json.problem}\n`]);
  }
});
