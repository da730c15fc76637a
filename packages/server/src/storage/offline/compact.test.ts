import fs from "node:fs";
import { afterEach, describe, expect, it } from "vitest";
import { revisionKey } from "../schema/revision.ts";
import { plain, removeFolders, restoreOptions, temporaryFolder, writeSnapshotFile } from "../testing/small-members.ts";
import { restoreSnapshot } from "./restore.ts";

afterEach(removeFolders);

describe.each([
  { damage: "a row's revision is too high", from: 10, to: 2 ** 24 + 10 },
  { damage: "the last row's revision is too low", from: 60, to: 28 },
])("$damage", ({ from, to }) => {
  it.each([
    { name: "a bump", flags: { bumpRevision: 1000n, markCompacted: true } },
    { name: "a compaction", flags: { compacts: true } },
    { name: "a dry run", flags: { compacts: true, isDryRun: true } },
  ])("a restore with $name refuses rows after the latest revision", async ({ flags }) => {
    const options = restoreOptions(temporaryFolder(), { ...flags, skipHashCheck: true, files: plain() });
    await writeSnapshotFile(options.snapshotPath, false);
    const bytes = fs.readFileSync(options.snapshotPath);
    bytes.set(revisionKey(to, 0), bytes.indexOf(revisionKey(from, 0)));
    fs.writeFileSync(options.snapshotPath, bytes);
    await expect(restoreSnapshot(options)).rejects.toThrow(/is damaged: keys out of order.*etcdutl salvage/);
    expect(fs.existsSync(options.dataDir)).toBe(false);
  });
});
