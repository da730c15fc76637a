// The data that `snapshot restore --replace` sets aside, and the commands that must not replace it.
import { ERROR, ExitError, report, warning } from "@etcd-ts/cli";
import type { MemberState } from "@etcd-ts/cli/operations";
import {
  type Access,
  accessOf,
  computeMemberId,
  findOldMember,
  type Member,
  type ReplacedFiles,
} from "@etcd-ts/server/storage";
import { revisionOf, wasBumpedTo } from "../../../database.ts";
import { sourceName } from "../../../snapshot-input.ts";
import type { LocalMember } from "./members.ts";
import { isPrintedCommand, type Options } from "./options.ts";
import type { Restore } from "./source.ts";
import { datedName } from "@etcd-ts/formats/publish";

/** Any part of it may be unreadable. */
export interface OldData {
  readonly memberDir: string;
  readonly database: string | undefined;
  readonly revision: number | undefined;
  /** If it is a restore that etcd has never used: the revision of the data from before that. */
  readonly keptRevision?: number | undefined;
  readonly members: readonly Member[];
  readonly own: Member | undefined;
  /** The highest index in its files. */
  readonly lastIndex: number;
  /** Whether it has never had data. */
  readonly isEmpty?: boolean;
  /** Whether its database has entries beyond the end of its WAL. */
  readonly isLogBehind?: boolean | undefined;
  readonly served: ServedData;
  /** The files that have that data. */
  readonly servedFiles: ReplacedFiles;
}

/** The data that clients have last seen. After a restore that etcd has never used, it is what that restore has kept. */
export interface ServedData extends Pick<OldData, "members" | "own"> {
  readonly database?: string | undefined;
  readonly access: Access | undefined;
  readonly v2Keys: readonly string[];
}

export const generateToken = (): string => `${datedName("restored-", Date.now())}-${crypto.randomUUID().slice(0, 8)}`;

/** Matches a token that no cluster had before its commands were printed. */
export const GENERATED_TOKEN = /^restored-\d{8}T\d{6}Z-[0-9a-f]{8}/;

export async function readOldData({ dataDir, walDir = "", snapshotName }: Options): Promise<OldData | undefined> {
  const found = await findOldMember({ dataDir, walDir }, Date.now(), snapshotName);
  if (!found) return undefined;
  const { memberDir, database, members, lastIndex, state, served } = found;
  const revision = database === undefined ? undefined : revisionOf(database);
  const ownOf = (data: typeof served): Member | undefined => data.members.find(({ id }) => id === data.memberId);
  const access = served.database === undefined ? undefined : accessOf(served.database);
  return {
    memberDir,
    database,
    revision,
    keptRevision: served.database && served.database !== database ? revisionOf(served.database) : undefined,
    members,
    lastIndex,
    isEmpty: state === "empty",
    isLogBehind: found.isLogBehind,
    own: ownOf(found),
    served: { database: served.database, members: served.members, own: ownOf(served), access, v2Keys: served.v2Keys },
    servedFiles: { database: served.database, walDir: served.walDir, lastIndex: served.lastIndex },
  };
}

/** Returns whether the old data has the members that this very restore gives it. */
function isResult({ options: { token }, plan }: Restore, old: OldData, start: bigint): boolean {
  if (token === undefined) return false;
  const ids = [...plan.members.urlsByName.values()].map((urls) => computeMemberId(urls, { token }));
  if (!old.members.some(({ id }) => ids.includes(id))) return false;
  // The cluster may have had a typed token all along.
  if (GENERATED_TOKEN.test(token)) return true;
  return plan.bump.value > 0n && old.database !== undefined && wasBumpedTo(old.database, Number(start));
}

/** Returns whether etcd has added to the result of this very restore, which writes one entry for each member. */
const hasRunOnResult = (context: Restore, old: OldData, start: bigint): boolean =>
  old.lastIndex > context.plan.members.urlsByName.size && isResult(context, old, start);

/** Returns whether both the WAL, which names the member, and the database come from this very command. */
function isRestoredAlready(context: Restore, local: LocalMember): boolean {
  const { options, plan, old } = context;
  const start = (options.snapshotRevision ?? 0n) + plan.bump.value;
  const id = computeMemberId(local.peerUrls.value.split(","), { token: plan.token.value });
  return old?.own?.id === id && (old.revision ?? 0) >= start && isResult(context, old, start);
}

/** Compares this machine's member with the result of a printed command. */
export function stateOfMember(context: Restore): MemberState["state"] {
  const { plan, old } = context;
  if (!old) return "none";
  if (!plan.local || !isRestoredAlready(context, plan.local)) return "old";
  // The restore writes one entry for each member.
  return old.lastIndex > plan.members.urlsByName.size ? "served" : "restored";
}

/** Refuses a printed command that meets another snapshot, its own result, or a cluster that has been restored since. */
export function checkAgainstOldData(context: Restore, snapshotRevision: number): void {
  const { io, options, old } = context;
  const { bump } = context.plan;
  const isPrinted = isPrintedCommand(options);
  if (isPrinted && options.snapshotRevision !== BigInt(snapshotRevision)) {
    throw new ExitError(
      ERROR,
      `${sourceName(options.snapshotName)} has revision ${snapshotRevision}, but this command is for a snapshot with revision ` +
        `${options.snapshotRevision}: copy the same snapshot to every machine`,
    );
  }
  if (!old) return;
  const start = BigInt(snapshotRevision) + bump.value;
  // No client has seen the revision of a member that ran the command of another output, and so found no quorum.
  const isUnused = isPrinted && old.members.length > 1 && old.lastIndex === old.members.length;
  const seen = Math.max(isUnused ? 0 : (old.revision ?? 0), old.keptRevision ?? 0);
  const goesBack = bump.value > 0n && start < seen;
  if (hasRunOnResult(context, old, start)) {
    const text = `this command has restored ${old.memberDir} already, and etcd has run on the result`;
    if (isPrinted || goesBack) {
      throw new ExitError(
        ERROR,
        `${text}. Nothing was changed: start etcd. To restore the whole cluster again, get new commands from a dry run without --bump-revision`,
      );
    }
    if (old.members.length > 1)
      report(io.err, warning(`${text}. Restore all other members again too, before you start this one.`));
  }
  if (!goesBack) return;
  throw new ExitError(
    ERROR,
    `--bump-revision ${bump.value} leads to revision ${start}, below the revision ${seen} of the old data, ` +
      "so clients would miss changes: run the command without --bump-revision and --initial-cluster-token",
  );
}
