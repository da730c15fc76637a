import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { expect, it, onTestFinished, vi } from "vitest";
import { PartFile } from "./part-file.ts";

async function written(name: string, syncError?: string) {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "part-"));
  onTestFinished(() => {
    vi.restoreAllMocks();
    fs.rmSync(folder, { recursive: true });
  });
  if (syncError) {
    vi.spyOn(fs, "fsync").mockImplementation((_, done) => done(Object.assign(new Error(), { code: syncError })));
  }

  await using part = PartFile.createUnique(path.join(folder, name), { name: "export", exitCode: 1 });
  part.write(Buffer.from("keys"));
  await part.sync();
  await part.publish();
  return fs.readdirSync(folder);
}

it("PartFile writes a file whose name leaves no room for an ending", async () => {
  expect(await written("ä".repeat(125))).toEqual(["ä".repeat(125)]);
});

it("PartFile works on a file system without fsync, but reports a sync that fails", async () => {
  expect(await written("keys", "EINVAL")).toEqual(["keys"]);
  await expect(written("keys", "EIO")).rejects.toThrow("input/output error");
});
