/**
 * `snapshot restore --all`: creates the data directories of all members of a cluster in one folder. A new folder gets
 * its final name once all of them are complete. An existing one may be a mount point, so they are moved into it then.
 * Either way, directories of different runs are never mixed.
 */
import path from "node:path";
import { OfflineError } from "../convert/errors.ts";
import { FreshMember, UNFINISHED } from "./fresh-member.ts";
import { parseInitialCluster, resolveInitialCluster } from "./initial-cluster.ts";
import { jobOf } from "../convert/job.ts";
import { checkMember, requireEmpty, type Restored, type RestoreOptions, type Room, writeMember } from "./restore.ts";
import { pathExists } from "../file-system.ts";

/** `dataDir` is the new folder. */
export type ClusterRestoreOptions = Omit<RestoreOptions, "name" | "initialAdvertisePeerUrls" | "walDir">;

export async function restoreCluster(options: ClusterRestoreOptions) {
  const { backend, isDryRun = false } = options;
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
  const roomIn = (parent: string): Room => ({ dir: path.join(parent, first[0]), count: cluster.length });
  const restore = (member: typeof first, parent: string, restored?: Restored): Promise<Restored> =>
    writeMember(optionsOf(member, parent), roomIn(parent), restored);
  const resultOf = ({ clusterId, revision, members, dbSize, alarms, droppedAlarms, pendingChown }: Restored) => {
    const inGivenOrder = cluster.flatMap(([name]) => members.filter((member) => member.name === name));
    const withDirs = inGivenOrder.map((member) => ({ ...member, dataDir: path.join(options.dataDir, member.name) }));
    const pending = pendingChown && { ...pendingChown, dirs: [options.dataDir] };
    return {
      clusterId,
      revision,
      backend,
      dbSize,
      alarms,
      members: withDirs,
      pendingChown: pending,
      ...(droppedAlarms && { droppedAlarms }),
    };
  };
  if (isDryRun) return resultOf(await checkMember(optionsOf(first, dataDir), roomIn(dataDir)));
  // Fails before anything is created if the description of the cluster is wrong.
  await resolveInitialCluster(optionsOf(first, dataDir));

  const { files, signal } = jobOf(options);
  const content = cluster.map(([name]) => name);
  const name = path.basename(dataDir);
  const [parent, names] = pathExists(dataDir)
    ? [dataDir, { final: "", unfinished: UNFINISHED, content, moved: content }]
    : [path.dirname(dataDir), { final: name, unfinished: `${name}.restoring`, content }];
  const fresh = new FreshMember({ dataDir: parent, walDir: "" }, files, names);
  fresh.requireWritable();
  await fresh.removeLeftovers();
  return fresh.withCleanup(async () => {
    await fresh.begin();
    const restored = await restore(first, fresh.unfinished);
    // All copies must have ended before a failure removes their directories.
    const copies = await Promise.allSettled(cluster.slice(1).map((each) => restore(each, fresh.unfinished, restored)));
    for (const copy of copies) if (copy.status === "rejected") throw copy.reason;
    signal?.throwIfAborted();
    await fresh.finish();
    return resultOf(restored);
  });
}
