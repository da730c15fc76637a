import fs from "node:fs";
import { afterEach, expect, it, vi } from "vitest";
import { OfflineError } from "../convert/errors.ts";
import { durabilityProblems } from "../testing/durability.ts";
import { plain, removeFolders, restoreOptions, temporaryFolder, writeSnapshotFile } from "../testing/small-members.ts";
import { restoreCluster } from "./restore-cluster.ts";

afterEach(removeFolders);

async function staged() {
  const folder = temporaryFolder();
  const options = { ...restoreOptions(folder, { backend: "bbolt" }), files: plain() };
  await writeSnapshotFile(options.snapshotPath);
  return { folder, options };
}

it("restoreCluster() syncs the database of each member, also one that it has copied", async () => {
  const { options } = await staged();
  await restoreCluster(options);
  const { operations } = options.files;
  expect(durabilityProblems(operations)).toEqual([]);
  expect(operations).toContainEqual(expect.stringMatching(/^sync .*\/b\/.*\/db$/));
});

it("restoreCluster() fails and leaves no member if the copy for a later member fails", async () => {
  const { folder, options } = await staged();
  const { files } = options;
  const open = files.open.bind(files);
  files.open = (name, ...rest) => (/\/b\/.*\/db$/.test(name) ? Promise.reject(new Error("full")) : open(name, ...rest));
  await expect(restoreCluster(options)).rejects.toThrow("full");
  expect(fs.readdirSync(folder)).toEqual(["s.db"]);
});

it("restoreCluster() refuses a cluster without members", async () => {
  const { options } = await staged();
  await expect(restoreCluster({ ...options, initialCluster: "" })).rejects.toThrow(OfflineError);
});

it("restoreCluster() logs the same revisions for each member", async () => {
  const { options } = await staged();
  const info = vi.fn();
  await restoreCluster({ ...options, bumpRevision: 5n, markCompacted: true, logger: { ...options.logger, info } });
  const bumps = info.mock.calls.flatMap(([message, fields]) => (message === "bumping latest revision" ? fields : []));
  expect(bumps).toEqual(Array(2).fill({ "latest-revision": 60, "bump-amount": 5n, "new-latest-revision": 65 }));
});
