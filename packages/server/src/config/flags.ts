/**
 * The table of all flags of etcd 3.5 to 3.7: type, default, config file key and effect. Command line parsing,
 * environment variables, config files and `--help` all use this table.
 */
import { EMULATED_VERSIONS } from "../lib/releases.ts";
import { featureGates, gateNames } from "./feature-gates.ts";

/** The kinds of flags. The values are the defaults of flags that do not declare one. */
const zeroValues = {
  string: "",
  enum: "",
  gates: "",
  urls: "",
  cors: "",
  strings: "",
  uniqueStrings: "",
  bool: "false",
  ignored: "false",
  int: "0",
  int64: "0",
  uint: "0",
  uint32: "0",
  uint64: "0",
  duration: "0s",
};

type FlagKind = keyof typeof zeroValues;

export interface FlagSpec {
  readonly name: string;
  readonly kind: FlagKind;
  /** The default, written as on the command line. */
  readonly default: string;
  readonly section: string;
  readonly help: string;
  /** Allowed values of an enum; the first is the default. */
  readonly choices?: readonly string[];
  /**
   * Config file key; defaults to the flag's name. Null if a file cannot set the flag. Dots separate nested objects.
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

type Declaration = Omit<FlagSpec, "section">;

function flag(kind: FlagKind, name: string, help: string, options: Partial<Declaration> = {}): Declaration {
  return { name, kind, help, default: options.choices?.[0] ?? zeroValues[kind], alias: aliasOf(name), ...options };
}

/** `shared` applies to all flags of the section. */
const section = (title: string, flags: readonly Declaration[], shared: Partial<Declaration> = {}): FlagSpec[] =>
  flags.map((spec) => ({ ...spec, ...shared, section: title }));

/** In a config file, TLS flags are in one object per side, without the prefix `peer-`. */
const clientTls: typeof flag = (kind, name, help, options) =>
  flag(kind, name, help, { fileKey: `client-transport-security.${name}`, ...options });
const peerTls: typeof flag = (kind, name, help, options) =>
  flag(kind, name, help, { fileKey: `peer-transport-security.${name.replace("peer-", "")}`, ...options });

const discoveryKey = (key: string) => ({ fileKey: `discovery-config.${key}`, since: "3.6" as const });

const OWN = { since: "etcd-ts" } as const;

const GATEWAY_IN_PROCESS = "the JSON gateway calls the services directly, without a connection";
const NO_V2_API = "the v2 API is not served";
const NO_V2_PROXY = "the v2 proxy is not served";

const member = section("Member", [
  flag("string", "name", "Name of this member.", { default: "default" }),
  flag("string", "data-dir", "Path to the data directory; empty means <name>.etcd."),
  flag("string", "wal-dir", "Path to the directory of the write-ahead log; empty puts it inside the data directory."),
  flag("uint64", "snapshot-count", "Number of applied entries between two raft snapshots.", { default: "100000" }),
  flag(
    "uint64",
    "experimental-snapshot-catchup-entries",
    "Number of raft entries that are kept after a snapshot, so that slow followers can catch up.",
    { default: "5000", fileKey: "experimental-snapshot-catch-up-entries", hidden: true },
  ),
  flag("uint", "heartbeat-interval", "Time between heartbeats, in milliseconds.", { default: "100" }),
  flag("uint", "election-timeout", "Time without a heartbeat before an election, in milliseconds.", {
    default: "1000",
  }),
  flag("bool", "initial-election-tick-advance", "Shorten the wait for the first election after startup.", {
    default: "true",
  }),
  flag("urls", "listen-peer-urls", "URLs to listen on for peer traffic.", { default: "http://localhost:2380" }),
  flag("urls", "listen-client-urls", "URLs to listen on for client traffic, both gRPC and HTTP.", {
    default: "http://localhost:2379",
  }),
  flag(
    "urls",
    "listen-client-http-urls",
    "URLs to listen on for HTTP client traffic. If set, --listen-client-urls serves only gRPC.",
  ),
  flag("uint", "max-snapshots", "Number of snapshot files to keep; 0 keeps all.", { default: "5" }),
  flag("uint", "max-wals", "Number of WAL files to keep; 0 keeps all.", { default: "5" }),
  flag(
    "int64",
    "quota-backend-bytes",
    "Database size in bytes above which writes are refused; 0 means 2 GiB, and a negative value disables the quota.",
  ),
  flag("string", "backend-bbolt-freelist-type", "Type of bbolt's free list: array or map.", {
    withoutEffect: "the backend is LMDB, not bbolt",
  }),
  flag(
    "duration",
    "backend-batch-interval",
    "The backend commits after 30 times this interval; 0 means 100ms, which is one commit every 3s.",
  ),
  flag(
    "int",
    "backend-batch-limit",
    "Number of pending operations that triggers an early commit; 0 means 10000. For 30 batch intervals after a commit, the limit is at least 90,000.",
  ),
  flag("uint", "max-txn-ops", "Maximum number of operations in a transaction.", { default: "128" }),
  flag("uint", "max-request-bytes", "Maximum size of a request in bytes.", { default: "1572864" }),
  flag("uint32", "max-concurrent-streams", "Maximum number of concurrent streams per client connection.", {
    default: "4294967295",
  }),
  flag("bool", "enable-grpc-gateway", "Serve the v3 API as JSON under /v3.", { default: "true" }),
  flag(
    "duration",
    "grpc-keepalive-min-time",
    "Minimum time that a client must wait between pings; 0 disables the check.",
    { default: "5s" },
  ),
  flag("duration", "grpc-keepalive-interval", "Idle time after which the server pings a client; 0 disables pings.", {
    default: "2h0m0s",
  }),
  flag(
    "duration",
    "grpc-keepalive-timeout",
    "Time to wait for the response to a ping before the connection is closed; 0 means no limit.",
    { default: "20s" },
  ),
  flag("bool", "socket-reuse-port", "Set SO_REUSEPORT on listeners.", {
    fileKey: "socket-options.reuse-port",
  }),
  flag("bool", "socket-reuse-address", "Set SO_REUSEADDR on listeners. Node sets it even without this flag.", {
    fileKey: "socket-options.reuse-address",
  }),
  flag("duration", "raft-read-timeout", "Read timeout of peer connections.", { default: "5s", fileKey: null }),
  flag("duration", "raft-write-timeout", "Write timeout of peer connections.", { default: "5s", fileKey: null }),
]);

const clustering = section("Clustering", [
  flag("urls", "initial-advertise-peer-urls", "Peer URLs that this member advertises to the rest of the cluster.", {
    default: "http://localhost:2380",
  }),
  flag("urls", "advertise-client-urls", "Client URLs that this member advertises to clients.", {
    default: "http://localhost:2379",
  }),
  flag("string", "initial-cluster", "Members of the cluster at bootstrap, as comma-separated name=url pairs.", {
    default: "default=http://localhost:2380",
  }),
  flag(
    "enum",
    "initial-cluster-state",
    "Bootstrap a cluster (new) or join one (existing). Ignored once the member has data.",
    { choices: ["new", "existing"] },
  ),
  flag(
    "string",
    "initial-cluster-token",
    "Token that is hashed into the cluster and member IDs, to tell clusters apart.",
    { default: "etcd-cluster" },
  ),
  flag("string", "discovery", "URL of a v2 discovery service."),
  flag("enum", "discovery-fallback", "Action if the discovered cluster is already full: exit or proxy.", {
    choices: ["proxy", "exit"],
    withoutEffect: NO_V2_PROXY,
  }),
  flag("string", "discovery-proxy", "HTTP proxy for requests to the discovery service.", {
    withoutEffect: "the v2 discovery service is not supported",
  }),
  flag("string", "discovery-srv", "DNS domain whose SRV records list the members."),
  flag("string", "discovery-srv-name", "Suffix to append to the service names in SRV queries."),
  flag("int", "max-learners", "Maximum number of learners; must be equal on all members.", {
    default: "1",
    since: "3.6",
  }),
  flag("bool", "strict-reconfig-check", "Refuse membership changes that would lose the quorum.", { default: "true" }),
  flag(
    "bool",
    "pre-vote",
    "Run a pre-vote before an election, so that a member that cannot win does not disturb the cluster.",
    { default: "true" },
  ),
  flag("string", "auto-compaction-retention", "Amount of history that automatic compaction keeps; 0 disables it.", {
    default: "0",
  }),
  flag(
    "string",
    "auto-compaction-mode",
    "Unit of the retention: periodic (a duration) or revision (a number of revisions).",
    { default: "periodic" },
  ),
  flag(
    "string",
    "auto-defrag-when",
    "Defragment this member when its sizes meet this rule, such as 'free > 100MiB && free > 30%'; see etcdctl defrag --when.",
    OWN,
  ),
  flag(
    "string",
    "auto-defrag-window",
    "Daily time in which an automatic defragmentation may start, such as '22:00-04:00 Europe/Berlin'; the default zone is UTC.",
    OWN,
  ),
  flag("duration", "auto-defrag-pause", "Least time between a defragmentation of any member and an automatic one.", {
    default: "10m0s",
    ...OWN,
  }),
  flag(
    "enum",
    "emulated-version",
    "Version of etcd to act as. With auto, the member acts as the version of its cluster; a new cluster has 3.5.",
    { choices: EMULATED_VERSIONS, since: "etcd-ts" },
  ),
  flag("bool", "enable-v2", "Serve the v2 API.", { withoutEffect: NO_V2_API }),
  flag("string", "experimental-enable-v2v3", "Key prefix under which the v3 store emulates the v2 API.", {
    withoutEffect: NO_V2_API,
  }),
  flag("enum", "v2-deprecation", "Deprecation stage of the v2 API; write-only-drop-data and gone delete its keys.", {
    choices: ["not-yet", "write-only", "write-only-skip-check", "write-only-drop-data", "gone"],
  }),
]);

const discovery = section("v3 discovery", [
  flag(
    "string",
    "discovery-token",
    "Token that identifies the new cluster in the discovery service.",
    discoveryKey("token"),
  ),
  flag("strings", "discovery-endpoints", "gRPC endpoints of the discovery service.", discoveryKey("client.endpoints")),
  flag("duration", "discovery-dial-timeout", "Timeout for connecting to the discovery service.", {
    default: "2s",
    ...discoveryKey("client.dial-timeout"),
  }),
  flag("duration", "discovery-request-timeout", "Timeout for each request to the discovery service.", {
    default: "5s",
    ...discoveryKey("client.request-timeout"),
  }),
  flag("duration", "discovery-keepalive-time", "Time between keepalive pings to the discovery service.", {
    default: "2s",
    ...discoveryKey("client.keepalive-time"),
  }),
  flag("duration", "discovery-keepalive-timeout", "Time to wait for the discovery service to answer a ping.", {
    default: "6s",
    ...discoveryKey("client.keepalive-timeout"),
  }),
  flag(
    "bool",
    "discovery-insecure-transport",
    "Connect to the discovery service without TLS, unless another TLS flag for it is set.",
    { default: "true", ...discoveryKey("client.secure.insecure-transport") },
  ),
  flag(
    "bool",
    "discovery-insecure-skip-tls-verify",
    "Do not verify the certificate of the discovery service.",
    discoveryKey("client.secure.insecure-skip-tls-verify"),
  ),
  flag(
    "string",
    "discovery-cert",
    "Path to the client certificate for the discovery service.",
    discoveryKey("client.secure.cert"),
  ),
  flag("string", "discovery-key", "Path to the private key for --discovery-cert.", discoveryKey("client.secure.key")),
  flag(
    "string",
    "discovery-cacert",
    "Path to the CA bundle for verifying the discovery service.",
    discoveryKey("client.secure.cacert"),
  ),
  flag("string", "discovery-user", "User name for the discovery service.", discoveryKey("client.auth.username")),
  flag("string", "discovery-password", "Password for the discovery service.", discoveryKey("client.auth.password")),
]);

const security = section("Security", [
  clientTls("string", "cert-file", "Path to the TLS certificate of the client listeners."),
  clientTls("string", "key-file", "Path to the private key for --cert-file."),
  clientTls(
    "string",
    "client-cert-file",
    "Path to the client certificate with which the JSON gateway connects to the gRPC server.",
    { withoutEffect: GATEWAY_IN_PROCESS },
  ),
  clientTls("string", "client-key-file", "Path to the private key for --client-cert-file.", {
    withoutEffect: GATEWAY_IN_PROCESS,
  }),
  clientTls("bool", "client-cert-auth", "Require client certificates, and use their common name as the user name."),
  flag("string", "client-crl-file", "Path to the revocation list for client certificates."),
  // etcd has this setting only in its config file.
  clientTls("strings", "client-cert-allowed-cn", "Accept only client certificates with one of these common names.", {
    ...OWN,
    fileKey: "client-transport-security.allowed-cn",
  }),
  clientTls(
    "strings",
    "client-cert-allowed-hostname",
    "Accept only client certificates that are valid for one of these host names.",
    { fileKey: "client-transport-security.allowed-hostname" },
  ),
  clientTls("string", "trusted-ca-file", "Path to the CA bundle for verifying client certificates."),
  clientTls("bool", "auto-tls", "Generate a self-signed certificate for the client listeners."),
  peerTls("string", "peer-cert-file", "Path to the TLS certificate of the peer listeners."),
  peerTls("string", "peer-key-file", "Path to the private key for --peer-cert-file."),
  peerTls(
    "string",
    "peer-client-cert-file",
    "Path to the certificate for connecting to peers; empty means --peer-cert-file.",
  ),
  peerTls("string", "peer-client-key-file", "Path to the private key for --peer-client-cert-file."),
  peerTls("bool", "peer-client-cert-auth", "Require client certificates from peers."),
  peerTls("string", "peer-trusted-ca-file", "Path to the CA bundle for verifying peer certificates."),
  peerTls("bool", "peer-auto-tls", "Generate a self-signed certificate for the peer listeners."),
  peerTls("strings", "peer-cert-allowed-cn", "Accept only peer certificates with one of these common names.", {
    fileKey: "peer-transport-security.allowed-cn",
  }),
  peerTls(
    "strings",
    "peer-cert-allowed-hostname",
    "Accept only peer certificates that are valid for one of these host names.",
    { fileKey: "peer-transport-security.allowed-hostname" },
  ),
  flag("string", "peer-crl-file", "Path to the revocation list for peer certificates."),
  flag(
    "bool",
    "experimental-peer-skip-client-san-verification",
    "Do not check that the certificate of a peer contains its address.",
    { fileKey: null, aliasFileKey: "peer-transport-security.skip-client-san-verification" },
  ),
  flag("uint", "self-signed-cert-validity", "Lifetime of generated certificates, in years.", { default: "1" }),
  flag("strings", "cipher-suites", "Allowed TLS 1.2 cipher suites, named as in Go's crypto/tls."),
  flag(
    "cors",
    "cors",
    "Origins of web pages that may send requests, or * for all; empty means pages on loopback, and any page while authentication is enabled.",
  ),
  flag("uniqueStrings", "host-whitelist", "Host names to accept in HTTP requests that do not use TLS.", {
    default: "*",
  }),
  flag("string", "tls-min-version", "Minimum TLS version: TLS1.2 or TLS1.3.", { default: "TLS1.2" }),
  flag("string", "tls-max-version", "Maximum TLS version: TLS1.2 or TLS1.3; empty means no limit."),
]);

const auth = section("Auth", [
  flag("string", "auth-token", "Type of auth tokens: simple, or jwt followed by its options.", { default: "simple" }),
  flag("uint", "bcrypt-cost", "bcrypt cost for hashing passwords, from 4 to 31.", { default: "10" }),
  flag("uint", "auth-token-ttl", "Lifetime of simple tokens, in seconds.", { default: "300" }),
]);

const monitoring = section("Profiling and monitoring", [
  flag("bool", "enable-pprof", "Serve profiles under /debug/pprof."),
  flag("string", "metrics", "Level of detail of the metrics: basic, or extensive to add gRPC latency histograms.", {
    default: "basic",
  }),
  flag("urls", "listen-metrics-urls", "Additional URLs to listen on for metrics and health checks."),
]);

const logging = section("Logging", [
  flag("string", "logger", "Logger to use; only zap is supported.", { default: "zap" }),
  flag(
    "uniqueStrings",
    "log-outputs",
    "Log destinations: default, stderr, stdout or file paths. systemd/journal is not supported.",
    { default: "default" },
  ),
  flag("string", "log-level", "Minimum level to log: debug, info, warn, error, panic or fatal.", { default: "info" }),
  flag("string", "log-format", "Format of log lines: json or console.", { default: "json", since: "3.6" }),
  flag("bool", "enable-log-rotation", "Rotate the log file and the audit log."),
  flag(
    "string",
    "log-rotation-config-json",
    "Log rotation settings as JSON: when to rotate, and which old files to keep.",
    { default: '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}' },
  ),
  flag(
    "string",
    "audit-log",
    "File that gets a JSON line for each change, snapshot download and refused request.",
    OWN,
  ),
  flag("strings", "audit-log-read-prefixes", "Key prefixes whose reads and watches go into the audit log too.", OWN),
  flag(
    "strings",
    "audit-log-exclude-prefixes",
    "Key prefixes whose successful changes stay out of the audit log.",
    OWN,
  ),
]);

const tracing = section("Experimental distributed tracing", [
  flag("bool", "experimental-enable-distributed-tracing", "Export OpenTelemetry spans."),
  flag("string", "experimental-distributed-tracing-address", "Address of the OpenTelemetry collector, as host:port.", {
    default: "localhost:4317",
  }),
  flag("string", "experimental-distributed-tracing-service-name", "Service name to report in spans.", {
    default: "etcd",
  }),
  flag("string", "experimental-distributed-tracing-instance-id", "Service instance ID to report in spans."),
  flag("int", "experimental-distributed-tracing-sampling-rate", "Number of root spans to sample per million."),
]);

const v2Proxy = section(
  "v2 proxy",
  [
    flag("enum", "proxy", "Mode of the v2 proxy: off, readonly or on.", { choices: ["off", "readonly", "on"] }),
    flag("uint", "proxy-failure-wait", "Time for which a failed endpoint is not used, in milliseconds.", {
      default: "5000",
    }),
    flag("uint", "proxy-refresh-interval", "Time between refreshes of the endpoints, in milliseconds.", {
      default: "30000",
    }),
    flag("uint", "proxy-dial-timeout", "Timeout for connecting to an endpoint, in milliseconds.", { default: "1000" }),
    flag("uint", "proxy-write-timeout", "Timeout for a write to an endpoint, in milliseconds.", { default: "5000" }),
    flag("uint", "proxy-read-timeout", "Timeout for a read from an endpoint, in milliseconds."),
  ],
  { withoutEffect: NO_V2_PROXY },
);

const experimental = section("Experimental", [
  flag(
    "gates",
    "feature-gates",
    `Feature gates to set, as comma-separated Name=true or Name=false pairs. Names: ${gateNames.join(", ")}.`,
    { since: "3.6" },
  ),
  flag(
    "bool",
    "experimental-initial-corrupt-check",
    "Check for data corruption at startup, by comparing hashes with the peers.",
  ),
  flag("duration", "experimental-corrupt-check-time", "Time between checks for data corruption; 0 disables them."),
  flag(
    "bool",
    "experimental-compact-hash-check-enabled",
    "Check for data corruption by comparing compaction hashes with the peers.",
  ),
  flag("duration", "experimental-compact-hash-check-time", "Time between comparisons of compaction hashes.", {
    default: "1m0s",
  }),
  flag(
    "bool",
    "experimental-enable-lease-checkpoint",
    "Write the remaining TTL of leases in the form that etcd uses too.",
  ),
  flag("bool", "experimental-enable-lease-checkpoint-persist", "Store etcd's lease checkpoints in the database."),
  flag(
    "int",
    "experimental-compaction-batch-limit",
    "Number of revisions removed in one step of a compaction; 0 means 1000.",
  ),
  flag("duration", "experimental-compaction-sleep-interval", "Pause between two steps of a compaction; 0 means 10ms."),
  flag(
    "duration",
    "experimental-watch-progress-notify-interval",
    "Time between progress notifications of a watch; 0 means 10m.",
  ),
  flag(
    "duration",
    "experimental-downgrade-check-time",
    "Time between checks whether a downgrade has finished; 0 disables them.",
    { default: "5s" },
  ),
  flag(
    "duration",
    "experimental-warning-apply-duration",
    "Log a warning for requests that take longer than this to apply.",
    { default: "100ms" },
  ),
  flag(
    "duration",
    "experimental-warning-unary-request-duration",
    "Log a warning for unary gRPC calls that take longer than this; 0 means 300ms.",
    { since: "3.6" },
  ),
  flag("bool", "experimental-memory-mlock", "Lock the database in memory.", {
    withoutEffect: "Node cannot lock memory",
  }),
  flag("bool", "experimental-txn-mode-write-with-shared-buffer", "Share the read buffer with write transactions.", {
    default: "true",
    withoutEffect: "reads use the write buffer directly and never copy it",
  }),
  flag(
    "uint",
    "experimental-bootstrap-defrag-threshold-megabytes",
    "Defragment at startup if that frees at least this many megabytes; 0 disables it.",
  ),
  flag(
    "bool",
    "experimental-stop-grpc-service-on-defrag",
    "Report NOT_SERVING to gRPC health checks during a defragmentation.",
  ),
  flag("enum", "experimental-grpc-transport", "Implementation of gRPC: native or grpc-js.", {
    choices: ["native", "grpc-js"],
    since: "etcd-ts",
    withoutEffect: "the server has one implementation of gRPC",
  }),
]);

const unsafe = section("Unsafe", [
  flag("bool", "force-new-cluster", "Keep this member's data, and start a new cluster with it as the only member."),
  flag(
    "string",
    "apply-rules-of",
    "For one start: the release, such as 3.5.16 or etcd-ts, whose results the member gives where releases disagree about an entry of its WAL.",
    OWN,
  ),
  flag("bool", "unsafe-no-fsync", "Disable fsync. Data can be lost if the machine crashes or loses power."),
]);

/** Obsolete flags that scripts may still pass. */
const obsoleteNames = [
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

const other = section("Other", [
  flag(
    "string",
    "config-file",
    "Path to a YAML or JSON configuration file. If set, other flags and environment variables are ignored.",
    { fileKey: null },
  ),
  flag("bool", "version", "Print the version and exit.", { fileKey: null }),
  ...obsoleteNames.map((name) => flag("ignored", name, "Accepted and ignored.", { fileKey: null, hidden: true })),
]);

/** Returns the name in etcd 3.6, without `experimental-`; undefined if it was not renamed in this way. */
function aliasOf(name: string): string | undefined {
  if (name === "experimental-enable-v2v3" || featureGates.some(({ flag }) => flag === name)) return undefined;
  return /^experimental-(.+)/.exec(name)?.[1];
}

export const flagSpecs: readonly FlagSpec[] = [
  ...member,
  ...clustering,
  ...discovery,
  ...security,
  ...auth,
  ...monitoring,
  ...logging,
  ...tracing,
  ...v2Proxy,
  ...experimental,
  ...unsafe,
  ...other,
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
