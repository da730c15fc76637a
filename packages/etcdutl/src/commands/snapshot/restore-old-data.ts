// The data that `snapshot restore --replace` sets aside, and the commands that must not replace it.
import { ERROR, ExitError } from "@etcd-ts/cli";
import { computeMemberId, type Member, parseInitialCluster } from "@etcd-ts/server/storage";
import { findOldMember } from "@etcd-ts/server/tools";
import type { CommandContext } from "../../context.ts";
import { revisionOf, wasBumpedTo } from "../../database.ts";
import { sourceName } from "../../snapshot-input.ts";
import { type ClusterPlan, isGenerated } from "./restore-commands.ts";

/** Any part of it may be unreadable. */
export interface OldData {
  readonly memberDir: string;
  readonly database: string | undefined;
  readonly revision: number | undefined;
  readonly members: readonly Member[];
  readonly own: Member | undefined;
  /** The highest index in its files. */
  readonly lastIndex: number;
  /** Whether it has never had data. */
  readonly isEmpty?: boolean;
}

export type ReplacePlan = ClusterPlan & { readonly snapshotRevision: number };

export const dirsOf = ({ flags }: CommandContext) => ({
  dataDir: flags.string("data-dir"),
  walDir: flags.string("wal-dir"),
});

export async function readOldData(context: CommandContext): Promise<OldData | undefined> {
  const found = await findOldMember(dirsOf(context), Date.now());
  if (!found) return undefined;
  const { memberDir, database, members, memberId, lastIndex, state } = found;
  const revision = database === undefined ? undefined : revisionOf(database);
  return {
    memberDir,
    database,
    revision,
    members,
    lastIndex,
    isEmpty: state === "empty",
    own: members.find(({ id }) => id === memberId),
  };
}

/** Returns whether the old data is the result of this very restore, and etcd has added to it. */
function hasRunOnResult(plan: ReplacePlan, old: OldData): boolean {
  const { initialClusterToken: token, bump, snapshotRevision } = plan;
  const ids = [...parseInitialCluster(plan.initialCluster).values()].map((urls) => computeMemberId(urls, { token }));
  // A restore writes one entry for each member.
  if (old.lastIndex <= ids.length || !old.members.some(({ id }) => ids.includes(id))) return false;
  // The cluster may have had a typed token all along.
  const start = snapshotRevision + Number(bump.amount);
  return isGenerated(token) || (bump.amount > 0n && old.database !== undefined && wasBumpedTo(old.database, start));
}

/** Refuses a printed command that meets another snapshot, its own result, or a cluster that has been restored since. */
export function checkAgainstOldData({ flags, io }: CommandContext, plan: ReplacePlan, old: OldData | undefined): void {
  const { snapshotName, snapshotRevision, bump } = plan;
  const isPrinted = flags.changed("snapshot-revision");
  if (isPrinted && flags.number("snapshot-revision") !== snapshotRevision) {
    throw new ExitError(
      ERROR,
      `${sourceName(snapshotName)} has revision ${snapshotRevision}, but this command is for a snapshot with revision ` +
        `${flags.text("snapshot-revision")}: copy the same snapshot to every machine`,
    );
  }
  if (!old) return;
  const start = BigInt(snapshotRevision) + bump.amount;
  // No client has seen the revision of a member that ran the command of another output, and so found no quorum.
  const isUnused = isPrinted && old.members.length > 1 && old.lastIndex === old.members.length;
  const goesBack = bump.amount > 0n && start < (old.revision ?? 0) && !isUnused;
  if (hasRunOnResult(plan, old)) {
    const text = `this command has restored ${old.memberDir} already, and etcd has run on the result`;
    if (isPrinted || goesBack) {
      throw new ExitError(
        ERROR,
        `${text}. Nothing was changed: start etcd. To restore the whole cluster again, get new commands from a dry run without --bump-revision`,
      );
    }
    if (old.members.length > 1)
      io.err.write(`Warning: ${text}. Restore all other members again too, before you start this one.\n`);
  }
  if (!goesBack) return;
  throw new ExitError(
    ERROR,
    `--bump-revision ${bump.amount} leads to revision ${start}, below the revision ${old.revision} of the old data, ` +
      "so clients would miss changes: run the command without --bump-revision and --initial-cluster-token",
  );
}
