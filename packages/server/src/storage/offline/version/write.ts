/** The steps of a migration to another version. Each is atomic, and durable when it resolves. */
import { hexId, utf8Bytes } from "../../../lib/bytes.ts";
import type { Logger } from "../../../lib/log.ts";
import { ConfState, type Snapshot } from "../../../pb/raftpb.ts";
import { Environment, type Store } from "../../backend/environment.ts";
import { prepareEnvironmentFiles } from "../../backend/prepare.ts";
import { withSum } from "../../backend/sums.ts";
import { TABLES, type Table } from "../../backend/types.ts";
import { patchBuckets, type RowChange } from "../../bolt/patch.ts";
import { OfflineError } from "../../convert/errors.ts";
import type { Job } from "../../convert/job.ts";
import type { BackendKind } from "../../convert/member-dir.ts";
import { damageAsError } from "../../convert/store.ts";
import { requireCreatable } from "../../data-dir/access.ts";
import type { DataDirPaths } from "../../data-dir/data-dir.ts";
import { LmdbFileError } from "../../lmdb/format.ts";
import type { ClusterLog } from "../../members/log.ts";
import { hasV2Store } from "../../members/without-v2-store.ts";
import { compareIds, encodeV2Store, memberToJson } from "../../schema/index.ts";
import { clusterKeys, metaKeys } from "../../schema/meta.ts";
import { SnapStore } from "../../snap/index.ts";
import { openWalToAppend, type WalStart } from "../../wal/open.ts";
import { appliedRows, memberRow, quietOptions } from "../member-state.ts";
import { creatingLike, shareLike } from "../ownership.ts";
import { findLmdbDamage } from "../verify/lmdb-file.ts";
import type { Goal } from "./obstacles.ts";
import type { MemberState } from "./state.ts";
import { isAbove, storedText, V3_5, type Version, versionIn } from "../../members/version.ts";
import { pathExists } from "../../file-system.ts";

export interface Files {
  readonly paths: DataDirPaths;
  readonly file: string;
  readonly kind: BackendKind;
  readonly job: Job;
  readonly logger: Logger;
}

const writeOptions = ({ file, job, logger }: Files) =>
  quietOptions(logger, { ...job, files: creatingLike(file, job.files) });

/** Must precede a change of an LMDB file: the commit would overwrite a page that is listed as free by mistake. */
export function requireSoundPages(file: string): void {
  const damage = findLmdbDamage(file);
  if (damage?.extent !== "structure") return;
  if (!damage.isRewritable) throw damageAsError(file, new LmdbFileError(damage.problem));
  throw new OfflineError(
    `${file} has a damaged page: ${damage.problem}. Its rows are intact: run \`etcdutl defrag\`, and then this command again`,
  );
}

/** Keeps etcd from reading discarded entries after the raft snapshot, if it would. */
export async function hideDiscardedEntries(files: Files, { snapshot, showsDiscarded }: ClusterLog): Promise<void> {
  if (!snapshot || !showsDiscarded) return;
  await using wal = await openWalToAppend(files.paths.walDir, snapshot.metadata, writeOptions(files));
  await wal.saveSnapshot(snapshot.metadata);
  files.logger.info("began a new WAL segment, so that etcd does not read discarded entries");
}

/** Gives the member the true member table, and a raft snapshot at `at`. The version that it last ran still starts. */
export async function writeStartingPoint(
  files: Files,
  state: MemberState,
  { index, term }: WalStart,
  goal: Goal,
): Promise<void> {
  const { paths } = files;
  const { log, table } = state;
  const options = writeOptions(files);
  const isRecorded = index === log.snapshot?.metadata.index && !log.showsDiscarded;
  const snapshot = snapshotOf(state, { index, term }, goal);
  const wal = await openWalToAppend(paths.walDir, { index, term }, options);
  try {
    // etcd ignores a snapshot beyond the commit index, and exits on one beyond the database's index.
    if (log.hardState.commit < index) {
      const vote = log.hardState.term < term ? { term, vote: 0n } : log.hardState;
      await wal.save({ ...vote, commit: index }, []);
      await wal.sync();
    }
    const applied = index > table.index ? appliedRows({ index, term }) : [];
    await commit(files, [...memberChanges(state), ...applied.map((row) => ["meta", ...row] as const)]);
    await new SnapStore({ ...options, dir: paths.snapDir }).save(snapshot);
    if (!isRecorded) await wal.saveSnapshot(snapshot.metadata);
  } finally {
    await wal.close();
  }
}

function snapshotOf(
  { log, membership, store, clusterVersion, v2 }: MemberState,
  at: WalStart,
  { target, dropsV2Keys }: Goal,
): Snapshot {
  const ids = [...membership.members.keys()].sort(compareIds);
  const learners = ids.filter((id) => membership.members.get(id)?.isLearner);
  const confState = ConfState.create({ voters: ids.filter((id) => !learners.includes(id)), learners });
  // The raft snapshot of a restored member has no version, so that the new cluster decides its own.
  const isSame = hasV2Store(log.snapshot) && at.index === log.snapshot.metadata.index;
  const version = isSame ? versionIn(store.version) : clusterVersion;
  const keepsV2Keys = !isAbove(target, V3_5) && !dropsV2Keys && !v2.hasWrites;
  const data = encodeV2Store({
    ...membership,
    version: version && storedText(isAbove(version, target) ? target : version),
    foreign: keepsV2Keys ? store.foreign : {},
  });
  return { data, metadata: { ...at, confState } };
}

function memberChanges({ table, membership: { members, removed } }: MemberState): RowChange<Table>[] {
  const changes: RowChange<Table>[] = [];
  const keyOf = (id: bigint): Uint8Array => utf8Bytes(hexId(id));
  for (const id of table.members.keys()) if (!members.has(id)) changes.push(["members", keyOf(id), null]);
  for (const member of members.values()) {
    const row = table.members.get(member.id);
    if (!row || memberToJson(row) !== memberToJson(member)) changes.push(["members", ...memberRow(member)]);
    if (table.removed.has(member.id)) changes.push(["members_removed", keyOf(member.id), null]);
  }
  for (const id of removed)
    if (!table.removed.has(id)) changes.push(["members_removed", keyOf(id), utf8Bytes("removed")]);
  return changes;
}

/** Sets the storage version. With `state`, also lowers the cluster version; etcd raises that by itself. */
export function writeVersions(files: Files, target: Version, state?: MemberState): Promise<void> {
  const text = utf8Bytes(storedText(target));
  const changes: RowChange<Table>[] = [["meta", metaKeys.storageVersion, isAbove(target, V3_5) ? text : null]];
  if (isAbove(state?.clusterVersion, target)) changes.push(["cluster", clusterKeys.version, text]);
  if (isAbove(state?.downgradeTarget, target)) changes.push(["cluster", clusterKeys.downgrade, null]);
  return commit(files, changes);
}

async function commit({ file, kind, job }: Files, changes: readonly RowChange<Table>[]): Promise<void> {
  if (changes.length === 0) return;
  if (kind === "bbolt") return patchBuckets(file, changes, job.files);
  if (!pathExists(`${file}-lock`)) requireCreatable(file, `${file}-lock`);
  prepareEnvironmentFiles(file);
  shareLike(file, `${file}-lock`);
  const environment = new Environment({ path: file });
  try {
    environment.root.transactionSync(() => {
      for (const [bucket, key, value] of changes) {
        const table = environment.stores[TABLES.indexOf(bucket)] as Store;
        if (value === null) table.removeSync(key);
        else table.putSync(key, table.sumBytes > 0 ? withSum(key, value) : value);
      }
    }, 2);
  } finally {
    await environment.close();
  }
}
