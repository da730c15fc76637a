import fs from "node:fs";
import path from "node:path";
import { afterEach, expect, it } from "vitest";
import { removeFolders, temporaryFolder } from "../testing/small-members.ts";
import { FreshMember } from "./fresh-member.ts";

afterEach(removeFolders);

it("foreignFiles() accepts our own folders, but none whose name or content only resembles theirs", () => {
  const dataDir = temporaryFolder();
  const own = [".etcdutl-abc123", ".cache/etcd-ts", "lost+found", "member/snap", "member/wal"];
  const foreign = [".etcdutl-abc123.old", "my.etcdutl-abc123", ".etcdutl-abc", "cache", "snap", "member/.cache"];
  for (const name of [...own, ...foreign]) fs.mkdirSync(path.join(dataDir, name), { recursive: true });
  const found = FreshMember.foreignFiles({ dataDir, walDir: "" }).map((file) => path.relative(dataDir, file));
  expect(found.sort()).toEqual(foreign.sort());
});
