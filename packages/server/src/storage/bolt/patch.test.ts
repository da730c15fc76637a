import path from "node:path";
import { afterEach, expect, it } from "vitest";
import { systemFiles } from "../file-system.ts";
import { copyRows } from "../pages/rows.ts";
import { boltContent, removeFolders, temporaryFolder, writeSnapshotFile } from "../testing/small-members.ts";
import { patchBuckets } from "./patch.ts";
import { openBolt } from "./reader.ts";

afterEach(removeFolders);

it("patchBuckets() grows a bucket beyond a page and shrinks it again", async () => {
  const file = path.join(temporaryFolder(), "db");
  await writeSnapshotFile(file, false);
  const before = boltContent(file);
  const keys = Array.from({ length: 50 }, (_, i) => Buffer.from(`added ${i}`));
  for (const value of [Buffer.alloc(300, 1), null]) {
    await patchBuckets(
      file,
      keys.map((key) => ["members", key, value]),
      systemFiles,
    );
    using bolt = openBolt(file);
    expect(bolt.check()).toEqual([]);
    expect(copyRows(bolt.cursor("members")).filter(([, stored]) => stored.length === 300)).toHaveLength(value ? 50 : 0);
  }
  expect(boltContent(file)).toEqual(before);
});
