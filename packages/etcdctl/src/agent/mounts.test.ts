import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { expect, it } from "vitest";
import { areOwnUrls } from "./addresses.ts";
import { missingMountsIn } from "./mounts.ts";

/** `@` stands for a new directory, which has the host's files too. Returns the mount points with their written directories. */
function missing(files: Record<string, string>, { dataDir = "@/data/etcd", walDir = "", link = "" } = {}) {
  using folder = fs.mkdtempDisposableSync(path.join(fs.realpathSync(os.tmpdir()), "mounts-"));
  const root = folder.path;
  for (const [name, text] of Object.entries({ "proc/self/mounts": "/dev/a / ext4 rw 0 0\n", ...files })) {
    fs.mkdirSync(path.dirname(path.join(root, name)), { recursive: true });
    fs.writeFileSync(path.join(root, name), text.replaceAll("@", root));
  }
  if (link) fs.symlinkSync(path.join(root, link), path.join(root, "link"));
  const found = missingMountsIn(root, { dataDir: dataDir.replace("@", root), walDir: walDir.replace("@", root) });
  return found.map(({ mountPoint, writtenDir }) => [mountPoint, writtenDir].join(" ").replaceAll(root, "@").trim());
}

it.each<[string, Record<string, string>, object, string[]]>([
  ["no fstab", {}, {}, []],
  ["the root file system", { "etc/fstab": "/dev/a / ext4 defaults 0 1\n/swap none swap sw 0 0\n" }, {}, []],
  [
    "entries for other paths",
    { "etc/fstab": "/dev/b @/data/etcd2 xfs\n/dev/c @/data/etcd/backup xfs\n#/dev/d @/data xfs\n" },
    {},
    [],
  ],
  [
    "a mounted disk",
    { "etc/fstab": "/dev/b @/data/ xfs\n", "proc/self/mounts": "/dev/a / ext4\n/dev/b @/data xfs rw 0 0\n" },
    {},
    [],
  ],
  ["the data directory", { "etc/fstab": " UUID=1\t@/data/etcd/\txfs\tnofail\r\n" }, {}, ["@/data/etcd"]],
  [
    "a directory above it, which etcd has written to",
    { "etc/fstab": "/dev/b @/data xfs\n", "data/etcd/member/snap/db": "" },
    {},
    ["@/data @/data/etcd"],
  ],
  [
    "a directory above a disk that is mounted",
    {
      "etc/fstab": "/dev/b @/data xfs noauto\n/dev/c @/data/etcd xfs\n",
      "proc/self/mounts": "/dev/a / ext4\n/dev/c @/data/etcd xfs\n",
      "data/etcd/member/snap/db": "",
    },
    {},
    [],
  ],
  [
    "a directory below a disk that is mounted",
    { "etc/fstab": "/dev/c @/data/etcd xfs\n", "proc/self/mounts": "/dev/a / ext4\n/dev/b @/data xfs\n" },
    {},
    ["@/data/etcd"],
  ],
  ["the directory member", { "etc/fstab": "/dev/b @/data/etcd/member xfs\n" }, {}, ["@/data/etcd/member"]],
  ["a separate WAL", { "etc/fstab": "/dev/b @/w\\040l xfs\n", "w l/0.wal": "" }, { walDir: "@/w l" }, ["@/w l @/w l"]],
  ["a link to the disk", { "etc/fstab": "/dev/b @/disk xfs\n" }, { dataDir: "@/link", link: "disk/etcd" }, ["@/disk"]],
  ["a mount unit", { "etc/systemd/system/data.mount": "[Mount]\nWhat=/dev/b\nWhere = @/data\n" }, {}, ["@/data"]],
  ["an enabled mount unit", { "etc/systemd/system/local-fs.target.wants/data.mount": "Where=@/data" }, {}, ["@/data"]],
  ["a masked mount unit", { "etc/systemd/system/data.mount": "" }, {}, []],
])("missingMounts() judges %s", (_, files, directories, expected) => {
  expect(missing(files, directories)).toEqual(expected);
});

it("areOwnUrls() tells an address of this host from another", async () => {
  expect(await areOwnUrls({ urls: ["http://127.0.0.1:2380", "https://192.0.2.1:2380"] })).toEqual([true, false]);
});
