import fs from "node:fs";
import path from "node:path";
import { afterEach, expect, it, vi } from "vitest";
import { prepareEnvironmentFiles } from "../backend/prepare.ts";
import { snapshotStatus } from "../offline/index.ts";
import { countLmdbPages } from "../testing/count-pages.ts";
import { CommitStress } from "../testing/commit-stress.ts";
import { patchFreeRecord, useFormOfLmdb3 } from "../testing/free-list.ts";
import { removeFolders, temporaryFolder } from "../testing/small-members.ts";
import { convertFreeList } from "./free-list.ts";

afterEach(() => {
  vi.restoreAllMocks();
  removeFolders();
});

async function churned(pageBytes: number, laterCommits = 1) {
  const file = path.join(temporaryFolder(), "db.lmdb");
  const run = await CommitStress.create(file, { seed: 1, pageBytes });
  run.append(0.1).fill(300);
  run.update(280).commit();
  for (let i = 0; i < laterCommits; i++) run.update(3).commit();
  return { file, run };
}

async function fileOfLmdb3(pageBytes = 4096, laterCommits = 1) {
  const { file, run } = await churned(pageBytes, laterCommits);
  await run.close();
  useFormOfLmdb3(file);
  return file;
}

it.each([512, 4096, 16_384])("lmdb reuses the pages of %d bytes after each conversion", async (pageBytes) => {
  const { file, run } = await churned(pageBytes);
  const { size } = fs.statSync(file);
  for (let round = 0; round < 3; round++) {
    await run.restart(() => useFormOfLmdb3(file));
    for (let i = 0; i < 3; i++) run.update(30).commit();
  }
  await run.close();
  expect(fs.statSync(file).size).toBe(size);
});

it("convertFreeList() appends the list if only the last commit has freed enough pages, and converts once", async () => {
  const file = await fileOfLmdb3(512, 0);
  const before = fs.readFileSync(file).subarray(1024);
  expect(convertFreeList(file)).toBe(true);
  const after = fs.readFileSync(file);
  expect(after.subarray(1024, 1024 + before.length).equals(before)).toBe(true);
  expect(countLmdbPages(file).lost).toBe(0);

  expect(convertFreeList(file)).toBe(false);
  expect(fs.readFileSync(file).equals(after)).toBe(true);
});

it.each([1, 2, 3, 4])("a conversion whose step %d fails leaves an intact file, and can be repeated", async (step) => {
  const file = await fileOfLmdb3();
  const { hash } = snapshotStatus(file);
  const steps: string[] = [];
  for (const syscall of ["write", "fdatasync"] as const) {
    const real = fs[`${syscall}Sync`] as (...args: unknown[]) => number;
    vi.spyOn(fs, `${syscall}Sync`).mockImplementation((...args: unknown[]) => {
      const isDatabase = fs.fstatSync(args[0] as number).ino === fs.statSync(file).ino;
      if (isDatabase && steps.push(syscall) === step) throw Object.assign(new Error(), { code: "ENOSPC", syscall });
      return real(...args);
    });
  }

  expect(() => prepareEnvironmentFiles(file)).toThrow(`${file}: no space left on device`);
  expect(steps).toEqual(["write", "fdatasync", "write", "fdatasync"].slice(0, step));
  expect(countLmdbPages(file).lost).toBe(0);

  expect(convertFreeList(file)).toBe(step < 4);
  expect([countLmdbPages(file).lost, snapshotStatus(file).hash]).toEqual([0, hash]);
});

it("convertFreeList() does not change a file whose list is malformed", async () => {
  const file = await fileOfLmdb3();
  patchFreeRecord(file, () => [1, 2 ** 40]);
  const before = fs.readFileSync(file);
  expect(() => convertFreeList(file)).toThrow("out of bounds");
  expect(fs.readFileSync(file).equals(before)).toBe(true);
});
