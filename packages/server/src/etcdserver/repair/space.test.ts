import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { spaceShortage } from "./space.ts";

it("spaceShortage() names the databases that earlier repairs have kept", () => {
  const dir = fs.mkdtempSync(path.join(os.tmpdir(), "space-"));
  onTestFinished(() => fs.rmSync(dir, { recursive: true }));
  fs.writeFileSync(path.join(dir, "db.lmdb"), "");
  expect(spaceShortage(dir, 2 ** 50)).not.toContain("db.lmdb");

  const kept = path.join(dir, "db.lmdb.diverged.2");
  fs.writeFileSync(kept, Buffer.alloc(2000));
  expect(spaceShortage(dir, 2 ** 50)).toContain(`${kept} (2.0 kB)`);
});
