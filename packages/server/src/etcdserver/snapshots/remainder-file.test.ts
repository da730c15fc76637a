import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { Remainders } from "../../lease/index.ts";
import { silentLogger } from "../../lib/log.ts";
import { RemainderFile } from "./remainder-file.ts";

it("RemainderFile gives back the remainders of existing leases, and only for the same snapshot", async () => {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "remainders-"));
  onTestFinished(() => fs.rmSync(folder, { recursive: true }));
  const open = (remainders: Remainders) =>
    new RemainderFile(path.join(folder, "state"), { remainders, has: (id) => id !== 3n }, silentLogger);
  const saved = new Remainders();
  saved.set(-1n, { seconds: 10, term: 4 });
  saved.set(3n, { seconds: 30, term: 4 });
  saved.beginTerm(6);
  const file = open(saved);
  file.save(50);
  await file.saved;

  const loaded = new Remainders();
  open(loaded).load(51);
  expect(loaded.size).toBe(0);
  open(loaded).load(50);
  expect([...loaded.entries()]).toEqual([[-1n, { seconds: 10, term: 4 }]]);
  expect(loaded.term).toBe(6);
});
