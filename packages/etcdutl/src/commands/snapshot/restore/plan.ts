// Decides what a restore does. It reads nothing and prints nothing.
import { DEFAULT_MEMBER_NAME, DEFAULT_PEER_URL, DEFAULT_TOKEN } from "@etcd-ts/cli";
import type { Member } from "@etcd-ts/server/storage";
import {
  type Cluster,
  clusterOf,
  type Decided,
  chooseLocalMember,
  type LocalMember,
  type MemberList,
  memberLists,
} from "./members.ts";
import type { OldData } from "./old-data.ts";
import { isPrintedCommand, type Mode, type Options } from "./options.ts";
import { newRevision, type RevisionFacts } from "./revision.ts";

export interface Facts extends RevisionFacts {
  readonly snapshotMembers: readonly Member[];
  readonly old: Pick<OldData, "members" | "own"> | undefined;
  /** A token that no cluster has had. */
  readonly newToken: string;
  readonly isOfKubernetes?: boolean | undefined;
  /** Whether the snapshot has all writes of the old data. */
  readonly isAsNewAsOld?: boolean | undefined;
}

export interface Plan {
  readonly mode: Mode;
  /** Whether to print a command for each machine, and restore nothing here. */
  readonly printsCommands: boolean;
  readonly members: Cluster;
  /** The list that the members come from, and then those that it has overruled. */
  readonly lists: readonly MemberList[];
  /** The member of this machine; undefined for `all`, and if nothing tells which one that is. */
  readonly local: LocalMember | undefined;
  readonly token: Decided<string>;
  /** What is added to the snapshot's revision. Any bump also compacts the history. */
  readonly bump: Decided<bigint> & { readonly aheadUntilMs?: number | undefined };
  readonly dropsAlarms: Decided<boolean>;
  readonly dropsShortLeases: Decided<boolean>;
  /** Undefined if the plan does not depend on it. */
  readonly isOfKubernetes?: boolean | undefined;
}

const given = <T>(value: T | undefined): Decided<T> | undefined =>
  value === undefined ? undefined : { value, origin: "the flags" };
const byDefault = <T>(value: T): Decided<T> => ({ value, origin: "the default" });

/** Returns whether the plan will leave out the history, whatever the snapshot has. */
export const leavesOutHistory = ({ compacts, bumpRevision, mode }: Options): boolean =>
  compacts || (bumpRevision === undefined ? mode !== "single" : bumpRevision > 0n);

/** Returns undefined if neither the flags nor any data name the members. A flag always wins. */
export function planRestore(options: Options, facts: Facts): Plan | undefined {
  const { mode } = options;
  const { amount, aheadUntilMs } = newRevision(facts);
  const byClock: Plan["bump"] = { value: amount, origin: "the clock", aheadUntilMs };

  if (mode === "single") {
    const members = clusterOf(given(options.initialCluster) ?? byDefault(`${DEFAULT_MEMBER_NAME}=${DEFAULT_PEER_URL}`));
    // An API server needs the bump. But several members are restored one by one, perhaps with etcd's tool, and would
    // not agree on it.
    const needsBump = facts.isOfKubernetes && members.urlsByName.size === 1;
    return {
      mode,
      printsCommands: false,
      members,
      lists: [],
      local: {
        name: given(options.name) ?? byDefault(DEFAULT_MEMBER_NAME),
        peerUrls: given(options.peerUrls) ?? byDefault(DEFAULT_PEER_URL),
      },
      token: given(options.token) ?? byDefault(DEFAULT_TOKEN),
      bump: given(options.bumpRevision) ?? (needsBump ? byClock : byDefault(0n)),
      dropsAlarms: given(options.dropsAlarms) ?? byDefault(false),
      dropsShortLeases: given(options.dropsShortLeases) ?? byDefault(false),
      isOfKubernetes: facts.isOfKubernetes,
    };
  }

  const lists = memberLists(options.initialCluster, facts.old?.members ?? [], facts.snapshotMembers);
  if (!lists[0]) return undefined;
  const listed = clusterOf(lists[0]);
  const { local, members } =
    mode === "replace" ? chooseLocalMember(options, listed, facts.old?.own) : { local: undefined, members: listed };

  // --all and --replace raise the revision, unless --bump-revision is 0.
  const bump = given(options.bumpRevision) ?? byClock;

  // Several machines get equal members only if the command line fixes both the IDs and the revision.
  const isAlone = members.urlsByName.size === 1;
  const isFixed = options.token !== undefined && options.bumpRevision !== undefined;
  const needsAgreement = !isAlone && !isFixed;
  const printsCommands = options.printsCommands || (mode === "replace" && (needsAgreement || !local));

  // Members with one token form one cluster even if their revisions differ, so each revision gets its own token.
  const base = given(options.token) ?? byDefault(facts.newToken);
  const mayBeShared = printsCommands || options.token !== undefined;
  const token = needsAgreement && mayBeShared ? { ...base, value: `${base.value}-${bump.value}` } : base;

  // Only --replace drops the alarms by itself. It keeps them if the other machines may run the same command line with
  // a tool that keeps them, because members with different alarms apply different writes.
  const mayMixTools = !isAlone && isFixed;
  const dropsAlarms = given(options.dropsAlarms) ?? byDefault(mode === "replace" && !mayMixTools);

  // A former leader takes over if it finds its key again. But the holders of a lease may still run if no write is lost,
  // and at an unchanged revision no client would notice that a key is gone. A printed command has the flag if it needs it.
  const goesBack = bump.value > 0n && !facts.isAsNewAsOld;
  const isDecided = mayMixTools || isPrintedCommand(options);
  const dropsShortLeases = given(options.dropsShortLeases) ?? byDefault(goesBack && !isDecided);

  return { mode, printsCommands, members, lists, local, token, bump, dropsAlarms, dropsShortLeases };
}
