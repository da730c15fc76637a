/** `etcdctl snapshot save` obeys the rule of durability of the offline commands. */
import { execSync } from "node:child_process";
import { createHash } from "node:crypto";
import fs from "node:fs";
import { afterEach, expect, it, vi } from "vitest";
import { etcdctl } from "../../../packages/etcdctl/src/testing/harness.ts";
import { durabilityProblems } from "../../../packages/server/src/storage/testing/durability.ts";
import { temporaryFolder } from "../harness/processes.ts";

afterEach(() => void vi.restoreAllMocks());

function save(file: string, flags: readonly string[] = [], bytes = 4_096) {
  const pages = Buffer.alloc(bytes, "a page ");
  const blobs = [pages, createHash("sha256").update(pages).digest()];
  return etcdctl(["snapshot", "save", file, ...flags], { stream: () => blobs.map((blob) => ({ blob })) });
}

/** Records the file operations as `FaultyFiles` does. The first one that equals `failing` fails with EIO. */
function recordOperations(failing?: string): string[] {
  const { openSync, writeSync, fsync, open } = fs;
  const { rename } = fs.promises;
  const operations: string[] = [];
  const names = new Map<number, string>();
  const record = (operation: string) => {
    const fails = operation === failing && !operations.includes(operation);
    operations.push(operation);
    return fails ? Object.assign(new Error("injected"), { code: "EIO", errno: -5 }) : null;
  };
  const syncOf = (fd: number) => `${fs.fstatSync(fd).isDirectory() ? "syncDirectory" : "sync"} ${names.get(fd)}`;
  vi.spyOn(fs, "openSync").mockImplementation((name, flags, mode) => {
    const fd = openSync(name, flags, mode);
    names.set(fd, `${name}`);
    if (flags !== "r") record(`create ${name}`);
    return fd;
  });
  vi.spyOn(fs, "writeSync").mockImplementation((fd, ...rest) => {
    record(`write ${names.get(fd)}`);
    return writeSync(fd, ...rest);
  });
  // A sync counts once it has finished.
  vi.spyOn(fs, "fsync").mockImplementation((fd, done) => fsync(fd, () => done(record(syncOf(fd)))));
  vi.spyOn(fs, "open").mockImplementation(((name: string, flags: string, done: (error: unknown, fd: number) => void) =>
    open(name, flags, (error, fd) => {
      names.set(fd, `${name}`);
      done(error, fd);
    })) as typeof fs.open);
  vi.spyOn(fs.promises, "rename").mockImplementation((from, to) => {
    record(`rename ${from} ${to}`);
    return rename(from, to);
  });
  return operations;
}

it.each([[[]], [["--compress"]]])("snapshot save %j writes a durable file that only its owner reads", async (flags) => {
  using folder = temporaryFolder("save");
  const file = `${folder.path}/s.db`;
  const operations = recordOperations();
  expect((await save(file, flags)).exit).toBe(0);
  expect(operations).toEqual(expect.arrayContaining([`write ${file}.part`, `rename ${file}.part ${file}`]));
  expect(durabilityProblems(operations)).toEqual([]);
  expect(fs.statSync(file).mode & 0o777).toBe(0o600);
});

it.each([
  ["at the end", 4_096],
  ["during the download", 17 * 2 ** 20],
])("snapshot save keeps the earlier snapshot if a sync fails %s", async (_, bytes) => {
  using folder = temporaryFolder("save");
  const file = `${folder.path}/s.db`;
  fs.writeFileSync(file, "earlier");
  recordOperations(`sync ${file}.part`);
  expect(await save(file, [], bytes)).toMatchObject({ exit: 5, out: "", err: expect.stringContaining("Error: sync ") });
  expect([fs.readdirSync(folder.path), fs.readFileSync(file, "utf8")]).toEqual([["s.db"], "earlier"]);
});

it("snapshot save fails if its folder cannot be synced", async () => {
  using folder = temporaryFolder("save");
  recordOperations(`syncDirectory ${folder.path}`);
  expect(await save(`${folder.path}/s.db`)).toMatchObject({
    exit: 5,
    out: "",
    err: expect.stringContaining(`Error: sync ${folder.path}: input/output error`),
  });
});

it.each([
  [4_096, 1],
  [17 * 2 ** 20, 2],
])("snapshot save of %d bytes syncs its file %d times", async (bytes, count) => {
  using folder = temporaryFolder("save");
  const operations = recordOperations();
  await save(`${folder.path}/s.db`, [], bytes);
  expect(operations.filter((operation) => operation.startsWith("sync "))).toHaveLength(count);
});

it("snapshot save keeps the new snapshot if the rename deletes the old one and fails, and its command works", async () => {
  using folder = temporaryFolder("save");
  const file = `${folder.path}/last night.db`;
  fs.writeFileSync(file, "");
  const { rename } = fs.promises;
  vi.spyOn(fs.promises, "rename").mockImplementation(async (from, to) => {
    if (to !== file) return rename(from, to);
    fs.rmSync(to, { force: true });
    throw Object.assign(new Error("injected"), { code: "EIO", syscall: "rename" });
  });

  const { exit, err } = await save(file);
  expect([exit, fs.readdirSync(folder.path)]).toEqual([5, ["last night.db.part.kept"]]);
  expect((await save(file)).exit).toBe(5);

  execSync(/^ {2}(mv .*)$/m.exec(err)?.[1] ?? "false");
  expect([fs.readdirSync(folder.path), fs.statSync(file).size]).toEqual([["last night.db"], 4_096 + 32]);
});
