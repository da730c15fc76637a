import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { Marker } from "./marker.ts";

it("stores later changes after one has failed", async () => {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "marker-"));
  onTestFinished(() => fs.rmSync(folder, { recursive: true }));
  const snapDir = path.join(folder, "snap");
  const marker = new Marker(snapDir, "fact");
  await expect(marker.set()).rejects.toThrow("ENOENT");
  fs.mkdirSync(snapDir);
  await marker.clear();
  await marker.set();
  expect(new Marker(snapDir, "fact").isSet).toBe(true);
});
