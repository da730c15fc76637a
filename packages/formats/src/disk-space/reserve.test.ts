import fs from "node:fs";
import { expect, it, vi } from "vitest";
import { spareBytesReader } from "./reserve.ts";

vi.mock("./free-space.ts", () => ({ diskSpaceOf: () => ({ freeBytes: 9, sharedBytes: 4 }) }));

const SEGMENT = "/log/0000000000000001-00000000000000a0.wal";
const OF_ETCD = { uid: 123_456, dev: 1 };

it.each([
  ["/d/member/snap/db", OF_ETCD, 4],
  ["/d/member/snap/db.lmdb", OF_ETCD, 4],
  [SEGMENT, OF_ETCD, 4],
  ["/d/member/snap/db.gz", OF_ETCD, 9],
  [`${SEGMENT}.broken`, OF_ETCD, 9],
  ["/log/other.wal", OF_ETCD, 9],
  [SEGMENT, { ...OF_ETCD, dev: 2 }, 9],
  [SEGMENT, { ...OF_ETCD, uid: process.geteuid?.() }, 9],
])(
  "spareBytesReader() leaves root's reserve only to another user's member on the disk: %s of %j",
  (file, stat, bytes) => {
    using _list = vi.spyOn(fs, "readdirSync").mockReturnValue(["7"] as never);
    using _link = vi.spyOn(fs, "readlinkSync").mockReturnValue(file);
    using _stat = vi.spyOn(fs, "statSync").mockImplementation((name) => (name === "/d" ? OF_ETCD : stat) as fs.Stats);
    expect(spareBytesReader()("/d")).toBe(bytes);
  },
);
