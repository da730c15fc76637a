// The flags of the server that some versions of etcd lack. A test compares this table with the real programs.
import { flagsOf } from "../../../members/etcd-flags.ts";

export const TARGET_VERSIONS = ["3.5", "3.6", "3.7"];

export interface VersionedFlag {
  /** A flag's name. Where only one value or feature gate is meant, `=` and that follow. */
  readonly flag: string;
  readonly lackedBy: readonly string[];
  /** What to write in those versions; undefined if they have nothing like it. */
  readonly replacement: string | undefined;
}

/** 3.5 has these with the prefix `experimental-`, 3.7 without it, and 3.6 in both forms. */
const GRADUATED = [
  "bootstrap-defrag-threshold-megabytes",
  "compact-hash-check-time",
  "compaction-batch-limit",
  "compaction-sleep-interval",
  "corrupt-check-time",
  ...["address", "instance-id", "sampling-rate", "service-name"].map((name) => `distributed-tracing-${name}`),
  "downgrade-check-time",
  "enable-distributed-tracing",
  "memory-mlock",
  "peer-skip-client-san-verification",
  "snapshot-catchup-entries",
  "warning-apply-duration",
  "watch-progress-notify-interval",
];

/** 3.5 has the flags, 3.7 the feature gates, and 3.6 both. */
const GATED = {
  CompactHashCheck: "experimental-compact-hash-check-enabled",
  InitialCorruptCheck: "experimental-initial-corrupt-check",
  LeaseCheckpoint: "experimental-enable-lease-checkpoint",
  LeaseCheckpointPersist: "experimental-enable-lease-checkpoint-persist",
  StopGRPCServiceOnDefrag: "experimental-stop-grpc-service-on-defrag",
  TxnModeWriteWithSharedBuffer: "experimental-txn-mode-write-with-shared-buffer",
};

const PROXY = ["", "-dial-timeout", "-failure-wait", "-read-timeout", "-refresh-interval", "-write-timeout"];
const DISCOVERY = [
  "cacert",
  "cert",
  "dial-timeout",
  "endpoints",
  "insecure-skip-tls-verify",
  "insecure-transport",
  "keepalive-time",
  "keepalive-timeout",
  "key",
  "password",
  "request-timeout",
  "token",
  "user",
];

const lacked = (lackedBy: readonly string[], flags: readonly string[], replacement?: string): VersionedFlag[] =>
  flags.map((flag) => ({ flag, lackedBy, replacement }));
const renamed = (old: string, current: string) => [
  ...lacked(["3.7"], [old], current),
  ...lacked(["3.5"], [current], old),
];

export const VERSIONED_FLAGS: readonly VersionedFlag[] = [
  ...lacked(TARGET_VERSIONS, ["debug", "log-package-levels"], "log-level"),
  ...lacked(TARGET_VERSIONS, ["log-output"], "log-outputs"),
  ...lacked(TARGET_VERSIONS, ["experimental-backend-bbolt-freelist-type"], "backend-bbolt-freelist-type"),
  ...lacked(["3.6", "3.7"], ["enable-v2", "experimental-enable-v2v3", "v2-deprecation=not-yet"]),
  ...lacked(
    ["3.6", "3.7"],
    PROXY.map((suffix) => `proxy${suffix}`),
  ),
  ...lacked(["3.7"], ["discovery", "discovery-proxy"]),
  ...GRADUATED.flatMap((name) => renamed(`experimental-${name}`, name)),
  ...Object.entries(GATED).flatMap(([gate, flag]) => renamed(flag, `feature-gates=${gate}`)),
  ...lacked(["3.7"], ["experimental-warning-unary-request-duration"], "warning-unary-request-duration"),
  ...lacked(["3.5"], ["experimental-warning-unary-request-duration", "warning-unary-request-duration"]),
  ...lacked(["3.5"], ["feature-gates", "log-format", "max-learners", ...DISCOVERY.map((name) => `discovery-${name}`)]),
  ...lacked(["3.5"], ["v2-deprecation=write-only-skip-check"]),
  ...lacked(["3.6"], ["feature-gates=FastLeaseKeepAlive", "feature-gates=PriorityRequest"]),
];

/** Returns an instruction for each flag that the target lacks. Repeats no value but that of a feature gate. */
export function flagChanges(commandLine: readonly string[], target: string): string[] {
  const settings = new Map<string, string>();
  for (const [name, value] of flagsOf(commandLine)) {
    settings.set(name, value);
    for (const [item = "", state = ""] of value.split(",").map((pair) => pair.split("=")))
      settings.set(`${name}=${item.trim()}`, state.trim());
  }
  return VERSIONED_FLAGS.filter(({ flag, lackedBy }) => lackedBy.includes(target) && settings.has(flag)).map(
    ({ flag, replacement }) => {
      if (replacement === undefined) return `remove --${flag}`;
      const isGate = flag.includes("=") || replacement.includes("=");
      return `replace --${flag} with --${replacement}${isGate ? `=${settings.get(flag)}` : ""}`;
    },
  );
}
