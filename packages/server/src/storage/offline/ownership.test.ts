import fs from "node:fs";
import path from "node:path";
import { afterEach, expect, it, vi } from "vitest";
import { removeFolders, temporaryFolder } from "../testing/small-members.ts";
import { systemFiles } from "../file-system.ts";
import { creatingLike, giveTreeTo, serviceOwner } from "./ownership.ts";

afterEach(removeFolders);

it.each(["nothing", ".", "file", "snap/db"])(
  "giveTreeTo() tries every file, and reports if the system refuses %s",
  (refused) => {
    const dir = temporaryFolder();
    fs.mkdirSync(path.join(dir, "snap"));
    for (const name of ["file", "snap/db"]) fs.writeFileSync(path.join(dir, name), "");
    using chown = vi.spyOn(fs, "lchownSync").mockImplementation((file) => {
      if (file === path.join(dir, refused)) throw new Error("EPERM");
    });
    expect(giveTreeTo({ uid: 7, gid: 8 }, dir)).toBe(refused === "nothing");
    const wanted = [".", "file", "snap", "snap/db"].map((name) => [path.join(dir, name), 7, 8]);
    expect(chown.mock.calls.toSorted()).toEqual(wanted);
  },
);

it("serviceOwner() skips missing files and those of root, and has no answer for another user", () => {
  const [ofRoot, ofService] = [temporaryFolder(), temporaryFolder()];
  using user = vi.spyOn(process, "geteuid").mockReturnValue(0);
  using _stat = vi.spyOn(fs, "statSync").mockImplementation((file) => ({ uid: file === ofRoot ? 0 : 7 }) as fs.Stats);
  expect(serviceOwner(path.join(ofRoot, "missing"), ofRoot, ofService)).toEqual({ uid: 7 });
  expect(serviceOwner(ofRoot)).toBeUndefined();
  user.mockReturnValue(1000);
  expect(serviceOwner(ofService)).toBeUndefined();
});

it("creatingLike() lets a user who reaches the database through an ACL read a new .snap file", async () => {
  const dir = temporaryFolder();
  fs.writeFileSync(`${dir}/db`, "");
  fs.chmodSync(`${dir}/db`, 0o660);
  await (await creatingLike(`${dir}/db`, systemFiles).open(`${dir}/1.snap`, "create", 0o600)).close();
  expect(fs.statSync(`${dir}/1.snap`).mode & 0o777).toBe(0o664);
});
