/**
 * `snapshot restore --all`: creates the data directories of all members of a cluster in one folder. A new folder gets
 * its final name once all of them are complete. An existing one may be a mount point, so they are moved into it then.
 * Either way, directories of different runs are never mixed.
 */
import fs from "node:fs";
import path from "node:path";
import { OfflineError } from "../convert/errors.ts";
import { FreshMember, UNFINISHED } from "./fresh-member.ts";
import { parseInitialCluster } from "./initial-cluster.ts";
import { jobOf } from "../convert/job.ts";
import type { PendingChown } from "./ownership.ts";
import { requireEmpty, type RestoreOptions, restoreSnapshot } from "./restore.ts";
import { bytesToWrite, requireSpace } from "./space.ts";
import { kindOfFile } from "../convert/store.ts";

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
  requireEmpty({ dataDir, walDir: "" });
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
  const { clusterId, revision, members, dbSize, alarms } = await restoreSnapshot({
    ...optionsOf(first, dataDir),
    isDryRun: true,
  });
  const inGivenOrder = cluster.flatMap(([name]) => members.filter((member) => member.name === name));
  const withDirs = inGivenOrder.map((member) => ({ ...member, dataDir: path.join(options.dataDir, member.name) }));
  const result = { clusterId, revision, backend, dbSize, alarms, members: withDirs };
  const perMember =
    backend === "bbolt" ? dbSize : bytesToWrite({ path: snapshotPath, from: kindOfFile(snapshotPath), to: backend });
  requireSpace(dataDir, cluster.length * perMember, options);
  if (isDryRun) return { ...result, pendingChown: undefined };

  const { files, signal } = jobOf(options);
  const content = cluster.map(([name]) => name);
  const name = path.basename(dataDir);
  const [parent, names] = fs.existsSync(dataDir)
    ? [dataDir, { final: "", unfinished: UNFINISHED, content, moved: content }]
    : [path.dirname(dataDir), { final: name, unfinished: `${name}.restoring`, content }];
  const fresh = new FreshMember({ dataDir: parent, walDir: "" }, files, names);
  await fresh.removeLeftovers();
  let pending: PendingChown | undefined;
  await fresh.withCleanup(async () => {
    await fresh.begin();
    for (const member of cluster) pending = (await restoreSnapshot(optionsOf(member, fresh.unfinished))).pendingChown;
    signal?.throwIfAborted();
    await fresh.finish();
  });
  return { ...result, pendingChown: pending && { ...pending, dirs: [options.dataDir] } };
}
