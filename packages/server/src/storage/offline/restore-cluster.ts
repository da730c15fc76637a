/**
 * `snapshot restore --all`: creates the data directories of all members of a cluster in a new folder. The folder gets
 * its final name once all of them are complete, so that directories of different runs are never mixed.
 */
import fs from "node:fs";
import path from "node:path";
import { isLockFile } from "../lock.ts";
import { OfflineError } from "./errors.ts";
import { FreshMember } from "./fresh-member.ts";
import { parseInitialCluster } from "./initial-cluster.ts";
import { jobOf } from "./job.ts";
import { requireEmpty, type RestoreOptions, restoreSnapshot } from "./restore.ts";
import { bytesToWrite, requireSpace } from "./space.ts";
import { kindOfFile } from "./store.ts";

/** `dataDir` is the new folder. */
export type ClusterRestoreOptions = Omit<RestoreOptions, "name" | "initialAdvertisePeerUrls" | "walDir">;

export async function restoreCluster(options: ClusterRestoreOptions) {
  const { snapshotPath, backend, isDryRun = false } = options;
  const dataDir = path.resolve(options.dataDir);
  const cluster = [...parseInitialCluster(options.initialCluster)];
  for (const [name] of cluster) {
    if (name === "" || name === "." || name === ".." || /[/\\]/.test(name)) {
      throw new OfflineError(`member name ${JSON.stringify(name)} cannot be the name of a directory`);
    }
  }
  requireEmpty(dataDir);
  requireReplaceable(dataDir);
  const optionsOf = ([name, peerUrls]: (typeof cluster)[0], parent: string): RestoreOptions => ({
    ...options,
    name,
    initialAdvertisePeerUrls: peerUrls.join(","),
    dataDir: path.join(parent, name),
    walDir: "",
  });
  const [first] = cluster;
  if (!first) throw new OfflineError("the initial cluster has no members");
  // A dry run fails early, before anything is written, if the snapshot or the description of the cluster is wrong.
  const { clusterId, revision, members } = await restoreSnapshot({ ...optionsOf(first, dataDir), isDryRun: true });
  const inGivenOrder = cluster.flatMap(([name]) => members.filter((member) => member.name === name));
  const withDirs = inGivenOrder.map((member) => ({ ...member, dataDir: path.join(options.dataDir, member.name) }));
  const result = { clusterId, revision, backend, members: withDirs };
  const perMember = bytesToWrite({ path: snapshotPath, from: kindOfFile(snapshotPath), to: backend });
  requireSpace(dataDir, cluster.length * perMember, options);
  if (isDryRun) return result;

  const { files, signal } = jobOf(options);
  const names = { final: path.basename(dataDir), unfinished: `${path.basename(dataDir)}.restoring` };
  const parent = path.dirname(dataDir);
  const unfinished = path.join(parent, names.unfinished);
  requireOwnLeftovers(unfinished, new Set(cluster.map(([name]) => name)));
  const fresh = new FreshMember({ dataDir: parent, walDir: "" }, files, names);
  await fresh.removeLeftovers();
  await fresh.withCleanup(async () => {
    await fresh.begin();
    for (const member of cluster) await restoreSnapshot(optionsOf(member, unfinished));
    signal?.throwIfAborted();
    await fresh.finish();
  });
  return result;
}

/** Throws if the empty directory is a mount point, which the finished folder cannot replace by a rename. */
function requireReplaceable(dataDir: string): void {
  const present = fs.statSync(dataDir, { throwIfNoEntry: false });
  if (!present || present.dev === fs.statSync(path.dirname(dataDir)).dev) return;
  throw new OfflineError(`data-dir "${dataDir}" is a mount point: use a new directory inside it`);
}

/** Throws if an interrupted run's folder, which is about to be removed, has entries that a restore did not create. */
function requireOwnLeftovers(unfinished: string, names: ReadonlySet<string>): void {
  if (!fs.existsSync(unfinished)) return;
  const foreign = fs.readdirSync(unfinished).find((name) => !isLockFile(name) && !names.has(name));
  if (foreign !== undefined)
    throw new OfflineError(`${unfinished} contains files that this restore did not create: move or remove it`);
}
