import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterEach, beforeEach, expect, it, vi } from "vitest";
import { LastCopyError, linkSafely, renameSafely, syncDirectory } from "./index.ts";

let dir: string;
let from: string;
let to: string;

beforeEach(() => {
  dir = fs.mkdtempSync(path.join(os.tmpdir(), "publish-"));
  from = path.join(dir, "new");
  to = path.join(dir, "file");
  fs.writeFileSync(from, "the new content");
  fs.writeFileSync(to, "old content");
});
afterEach(() => {
  vi.restoreAllMocks();
  fs.rmSync(dir, { recursive: true });
});

const failure = (code: string) => Object.assign(new Error(code), { code });
const content = () => Object.fromEntries(fs.readdirSync(dir).map((n) => [n, fs.readFileSync(`${dir}/${n}`, "utf8")]));

/** Each of the first renames has one of these effects, and then fails. */
function failing(code: string, ...effects: (() => void)[]) {
  const rename = async (source: string, target: string) => {
    const effect = effects.shift();
    if (!effect) return fs.renameSync(source, target);
    effect();
    throw failure(code);
  };
  return { rename, syncDirectory };
}

it.each([
  ["has taken effect", () => fs.renameSync(from, to)],
  ["has removed the target", () => fs.rmSync(to)],
  ["has copied half of the file", () => fs.writeFileSync(to, "the new")],
])("renameSafely() succeeds after a failed rename that %s", async (_, effect) => {
  await renameSafely(from, to, { files: failing("EIO", effect) });
  expect(content()).toEqual({ file: "the new content" });
});

it.each([
  ["has changed nothing", () => {}],
  ["has found no source", () => fs.rmSync(from)],
])("renameSafely() reports the error of a rename that %s", async (_, effect) => {
  await expect(renameSafely(from, to, { files: failing("ENOENT", effect) })).rejects.toMatchObject({ code: "ENOENT" });
  expect(content()["file"]).toBe("old content");
});

it("renameSafely() names the file that it has kept if the second attempt fails too", async () => {
  const files = failing(
    "EIO",
    () => fs.rmSync(to),
    () => {},
  );
  const error = await renameSafely(from, to, { files, keepAs: `${from}.kept` }).catch((thrown) => thrown);
  expect(error).toBeInstanceOf(LastCopyError);
  expect([error.kept, content()]).toEqual([`${from}.kept`, { "new.kept": "the new content" }]);
});

it("renameSafely() notices a target that vanishes only when it is closed", async () => {
  const closeFiles = async () => {
    fs.rmSync(to);
    throw new Error("another process has started");
  };
  const renaming = renameSafely(from, to, { files: failing("EACCES", () => {}), closeFiles });
  await expect(renaming).rejects.toMatchObject({ name: "LastCopyError", kept: from });
});

it("linkSafely() accepts an error beside its own link, but not beside another file", async () => {
  await expect(linkSafely(from, to)).rejects.toMatchObject({ code: "EEXIST" });
  fs.linkSync(from, `${from}.link`);
  await expect(linkSafely(from, `${from}.link`)).resolves.toBeUndefined();
});

it.runIf(process.platform !== "win32")("syncDirectory() ignores only a lack of support", async () => {
  const failWith = (code: string) => vi.spyOn(fs, "fsync").mockImplementation((_, done) => done(failure(code)));
  failWith("EINVAL");
  await expect(syncDirectory(dir)).resolves.toBeUndefined();
  for (const code of ["EIO", "ENOSPC", "EROFS"]) {
    failWith(code);
    await expect(syncDirectory(dir)).rejects.toMatchObject({ code });
  }
});
