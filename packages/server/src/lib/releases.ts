/**
 * The releases of etcd that a member can act as, and everything that differs between them. Each row names what its
 * release changes; a new release is one more row.
 */
import { ETCD_VERSION } from "./version.ts";

export interface Release {
  /** `3.6`: the value of `--emulated-version`, and the cluster and storage version without their `.0`. */
  readonly name: string;
  /** Reported in Status, `/version` and metrics. */
  readonly serverVersion: string;
  /** Whether the database has `meta/storageVersion`. Status, `/version` and Snapshot then report it. */
  readonly hasStorageVersion: boolean;
  /** Requests that put member attributes and the cluster version into the log. */
  readonly clusterRequests: "v2" | "v3";
  /** Whether etcd of this release applies a v2 request; otherwise it exits. */
  readonly appliesV2Requests: boolean;
  /** Whether Status has the quota and the downgrade, HashKV its revision, and Downgrade a version without patch. */
  readonly hasExtendedMaintenance: boolean;
  /** Whether lease checkpoints are stored even without the feature gate `LeaseCheckpointPersist`. */
  readonly persistsCheckpoints: boolean;
  /** gRPC code with which a learner refuses a call. */
  readonly learnerCode: "Unavailable" | "FailedPrecondition";
  /** Whether AuthStatus needs neither the root role nor a login. */
  readonly isAuthStatusPublic: boolean;
  /** Whether Defragment, Hash, HashKV and Snapshot refuse a caller with code 2 and the auth store's own texts. */
  readonly hasInternalAuthErrors: boolean;
  /** Whether a CORRUPT alarm has the ID of the member whose data differs, and not 0. */
  readonly namesCorruptMember: boolean;
  /** Gates that the release reports, and whose defaults apply. */
  readonly featureGates: readonly string[];
  /** Metrics that the oldest release lacks. */
  readonly metrics: readonly string[];
}

const OLDEST = {
  name: "3.5",
  serverVersion: ETCD_VERSION,
  hasStorageVersion: false,
  clusterRequests: "v2",
  appliesV2Requests: true,
  hasExtendedMaintenance: false,
  persistsCheckpoints: false,
  learnerCode: "Unavailable",
  isAuthStatusPublic: false,
  hasInternalAuthErrors: true,
  namesCorruptMember: false,
  featureGates: [],
  metrics: [],
} as const satisfies Release;

/** Values replace those of the release before; lists add to them. */
const CHANGES = [
  {
    name: "3.6",
    serverVersion: "3.6.14",
    hasStorageVersion: true,
    clusterRequests: "v3",
    hasExtendedMaintenance: true,
    persistsCheckpoints: true,
    learnerCode: "FailedPrecondition",
    hasInternalAuthErrors: false,
    namesCorruptMember: true,
    featureGates: [
      "CompactHashCheck",
      "InitialCorruptCheck",
      "LeaseCheckpoint",
      "LeaseCheckpointPersist",
      "SetMemberLocalAddr",
      "StopGRPCServiceOnDefrag",
      "TxnModeWriteWithSharedBuffer",
    ],
    metrics: ["etcd_network_known_peers", "etcd_server_feature_enabled", "etcd_server_range_duration_seconds"],
  },
  {
    name: "3.7",
    serverVersion: "3.7.1",
    appliesV2Requests: false,
    isAuthStatusPublic: true,
    featureGates: ["FastLeaseKeepAlive", "PriorityRequest"],
    metrics: [
      "etcd_debugging_server_watch_send_loop_control_stream_duration_seconds",
      "etcd_debugging_server_watch_send_loop_progress_duration_seconds",
      "etcd_debugging_server_watch_send_loop_watch_stream_duration_per_event_seconds",
      "etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds",
      "etcd_server_request_duration_seconds",
    ],
  },
] as const satisfies readonly Partial<Release>[];

/** Oldest first. */
export const RELEASES: readonly Release[] = CHANGES.reduce<Release[]>(
  (releases, change: Partial<Release>) => {
    const last = releases.at(-1) ?? OLDEST;
    const featureGates = [...last.featureGates, ...(change.featureGates ?? [])];
    const metrics = [...last.metrics, ...(change.metrics ?? [])];
    releases.push({ ...last, ...change, featureGates, metrics });
    return releases;
  },
  [OLDEST],
);

export const OLDEST_RELEASE: Release = OLDEST;
export const NEWEST_RELEASE: Release = RELEASES.at(-1) ?? OLDEST;

/** Values of `--emulated-version`. With `auto`, a member acts as the release of its cluster. */
export const EMULATED_VERSIONS = ["auto", OLDEST.name, ...CHANGES.map(({ name }) => name)] as const;
export type EmulatedVersion = (typeof EMULATED_VERSIONS)[number];

/** Returns the release with a name such as `3.6`; undefined if there is none. */
export const releaseNamed = (name: string): Release | undefined => RELEASES.find((release) => release.name === name);
