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

const BARE = "index 50 term 6\n7 3300 6\n";

/** Returns a saved file with one remainder, and a function that loads it. */
async function savedFile() {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "remainders-"));
  onTestFinished(() => fs.rmSync(folder, { recursive: true }));
  const file = path.join(folder, "state");
  const warnings: unknown[] = [];
  const logger = { ...silentLogger, warn: (_message: string, fields?: object) => void warnings.push(fields) };
  const open = (remainders: Remainders) => new RemainderFile(file, { remainders, has: () => true }, logger);

  const saved = new Remainders();
  saved.set(7n, { seconds: 3300, term: 6 });
  const writer = open(saved);
  writer.save(50);
  await writer.saved;

  const load = (): number[] => {
    const loaded = new Remainders();
    open(loaded).load(50);
    return [...loaded.entries()].map(([, { seconds }]) => seconds);
  };
  return { file, load, warnings };
}

it("RemainderFile ignores a file with any flipped bit, and logs it", async () => {
  const { file, load, warnings } = await savedFile();
  const bytes = fs.readFileSync(file);
  for (let bit = 0; bit < bytes.length * 8; bit++) {
    const flipped = bytes.map((byte, at) => (at === bit >> 3 ? byte ^ (1 << (bit & 7)) : byte));
    fs.writeFileSync(file, flipped);
    expect(load()).toEqual([]);
  }
  expect(warnings).toHaveLength(bytes.length * 8);
});

it.each([
  ["a directory", (file: string) => fs.mkdirSync(file)],
  ["an empty file", (file: string) => fs.writeFileSync(file, "")],
  [
    "a huge file",
    (file: string) => {
      fs.writeFileSync(file, BARE);
      fs.truncateSync(file, 600_000_000);
    },
  ],
])("RemainderFile ignores %s, and logs its path", async (_name, create) => {
  const { file, load, warnings } = await savedFile();
  fs.rmSync(file);
  create(file);
  expect(load()).toEqual([]);
  expect(warnings).toMatchObject([{ path: file }]);
});

it("RemainderFile reads the file of 0.14.0, and adds only a line that 0.14.0 skips", async () => {
  const { file, load } = await savedFile();
  expect(fs.readFileSync(file, "latin1").replace(/(?<=\n)crc32c \d+\n/, "")).toBe(BARE);
  fs.writeFileSync(file, BARE);
  expect(load()).toEqual([3300]);
});
