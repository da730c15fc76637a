// The JSON in which `etcdutl` on a member's host answers `etcdctl cluster`. Both are of the same release.

/** `check stopped` */
export interface StoppedAnswer {
  readonly isStopped: boolean;
  /** Of etcd-ts. */
  readonly release: string;
}

/** `check member` */
export interface MemberAnswer {
  readonly isRunning: boolean;
  /** Absent if the directory has no member, or does not tell which. */
  readonly member?: { readonly id: string; readonly name: string; readonly peerURLs: readonly string[] } | undefined;
  /** Absent if its database cannot be read. */
  readonly revision?: number | undefined;
  /** All that the directory knows. */
  readonly members: readonly {
    readonly id: string;
    readonly name: string;
    readonly isLearner: boolean;
    readonly peerURLs: readonly string[];
    readonly clientURLs: readonly string[];
  }[];
}

/** The values that are stored with one key, and that the configuration treats alike. */
export interface EncryptionGroup {
  /** Such as `aescbc:v1:key1`, or `identity`. */
  readonly key: string;
  /** `unknown` means that only the KMS can tell. */
  readonly state: "readable" | "unknown" | "missing key" | "wrong key";
  readonly secrets: number;
  readonly otherObjects: number;
  /** The keys in etcd of the values that cannot be read. */
  readonly unreadable: readonly string[];
}

/** `check encryption` */
export interface EncryptionAnswer {
  readonly groups: readonly EncryptionGroup[];
}

/** One restore command for all machines. It comes from a single dry run, so that they form one cluster. */
export interface AnyMachinePlan {
  /** Sorted. */
  readonly members: readonly string[];
  /** All but `--data-dir`. */
  readonly flags: readonly string[];
  readonly walDir?: string | undefined;
  /** For `doctor --restored`. */
  readonly restored: string;
  readonly dropsShortLeases: boolean;
}

export interface DataSummary {
  readonly revision?: number | undefined;
  readonly currentKeys?: number | undefined;
}

/** `snapshot restore --replace --print-commands --any-machine` */
export interface PlanAnswer {
  readonly anyMachine: AnyMachinePlan;
  readonly snapshotData: DataSummary;
  readonly oldData?: DataSummary | undefined;
}

/** A member as a cluster lists it. Its ID is in hexadecimal. */
export interface ListedMember {
  readonly id: string;
  readonly name: string;
  readonly isLearner: boolean;
  readonly peerUrls: readonly string[];
  readonly clientUrls: readonly string[];
}

/** What a host must know of a snapshot that it does not have yet. */
export interface SnapshotOutline {
  readonly members: readonly ListedMember[];
  /** Of the restored database. */
  readonly databaseBytes: number;
  /** 0 if the snapshot is not packed. */
  readonly unpackedBytes: number;
}

/** With this argument, a {@link RestoreStep} and the command line of a restore, etcdutl takes only that step of it. */
export const STEP_ARGUMENT = "__step";

export type RestoreStep =
  /** Prints a {@link PlanAnswer}, with the snapshot's `outline`. */
  | { readonly name: "plan" }
  /** Prints a {@link MemberState}. */
  | { readonly name: "state" }
  /** Also checks the old data, and with an outline the room. `copyBytes` is the size of a snapshot that has yet to arrive. */
  | { readonly name: "check"; readonly outline: SnapshotOutline | undefined; readonly copyBytes: number }
  /** Prints a {@link BuiltAnswer}. Of the steps after the plan, only this one reads the snapshot. */
  | { readonly name: "build"; readonly isBeforeStop: boolean }
  /** Prints a {@link ReplacedAnswer}. */
  | { readonly name: "exchange" }
  /** Removes what was built. It needs no command line. */
  | { readonly name: "discard"; readonly dataDir: string; readonly walDir: string };

/** A host's member, compared with a plan. */
export interface MemberState {
  readonly name: string;
  readonly dataDir: string;
  /** `served` means that etcd has run on the plan's result. */
  readonly state: "old" | "none" | "restored" | "served";
  /** The ID in its WAL, if that can be read. */
  readonly memberId?: string | undefined;
  /** An exchange has moved the old member away, and was then cut off. */
  readonly isInterrupted?: boolean | undefined;
  /** The disk has room for the new member only once no etcd runs on it. */
  readonly needsStopToBuild?: boolean | undefined;
}

export interface BuiltAnswer {
  /** Nothing was built, for lack of room beside a running member. */
  readonly needsStopToBuild?: boolean | undefined;
  readonly droppedKeys?: number | undefined;
}

/** Each continues a sentence that names the member. */
export const MEMBER_STATES = {
  old: "will be replaced, and its old data is kept",
  none: "HAS NO MEMBER: continue only if this disk is new, and etcd uses this directory",
  restored: "is restored already",
  served: "is restored already",
} as const;

export interface ReplacedAnswer {
  readonly keptDir?: string | undefined;
  readonly earlierKeptDir?: string | undefined;
}

/** With this argument and a {@link JoinRequest}, etcdutl writes a new member, and prints a {@link ReplacedAnswer}. */
export const JOIN_ARGUMENT = "__join";

/** IDs are in hexadecimal. */
export interface JoinRequest {
  /** Saved from a member that had applied the entry `index`, in the term `term`, which has not ended meanwhile. */
  readonly snapshot: string;
  readonly index: number;
  readonly term: number;
  readonly dataDir: string;
  /** Empty if the WAL is in the data directory. */
  readonly walDir: string;
  readonly clusterId: string;
  readonly memberId: string;
  /** As the cluster lists them, with the new one. */
  readonly members: readonly ListedMember[];
}

/** With this argument and a path, etcdutl writes its input to that file. The input is compressed with zstd. */
export const RECEIVE_ARGUMENT = "__receive";
/** With this argument and a path, etcdutl prints the SHA-256 of that file in hexadecimal. */
export const SHA256_ARGUMENT = "__sha256";

/** `defrag` */
export interface DefragAnswer {
  readonly beforeBytes: number;
  readonly afterBytes: number;
}

/**
 * With this argument, a data directory, a WAL directory and the revisions of the other hosts, etcdutl prints a line for
 * the comparison, or nothing.
 */
export const TRACE_ARGUMENT = "__trace";
/** With this argument and a request of {@link ComparisonAnswer.unread}, etcdutl prints what to append to that line. */
export const ENTRIES_ARGUMENT = "__entries";
/**
 * With this argument, etcdutl reads such lines, and prints a {@link ComparisonAnswer}. For each line, a further argument has
 * the commit index that its member had reported before any directory was read, or `Infinity` if it had no leader.
 */
export const COMPARE_ARGUMENT = "__compare";

/** One data directory. */
export interface ComparedCopy {
  /** The position of its line. */
  readonly at: number;
  /** As in `etcdutl inspect`. */
  readonly problem?: "damaged" | "other cluster" | "removed" | "learner" | "empty" | "outdated" | undefined;
  /** No fact shows that the cluster's newest copy has this one's writes. */
  readonly isUnproven: boolean;
  /** The end of its log. */
  readonly lastTerm: number;
  readonly lastIndex: number;
  /** Of its database. */
  readonly sizeBytes: number;
  readonly alarms: readonly { readonly alarm: string; readonly memberId: string }[];
  readonly isAuthEnabled: boolean;
}

/** The directories that have one history. Each is named by the position of its line. */
export interface ComparedCluster {
  readonly id?: string | undefined;
  /** The one with the newest data, even if that is damaged, or a learner's. */
  readonly source: number;
  /** An intact database that the WAL of a damaged source continues. */
  readonly base?: { readonly copy: number; readonly database: string } | undefined;
  /** False only if it has never had one. */
  readonly hasKeys: boolean;
  readonly members: MemberAnswer["members"];
  readonly copies: readonly ComparedCopy[];
}

export interface ComparisonAnswer {
  readonly clusters: readonly ComparedCluster[];
  /** Set in the place of any cluster if lines lack WAL entries that are compared: their positions, and what to ask their hosts. */
  readonly unread?: readonly { readonly at: number; readonly request: string }[];
}

/** `salvage` */
export interface SalvageAnswer {
  readonly verdict: "complete" | "doubtful";
  readonly isOnlyUncommitted: boolean;
  readonly loss: string;
  readonly doubts: readonly string[];
  readonly revision: number;
  readonly v2Keys: number;
}
