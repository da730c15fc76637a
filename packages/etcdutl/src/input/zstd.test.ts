import { execFileSync } from "node:child_process";
import fs from "node:fs";
import { constants, createZstdCompress, zstdCompressSync } from "node:zlib";
import { buffer } from "node:stream/consumers";
import { beforeEach, expect, it, onTestFinished } from "vitest";
import { run, temporaryFolder, writeChanges } from "../testing/harness.ts";

const STATUS = ["snapshot", "status", "-"];
const SKIPPABLE_FRAME = Buffer.from("502a4d180400000001020304", "hex");
const frame = (bytes: Uint8Array): Buffer =>
  zstdCompressSync(bytes, { params: { [constants.ZSTD_c_checksumFlag]: 1 } });

/** Packs as pzstd does: a skippable frame stands before each part. */
const inFrames = (bytes: Buffer): Buffer =>
  Buffer.concat([bytes.subarray(0, 8192), bytes.subarray(8192)].flatMap((part) => [SKIPPABLE_FRAME, frame(part)]));

let snapshot: Buffer;

beforeEach(() => {
  const before = process.cwd();
  process.chdir(temporaryFolder());
  onTestFinished(() => process.chdir(before));
  writeChanges("good.db", [["/key", "value"]]);
  snapshot = fs.readFileSync("good.db");
});

it.for<[string, () => Buffer | Promise<Buffer>]>([
  ["one frame", () => frame(snapshot)],
  ["several frames, some of them skippable", () => inFrames(snapshot)],
  ["a tar archive", () => frame(execFileSync("tar", ["-cf", "-", "good.db"]))],
  [
    "a window of 1 GiB",
    () => {
      // A stream of unknown size keeps the window that it was given.
      const packer = createZstdCompress({ params: { [constants.ZSTD_c_windowLog]: 30 } });
      packer.write(snapshot);
      packer.flush();
      return buffer(packer.end());
    },
  ],
])("a snapshot in zstd with %s is read like the plain file", async ([, pack]) => {
  const packed = await pack();
  fs.writeFileSync("packed", packed);
  const expected = await run(STATUS, {}, [snapshot]);
  expect(expected.code).toBe(0);
  expect(await run(STATUS, {}, [packed])).toEqual(expected);
  expect(await run(["get", "packed", "/key"])).toMatchObject({ code: 0, out: "/key\nvalue\n" });
});

it("a snapshot in zstd is refused wherever it is cut", async () => {
  const packed = inFrames(snapshot);
  for (let length = 1; length < packed.length; length++) {
    const { code, out } = await run(STATUS, {}, [packed.subarray(0, length)]);
    expect({ code, out }, `${length} bytes`).toEqual({ code: 1, out: "" });
  }
});

it.for<[string, () => Buffer]>([
  ["a wrong checksum", () => Buffer.concat([frame(snapshot).subarray(0, -4), Buffer.alloc(4)])],
  ["a cut checksum", () => frame(snapshot).subarray(0, -2)],
  ["a cut at the start of a frame", () => Buffer.concat([frame(snapshot), SKIPPABLE_FRAME.subarray(0, 2)])],
])("a snapshot in zstd with %s is called damaged", async ([, pack]) => {
  const err = expect.stringMatching(/^Error: standard input is damaged or incomplete: .* salvage - .*\n$/);
  expect(await run(STATUS, {}, [pack()])).toMatchObject({ code: 1, err });
});

it("salvage reads what is left of a snapshot in zstd", async () => {
  fs.writeFileSync("cut.zst", inFrames(snapshot).subarray(0, -2));
  await run(["salvage", "cut.zst", "--output", "salvaged.db"]);
  expect(await run(["get", "salvaged.db", "/key"])).toMatchObject({ code: 0, out: "/key\nvalue\n" });
});
