/**
 * The table of all flags of etcd 3.5 and 3.6: type, default, config file key and effect. Command line parsing,
 * environment variables, config files and `--help` all use this table.
 */
import { EMULATED_VERSIONS } from "../lib/version.ts";
import { featureGates, gateNames } from "./feature-gates.ts";

export type FlagKind =
  | "string"
  | "bool"
  | "int"
  | "int64"
  | "uint"
  | "uint32"
  | "uint64"
  | "duration"
  | "urls"
  | "cors"
  | "strings"
  | "uniqueStrings"
  | "enum"
  | "gates"
  | "ignored";

export interface FlagSpec {
  readonly name: string;
  readonly kind: FlagKind;
  /** The default, written as on the command line. */
  readonly fallback: string;
  readonly section: string;
  readonly help: string;
  /** Allowed values of an enum; the first is the default. */
  readonly choices?: readonly string[];
  /**
   * Config file key: the flag's name if absent; null if there is none. A dot separates the levels of nested objects.
   */
  readonly fileKey?: string | null;
  /** Second name, without `experimental-`. */
  readonly alias?: string | undefined;
  /** Config file key of the alias, if it is not the alias itself. */
  readonly aliasFileKey?: string;
  /** Set if etcd 3.5 does not have the flag. */
  readonly since?: "3.6" | "etcd-ts";
  /** Why the flag is accepted but has no effect; logged when it is set. */
  readonly withoutEffect?: string;
  /** Not listed in `--help`. */
  readonly hidden?: boolean;
}

const bbolt = "the backend is LMDB, not bbolt";
const v2 = "the v2 API is not served";
const proxy = "the v2 proxy is not served";
const v3Discovery = (key: string): Partial<FlagSpec> => ({ since: "3.6", fileKey: `discovery-config.${key}` });

export const DEFAULT_ROTATION = '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}';

type Row = readonly [name: string, kind: FlagKind, fallback: string, help: string, more?: Partial<FlagSpec>];

const sections: readonly (readonly [section: string, rows: readonly Row[]])[] = [
  [
    "Member",
    [
      ["name", "string", "default", "The name of this member."],
      ["data-dir", "string", "", "Data directory. Default: <name>.etcd."],
      ["wal-dir", "string", "", "Directory of the write-ahead log. Default: inside the data directory."],
      ["snapshot-count", "uint64", "100000", "Number of applied entries between two raft snapshots."],
      [
        "experimental-snapshot-catchup-entries",
        "uint64",
        "5000",
        "Number of log entries kept before a snapshot for slow followers.",
        { fileKey: "experimental-snapshot-catch-up-entries", hidden: true },
      ],
      ["heartbeat-interval", "uint", "100", "Time between heartbeats, in milliseconds."],
      ["election-timeout", "uint", "1000", "Time without a heartbeat before an election, in milliseconds."],
      ["initial-election-tick-advance", "bool", "true", "Shorten the wait for the first election after startup."],
      ["listen-peer-urls", "urls", "http://localhost:2380", "URLs to listen on for peers."],
      ["listen-client-urls", "urls", "http://localhost:2379", "URLs to listen on for clients, with gRPC and HTTP."],
      [
        "listen-client-http-urls",
        "urls",
        "",
        "URLs to listen on for HTTP only; --listen-client-urls then accepts only gRPC.",
      ],
      ["max-snapshots", "uint", "5", "Number of snapshot files to keep; 0 keeps all."],
      ["max-wals", "uint", "5", "Number of WAL files to keep; 0 keeps all."],
      [
        "quota-backend-bytes",
        "int64",
        "0",
        "Database size in bytes above which writes are refused; 0 means 2 GiB, a negative value no limit.",
      ],
      [
        "backend-bbolt-freelist-type",
        "string",
        "",
        "Type of bbolt's free list: array or map.",
        { withoutEffect: bbolt },
      ],
      [
        "backend-batch-interval",
        "duration",
        "0s",
        "The backend commits once in 30 of these intervals; 0 means 100ms, so one commit every 3s.",
      ],
      [
        "backend-batch-limit",
        "int",
        "0",
        "Number of operations that trigger an early commit, but at least 90,000 within 30 intervals after the last one; 0 means 10000.",
      ],
      ["max-txn-ops", "uint", "128", "Maximum number of operations in a transaction."],
      ["max-request-bytes", "uint", "1572864", "Maximum size of a request in bytes."],
      ["max-concurrent-streams", "uint32", "4294967295", "Maximum number of concurrent streams per client connection."],
      ["enable-grpc-gateway", "bool", "true", "Serve JSON under /v3."],
      ["grpc-keepalive-min-time", "duration", "5s", "Minimum time between pings of a client; 0 disables the check."],
      [
        "grpc-keepalive-interval",
        "duration",
        "2h0m0s",
        "Idle time after which the server pings a client; 0 disables pings.",
      ],
      [
        "grpc-keepalive-timeout",
        "duration",
        "20s",
        "Time to wait for the response to a ping before the connection is closed; 0 means no limit.",
      ],
      [
        "socket-reuse-port",
        "bool",
        "false",
        "Set SO_REUSEPORT on listeners; needs Node 22.12.",
        { fileKey: "socket-options.reuse-port" },
      ],
      [
        "socket-reuse-address",
        "bool",
        "false",
        "Set SO_REUSEADDR on listeners; Node always does.",
        { fileKey: "socket-options.reuse-address" },
      ],
      ["raft-read-timeout", "duration", "5s", "Read timeout of peer connections.", { fileKey: null }],
      ["raft-write-timeout", "duration", "5s", "Write timeout of peer connections.", { fileKey: null }],
    ],
  ],
  [
    "Clustering",
    [
      [
        "initial-advertise-peer-urls",
        "urls",
        "http://localhost:2380",
        "Peer URLs of this member that the other members use.",
      ],
      ["advertise-client-urls", "urls", "http://localhost:2379", "Client URLs of this member that clients use."],
      ["initial-cluster", "string", "default=http://localhost:2380", "The members at bootstrap: name=url,..."],
      [
        "initial-cluster-state",
        "enum",
        "new",
        "new to bootstrap a cluster, existing to join one; ignored once the member has data.",
        { choices: ["new", "existing"] },
      ],
      [
        "initial-cluster-token",
        "string",
        "etcd-cluster",
        "Token that makes the IDs of clusters with equal members differ.",
      ],
      ["discovery", "string", "", "URL of a v2 discovery service."],
      [
        "discovery-fallback",
        "enum",
        "proxy",
        "Behaviour if the discovered cluster is complete: exit or proxy.",
        { choices: ["proxy", "exit"], withoutEffect: proxy },
      ],
      [
        "discovery-proxy",
        "string",
        "",
        "HTTP proxy for requests to the discovery service.",
        { withoutEffect: "the v2 discovery service is not supported" },
      ],
      ["discovery-srv", "string", "", "DNS domain whose SRV records list the members."],
      ["discovery-srv-name", "string", "", "Suffix of the SRV service names."],
      ["max-learners", "int", "1", "Maximum number of learners; must be equal on all members.", { since: "3.6" }],
      ["strict-reconfig-check", "bool", "true", "Refuse membership changes that would lose the quorum."],
      [
        "pre-vote",
        "bool",
        "true",
        "Run a pre-vote before an election, so that a member that cannot win does not disturb the cluster.",
      ],
      ["auto-compaction-retention", "string", "0", "History to keep during automatic compaction; 0 disables it."],
      [
        "auto-compaction-mode",
        "string",
        "periodic",
        "Unit of the retention: periodic (a duration) or revision (a number of revisions).",
      ],
      [
        "emulated-version",
        "enum",
        "auto",
        "Version of etcd to act as; auto is 3.5, or 3.6 in a cluster of that version.",
        { choices: EMULATED_VERSIONS, since: "etcd-ts" },
      ],
      ["enable-v2", "bool", "false", "Serve the v2 API.", { withoutEffect: v2 }],
      ["experimental-enable-v2v3", "string", "", "Prefix under which v3 emulates v2.", { withoutEffect: v2 }],
      [
        "v2-deprecation",
        "enum",
        "not-yet",
        "Phase of the removal of the v2 API.",
        {
          choices: ["not-yet", "write-only", "write-only-skip-check", "write-only-drop-data", "gone"],
          withoutEffect: v2,
        },
      ],
    ],
  ],
  [
    "v3 discovery",
    [
      ["discovery-token", "string", "", "Token of the cluster.", v3Discovery("token")],
      ["discovery-endpoints", "strings", "", "Endpoints of the service.", v3Discovery("client.endpoints")],
      ["discovery-dial-timeout", "duration", "2s", "Dial timeout.", v3Discovery("client.dial-timeout")],
      ["discovery-request-timeout", "duration", "5s", "Request timeout.", v3Discovery("client.request-timeout")],
      ["discovery-keepalive-time", "duration", "2s", "Time between pings.", v3Discovery("client.keepalive-time")],
      ["discovery-keepalive-timeout", "duration", "6s", "Ping timeout.", v3Discovery("client.keepalive-timeout")],
      [
        "discovery-insecure-transport",
        "bool",
        "true",
        "Do not use TLS.",
        v3Discovery("client.secure.insecure-transport"),
      ],
      [
        "discovery-insecure-skip-tls-verify",
        "bool",
        "false",
        "Accept any certificate.",
        v3Discovery("client.secure.insecure-skip-tls-verify"),
      ],
      ["discovery-cert", "string", "", "Client certificate.", v3Discovery("client.secure.cert")],
      ["discovery-key", "string", "", "Its key.", v3Discovery("client.secure.key")],
      ["discovery-cacert", "string", "", "CA certificates.", v3Discovery("client.secure.cacert")],
      ["discovery-user", "string", "", "User name.", v3Discovery("client.auth.username")],
      ["discovery-password", "string", "", "Password.", v3Discovery("client.auth.password")],
    ],
  ],
  [
    "Security",
    [
      [
        "cert-file",
        "string",
        "",
        "Certificate of the client listeners.",
        { fileKey: "client-transport-security.cert-file" },
      ],
      ["key-file", "string", "", "Its key.", { fileKey: "client-transport-security.key-file" }],
      [
        "client-cert-file",
        "string",
        "",
        "Certificate for the server's connections to itself.",
        { fileKey: "client-transport-security.client-cert-file" },
      ],
      ["client-key-file", "string", "", "Its key.", { fileKey: "client-transport-security.client-key-file" }],
      [
        "client-cert-auth",
        "bool",
        "false",
        "Require client certificates, and use their common name as the user.",
        { fileKey: "client-transport-security.client-cert-auth" },
      ],
      ["client-crl-file", "string", "", "Revoked client certificates.", { fileKey: null }],
      [
        "client-cert-allowed-hostname",
        "strings",
        "",
        "Hostnames, one of which a client certificate must contain.",
        { fileKey: "client-transport-security.allowed-hostname" },
      ],
      [
        "trusted-ca-file",
        "string",
        "",
        "CA certificates that client certificates are verified with.",
        { fileKey: "client-transport-security.trusted-ca-file" },
      ],
      [
        "auto-tls",
        "bool",
        "false",
        "Generate a self-signed certificate for the client listeners.",
        { fileKey: "client-transport-security.auto-tls" },
      ],
      [
        "peer-cert-file",
        "string",
        "",
        "Certificate of the peer listeners.",
        { fileKey: "peer-transport-security.cert-file" },
      ],
      ["peer-key-file", "string", "", "Its key.", { fileKey: "peer-transport-security.key-file" }],
      [
        "peer-client-cert-file",
        "string",
        "",
        "Certificate for connections to peers.",
        { fileKey: "peer-transport-security.client-cert-file" },
      ],
      ["peer-client-key-file", "string", "", "Its key.", { fileKey: "peer-transport-security.client-key-file" }],
      [
        "peer-client-cert-auth",
        "bool",
        "false",
        "Require certificates from peers.",
        { fileKey: "peer-transport-security.client-cert-auth" },
      ],
      [
        "peer-trusted-ca-file",
        "string",
        "",
        "CA certificates that peer certificates are verified with.",
        { fileKey: "peer-transport-security.trusted-ca-file" },
      ],
      [
        "peer-auto-tls",
        "bool",
        "false",
        "Generate a self-signed certificate for the peer listeners.",
        { fileKey: "peer-transport-security.auto-tls" },
      ],
      [
        "peer-cert-allowed-cn",
        "strings",
        "",
        "Common names that peer certificates may have.",
        { fileKey: "peer-transport-security.allowed-cn" },
      ],
      [
        "peer-cert-allowed-hostname",
        "strings",
        "",
        "Hostnames, one of which a peer certificate must contain.",
        { fileKey: "peer-transport-security.allowed-hostname" },
      ],
      ["peer-crl-file", "string", "", "Revoked peer certificates.", { fileKey: null }],
      [
        "experimental-peer-skip-client-san-verification",
        "bool",
        "false",
        "Do not check that the certificate of a peer contains its address.",
        { fileKey: null, aliasFileKey: "peer-transport-security.skip-client-san-verification" },
      ],
      ["self-signed-cert-validity", "uint", "1", "Lifetime of generated certificates, in years."],
      ["cipher-suites", "strings", "", "Allowed TLS 1.2 cipher suites, with their names in Go."],
      ["cors", "cors", "*", "Origins from which browsers may send requests."],
      ["host-whitelist", "uniqueStrings", "*", "Host names accepted in plain HTTP requests."],
      ["tls-min-version", "string", "TLS1.2", "Minimum TLS version: TLS1.2 or TLS1.3."],
      ["tls-max-version", "string", "", "Maximum TLS version: TLS1.2 or TLS1.3; empty means no limit."],
    ],
  ],
  [
    "Auth",
    [
      ["auth-token", "string", "simple", "simple, or jwt with its options."],
      ["bcrypt-cost", "uint", "10", "Cost of the password hash, from 4 to 31."],
      ["auth-token-ttl", "uint", "300", "Lifetime of simple tokens, in seconds."],
    ],
  ],
  [
    "Profiling and monitoring",
    [
      ["enable-pprof", "bool", "false", "Serve profiles under /debug/pprof."],
      ["metrics", "string", "basic", "basic, or extensive for times of each gRPC call."],
      ["listen-metrics-urls", "urls", "", "Additional URLs to listen on for metrics and health checks."],
    ],
  ],
  [
    "Logging",
    [
      ["logger", "string", "zap", "Format of the log; only zap is supported."],
      ["log-outputs", "uniqueStrings", "default", "default, stderr, stdout, systemd/journal, or file names."],
      ["log-level", "string", "info", "debug, info, warn, error, panic or fatal."],
      ["log-format", "string", "json", "json or console.", { since: "3.6" }],
      ["enable-log-rotation", "bool", "false", "Rotate the log file."],
      [
        "log-rotation-config-json",
        "string",
        DEFAULT_ROTATION,
        "Conditions for rotation, and the number of files to keep, as JSON.",
      ],
    ],
  ],
  [
    "Experimental distributed tracing",
    [
      ["experimental-enable-distributed-tracing", "bool", "false", "Export OpenTelemetry spans."],
      [
        "experimental-distributed-tracing-address",
        "string",
        "localhost:4317",
        "Address of the collector, as host:port.",
      ],
      ["experimental-distributed-tracing-service-name", "string", "etcd", "Service name of the spans."],
      ["experimental-distributed-tracing-instance-id", "string", "", "Instance ID of the spans."],
      ["experimental-distributed-tracing-sampling-rate", "int", "0", "Number of sampled root spans per million."],
    ],
  ],
  [
    "v2 proxy",
    [
      ["proxy", "enum", "off", "off, readonly or on.", { choices: ["off", "readonly", "on"], withoutEffect: proxy }],
      ["proxy-failure-wait", "uint", "5000", "Milliseconds.", { withoutEffect: proxy }],
      ["proxy-refresh-interval", "uint", "30000", "Milliseconds.", { withoutEffect: proxy }],
      ["proxy-dial-timeout", "uint", "1000", "Milliseconds.", { withoutEffect: proxy }],
      ["proxy-write-timeout", "uint", "5000", "Milliseconds.", { withoutEffect: proxy }],
      ["proxy-read-timeout", "uint", "0", "Milliseconds.", { withoutEffect: proxy }],
    ],
  ],
  [
    "Experimental",
    [
      [
        "feature-gates",
        "gates",
        "",
        `Name=true or Name=false, separated by commas. Names: ${gateNames.join(", ")}.`,
        { since: "3.6" },
      ],
      ["experimental-initial-corrupt-check", "bool", "false", "Compare the data with that of the peers at startup."],
      [
        "experimental-corrupt-check-time",
        "duration",
        "0s",
        "Time between comparisons of the data with that of the peers; 0 disables them.",
      ],
      [
        "experimental-compact-hash-check-enabled",
        "bool",
        "false",
        "Compare the hashes computed by compactions with those of the peers.",
      ],
      ["experimental-compact-hash-check-time", "duration", "1m0s", "Time between those comparisons."],
      [
        "experimental-enable-lease-checkpoint",
        "bool",
        "false",
        "Keep the remaining TTL of leases after a leader change.",
      ],
      ["experimental-enable-lease-checkpoint-persist", "bool", "false", "Keep the remaining TTL of leases on disk."],
      [
        "experimental-compaction-batch-limit",
        "int",
        "0",
        "Number of revisions removed in one step of a compaction; 0 means 1000.",
      ],
      [
        "experimental-compaction-sleep-interval",
        "duration",
        "0s",
        "Pause between two steps of a compaction; 0 means 10ms.",
      ],
      [
        "experimental-watch-progress-notify-interval",
        "duration",
        "0s",
        "Time between progress notifications of a watch; 0 means 10m.",
      ],
      [
        "experimental-downgrade-check-time",
        "duration",
        "5s",
        "Time between checks of a running downgrade; 0 disables them.",
      ],
      ["experimental-warning-apply-duration", "duration", "100ms", "Requests slower than this are logged."],
      [
        "experimental-warning-unary-request-duration",
        "duration",
        "0s",
        "Unary gRPC calls slower than this are logged; 0 means 300ms.",
        { since: "3.6" },
      ],
      [
        "experimental-memory-mlock",
        "bool",
        "false",
        "Lock the database in memory.",
        { withoutEffect: "Node cannot lock memory" },
      ],
      [
        "experimental-txn-mode-write-with-shared-buffer",
        "bool",
        "true",
        "Share the read buffer with write transactions.",
        { withoutEffect: "reads always see the write buffer in place" },
      ],
      [
        "experimental-bootstrap-defrag-threshold-megabytes",
        "uint",
        "0",
        "Defragment at startup if this frees at least this number of megabytes; 0 disables it.",
      ],
      ["experimental-stop-grpc-service-on-defrag", "bool", "false", "Report NOT_SERVING during a defragmentation."],
    ],
  ],
  [
    "Unsafe",
    [
      ["force-new-cluster", "bool", "false", "Start a new cluster that consists only of this member, with its data."],
      ["unsafe-no-fsync", "bool", "false", "Do not sync files. Data is lost if the machine stops."],
    ],
  ],
  [
    "Other",
    [
      [
        "config-file",
        "string",
        "",
        "Configuration file in YAML or JSON. Other flags and environment variables are then ignored.",
        { fileKey: null },
      ],
      ["version", "bool", "false", "Print the version.", { fileKey: null }],
    ],
  ],
];

/** Obsolete flags that scripts may still pass. */
const forgotten = [
  "cluster-active-size",
  "cluster-remove-delay",
  "cluster-sync-interval",
  "config",
  "force",
  "max-result-buffer",
  "max-retry-attempts",
  "peer-heartbeat-interval",
  "peer-election-timeout",
  "retry-interval",
  "snapshot",
  "v",
  "vv",
  "test.coverprofile",
  "test.outputdir",
];

/** Returns the name in etcd 3.6, without `experimental-`; undefined if it was not renamed in this way. */
function aliasOf(name: string): string | undefined {
  if (name === "experimental-enable-v2v3" || featureGates.some(({ flag }) => flag === name)) return undefined;
  return /^experimental-(.+)/.exec(name)?.[1];
}

export const flagSpecs: readonly FlagSpec[] = [
  ...sections.flatMap(([section, rows]) =>
    rows.map(
      ([name, kind, fallback, help, more]): FlagSpec => ({
        name,
        kind,
        fallback,
        section,
        help,
        alias: aliasOf(name),
        ...more,
      }),
    ),
  ),
  ...forgotten.map(
    (name): FlagSpec => ({
      name,
      kind: "ignored",
      fallback: "false",
      section: "Other",
      help: "Accepted and ignored.",
      fileKey: null,
      hidden: true,
    }),
  ),
];

/** One entry per accepted name: each flag, followed by its alias. */
export const flagsAndAliases: readonly FlagSpec[] = flagSpecs.flatMap(({ alias, ...spec }) =>
  alias
    ? [spec, { ...spec, name: alias, fileKey: spec.aliasFileKey ?? alias, help: `Same as --${spec.name}.` }]
    : [spec],
);

export function envName(flag: string): string {
  return `ETCD_${flag.toUpperCase().replaceAll("-", "_")}`;
}
