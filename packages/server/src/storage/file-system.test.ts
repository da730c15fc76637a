import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { pathExists, requireListable, systemFiles } from "./file-system.ts";

let dir: string;

beforeEach(() => {
  dir = fs.realpathSync(fs.mkdtempSync(path.join(os.tmpdir(), "file-system-test-")));
});
afterEach(() => {
  vi.restoreAllMocks();
  fs.rmSync(dir, { recursive: true, force: true });
});

/** Returns the open flags of this process's descriptors for a file. */
function flagsOfDescriptors(file: string): number[] {
  const isOfFile = (link: string) => fs.existsSync(link) && fs.readlinkSync(link) === file;
  return fs
    .readdirSync("/proc/self/fd")
    .filter((fd) => isOfFile(`/proc/self/fd/${fd}`))
    .map((fd) =>
      Number.parseInt(/flags:\s*(\d+)/.exec(fs.readFileSync(`/proc/self/fdinfo/${fd}`, "utf8"))?.[1] ?? "", 8),
    );
}

describe("writeDurably()", () => {
  it("writes more pieces than one system call accepts", async () => {
    const file = await systemFiles.open(path.join(dir, "a"), "create");
    const pieces = Array.from({ length: 2500 }, (_, i) => Buffer.from(`piece ${i},`));
    const whole = Buffer.concat(pieces);
    expect(await file.writeDurably(pieces, 3)).toBe(whole.length);
    await file.close();
    expect(fs.readFileSync(file.path).subarray(3).equals(whole)).toBe(true);
  });

  it.runIf(process.platform === "linux")("uses one O_DSYNC descriptor after a rename, and closes it", async () => {
    const file = await systemFiles.open(path.join(dir, "a"), "create");
    const renamed = path.join(dir, "b");
    fs.renameSync(file.path, renamed);
    const fdatasync = vi.spyOn(fs, "fdatasync");
    await file.writeDurably([Buffer.from("one")], 0);
    await file.writeDurably([Buffer.from("two")], 3);
    expect(flagsOfDescriptors(renamed).filter((flags) => flags & fs.constants.O_DSYNC).length).toBe(1);
    expect(fdatasync).not.toHaveBeenCalled();
    await file.close();
    expect(flagsOfDescriptors(renamed)).toEqual([]);
    expect(fs.readFileSync(renamed, "utf8")).toBe("onetwo");
  });

  it("syncs separately if the file cannot be opened again", async () => {
    const file = await systemFiles.open(path.join(dir, "a"), "create");
    vi.spyOn(fs, "openSync").mockImplementation(() => {
      throw Object.assign(new Error("too many open files"), { code: "EMFILE" });
    });
    const fdatasync = vi.spyOn(fs, "fdatasync");
    expect(await file.writeDurably([Buffer.from("one")], 0)).toBe(3);
    expect(fdatasync).toHaveBeenCalledOnce();
    await file.close();
  });
});

it.each([
  ["pathExists", pathExists, "statSync"],
  ["requireListable", requireListable, "readdirSync"],
] as const)("%s() does not take a directory that the user may not enter for a missing one", (_, check, call) => {
  fs.writeFileSync(path.join(dir, "file"), "");
  for (const missing of ["missing", "file/below"]) expect(check(path.join(dir, missing))).toBeFalsy();

  // The tests may run as root, whom no mode keeps out.
  vi.spyOn(fs, call).mockImplementationOnce(() => {
    throw Object.assign(new Error("permission denied"), { code: "EACCES" });
  });
  expect(() => check(dir)).toThrow("permission denied");
});
