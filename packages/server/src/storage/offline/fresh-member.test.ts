import fs from "node:fs";
import path from "node:path";
import { afterEach, expect, it, vi } from "vitest";
import { plain, removeFolders, temporaryFolder } from "../testing/small-members.ts";
import { FreshMember } from "./fresh-member.ts";

afterEach(removeFolders);

it("foreignFiles() accepts our own folders, but none whose name or content only resembles theirs", () => {
  const dataDir = temporaryFolder();
  const own = [".etcdutl-abc123", ".cache/etcd-ts", "lost+found", "member/snap", "member/wal"];
  own.push(".nfs000000000004001200000001", ".fuse_hidden0000000300000001", `.etcd-${crypto.randomUUID()}`);
  const foreign = [".etcdutl-abc123.old", "my.etcdutl-abc123", ".etcdutl-abc", "cache", "snap", "member/.cache"];
  for (const name of [...own, ...foreign]) fs.mkdirSync(path.join(dataDir, name), { recursive: true });
  const found = FreshMember.foreignFiles({ dataDir, walDir: "" }).map((file) => path.relative(dataDir, file));
  expect(found.sort()).toEqual(foreign.sort());
});

it("requireWritable() checks the rights of a directory, but not those of a file that is in the way", () => {
  const folder = temporaryFolder();
  fs.writeFileSync(path.join(folder, "file"), "");
  using _access = vi.spyOn(fs, "accessSync").mockImplementation(() => {
    throw new Error("EACCES");
  });
  const check = (name: string) => () =>
    new FreshMember({ dataDir: path.join(folder, name), walDir: "" }, plain()).requireWritable();
  expect(check("new/data")).toThrow("EACCES");
  expect(check("file/data")).not.toThrow();
});
