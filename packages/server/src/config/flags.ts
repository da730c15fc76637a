/**
 * The table of all flags of etcd 3.5 and 3.6: type, default, config file key and effect. Command line parsing,
 * environment variables, config files and `--help` all use this table.
 */
import { EMULATED_VERSIONS } from "../lib/version.ts";
import { featureGates, gateNames } from "./feature-gates.ts";

/** The kinds of flags, each with the default of the flags that declare none. */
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

type Declaration = Omit<FlagSpec, "section">;

function flag(kind: FlagKind, name: string, help: string, options: Partial<Declaration> = {}): Declaration {
  return { name, kind, help, default: options.choices?.[0] ?? zeroValues[kind], alias: aliasOf(name), ...options };
}

const section = (title: string, flags: readonly Declaration[]): FlagSpec[] =>
  flags.map((spec) => ({ ...spec, section: title }));

const clientTlsKey = (key: string) => ({ fileKey: `client-transport-security.${key}` });
const peerTlsKey = (key: string) => ({ fileKey: `peer-transport-security.${key}` });
const discoveryKey = (key: string) => ({ fileKey: `discovery-config.${key}`, since: "3.6" as const });

const NO_V2_API = "the v2 API is not served";
const NO_V2_PROXY = "the v2 proxy is not served";

const member = section("Member", [
  flag("string", "name", "The name of this member.", { default: "default" }),
  flag("string", "data-dir", "Data directory. Default: <name>.etcd."),
  flag("string", "wal-dir", "Directory of the write-ahead log. Default: inside the data directory."),
  flag("uint64", "snapshot-count", "Number of applied entries between two raft snapshots.", { default: "100000" }),
  flag(
    "uint64",
    "experimental-snapshot-catchup-entries",
    "Number of log entries kept before a snapshot for slow followers.",
    { default: "5000", fileKey: "experimental-snapshot-catch-up-entries", hidden: true },
  ),
  flag("uint", "heartbeat-interval", "Time between heartbeats, in milliseconds.", { default: "100" }),
  flag("uint", "election-timeout", "Time without a heartbeat before an election, in milliseconds.", {
    default: "1000",
  }),
  flag("bool", "initial-election-tick-advance", "Shorten the wait for the first election after startup.", {
    default: "true",
  }),
  flag("urls", "listen-peer-urls", "URLs to listen on for peers.", { default: "http://localhost:2380" }),
  flag("urls", "listen-client-urls", "URLs to listen on for clients, with gRPC and HTTP.", {
    default: "http://localhost:2379",
  }),
  flag(
    "urls",
    "listen-client-http-urls",
    "URLs to listen on for HTTP only; --listen-client-urls then accepts only gRPC.",
  ),
  flag("uint", "max-snapshots", "Number of snapshot files to keep; 0 keeps all.", { default: "5" }),
  flag("uint", "max-wals", "Number of WAL files to keep; 0 keeps all.", { default: "5" }),
  flag(
    "int64",
    "quota-backend-bytes",
    "Database size in bytes above which writes are refused; 0 means 2 GiB, a negative value no limit.",
  ),
  flag("string", "backend-bbolt-freelist-type", "Type of bbolt's free list: array or map.", {
    withoutEffect: "the backend is LMDB, not bbolt",
  }),
  flag(
    "duration",
    "backend-batch-interval",
    "The backend commits once in 30 of these intervals; 0 means 100ms, so one commit every 3s.",
  ),
  flag(
    "int",
    "backend-batch-limit",
    "Number of operations that trigger an early commit, but at least 90,000 within 30 intervals after the last one; 0 means 10000.",
  ),
  flag("uint", "max-txn-ops", "Maximum number of operations in a transaction.", { default: "128" }),
  flag("uint", "max-request-bytes", "Maximum size of a request in bytes.", { default: "1572864" }),
  flag("uint32", "max-concurrent-streams", "Maximum number of concurrent streams per client connection.", {
    default: "4294967295",
  }),
  flag("bool", "enable-grpc-gateway", "Serve JSON under /v3.", { default: "true" }),
  flag("duration", "grpc-keepalive-min-time", "Minimum time between pings of a client; 0 disables the check.", {
    default: "5s",
  }),
  flag("duration", "grpc-keepalive-interval", "Idle time after which the server pings a client; 0 disables pings.", {
    default: "2h0m0s",
  }),
  flag(
    "duration",
    "grpc-keepalive-timeout",
    "Time to wait for the response to a ping before the connection is closed; 0 means no limit.",
    { default: "20s" },
  ),
  flag("bool", "socket-reuse-port", "Set SO_REUSEPORT on listeners; needs Node 22.12.", {
    fileKey: "socket-options.reuse-port",
  }),
  flag("bool", "socket-reuse-address", "Set SO_REUSEADDR on listeners; Node always does.", {
    fileKey: "socket-options.reuse-address",
  }),
  flag("duration", "raft-read-timeout", "Read timeout of peer connections.", { default: "5s", fileKey: null }),
  flag("duration", "raft-write-timeout", "Write timeout of peer connections.", { default: "5s", fileKey: null }),
]);

const clustering = section("Clustering", [
  flag("urls", "initial-advertise-peer-urls", "Peer URLs of this member that the other members use.", {
    default: "http://localhost:2380",
  }),
  flag("urls", "advertise-client-urls", "Client URLs of this member that clients use.", {
    default: "http://localhost:2379",
  }),
  flag("string", "initial-cluster", "The members at bootstrap: name=url,...", {
    default: "default=http://localhost:2380",
  }),
  flag(
    "enum",
    "initial-cluster-state",
    "new to bootstrap a cluster, existing to join one; ignored once the member has data.",
    { choices: ["new", "existing"] },
  ),
  flag("string", "initial-cluster-token", "Token that makes the IDs of clusters with equal members differ.", {
    default: "etcd-cluster",
  }),
  flag("string", "discovery", "URL of a v2 discovery service."),
  flag("enum", "discovery-fallback", "Behaviour if the discovered cluster is complete: exit or proxy.", {
    choices: ["proxy", "exit"],
    withoutEffect: NO_V2_PROXY,
  }),
  flag("string", "discovery-proxy", "HTTP proxy for requests to the discovery service.", {
    withoutEffect: "the v2 discovery service is not supported",
  }),
  flag("string", "discovery-srv", "DNS domain whose SRV records list the members."),
  flag("string", "discovery-srv-name", "Suffix of the SRV service names."),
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
  flag("string", "auto-compaction-retention", "History to keep during automatic compaction; 0 disables it.", {
    default: "0",
  }),
  flag(
    "string",
    "auto-compaction-mode",
    "Unit of the retention: periodic (a duration) or revision (a number of revisions).",
    { default: "periodic" },
  ),
  flag("enum", "emulated-version", "Version of etcd to act as; auto is 3.5, or 3.6 in a cluster of that version.", {
    choices: EMULATED_VERSIONS,
    since: "etcd-ts",
  }),
  flag("bool", "enable-v2", "Serve the v2 API.", { withoutEffect: NO_V2_API }),
  flag("string", "experimental-enable-v2v3", "Prefix under which v3 emulates v2.", { withoutEffect: NO_V2_API }),
  flag("enum", "v2-deprecation", "Phase of the removal of the v2 API.", {
    choices: ["not-yet", "write-only", "write-only-skip-check", "write-only-drop-data", "gone"],
    withoutEffect: NO_V2_API,
  }),
]);

const discovery = section("v3 discovery", [
  flag("string", "discovery-token", "Token of the cluster.", discoveryKey("token")),
  flag("strings", "discovery-endpoints", "Endpoints of the service.", discoveryKey("client.endpoints")),
  flag("duration", "discovery-dial-timeout", "Dial timeout.", {
    default: "2s",
    ...discoveryKey("client.dial-timeout"),
  }),
  flag("duration", "discovery-request-timeout", "Request timeout.", {
    default: "5s",
    ...discoveryKey("client.request-timeout"),
  }),
  flag("duration", "discovery-keepalive-time", "Time between pings.", {
    default: "2s",
    ...discoveryKey("client.keepalive-time"),
  }),
  flag("duration", "discovery-keepalive-timeout", "Ping timeout.", {
    default: "6s",
    ...discoveryKey("client.keepalive-timeout"),
  }),
  flag("bool", "discovery-insecure-transport", "Do not use TLS.", {
    default: "true",
    ...discoveryKey("client.secure.insecure-transport"),
  }),
  flag(
    "bool",
    "discovery-insecure-skip-tls-verify",
    "Accept any certificate.",
    discoveryKey("client.secure.insecure-skip-tls-verify"),
  ),
  flag("string", "discovery-cert", "Client certificate.", discoveryKey("client.secure.cert")),
  flag("string", "discovery-key", "Its key.", discoveryKey("client.secure.key")),
  flag("string", "discovery-cacert", "CA certificates.", discoveryKey("client.secure.cacert")),
  flag("string", "discovery-user", "User name.", discoveryKey("client.auth.username")),
  flag("string", "discovery-password", "Password.", discoveryKey("client.auth.password")),
]);

const security = section("Security", [
  flag("string", "cert-file", "Certificate of the client listeners.", clientTlsKey("cert-file")),
  flag("string", "key-file", "Its key.", clientTlsKey("key-file")),
  flag(
    "string",
    "client-cert-file",
    "Certificate for the server's connections to itself.",
    clientTlsKey("client-cert-file"),
  ),
  flag("string", "client-key-file", "Its key.", clientTlsKey("client-key-file")),
  flag(
    "bool",
    "client-cert-auth",
    "Require client certificates, and use their common name as the user.",
    clientTlsKey("client-cert-auth"),
  ),
  flag("string", "client-crl-file", "Revoked client certificates.", { fileKey: null }),
  flag(
    "strings",
    "client-cert-allowed-hostname",
    "Hostnames, one of which a client certificate must contain.",
    clientTlsKey("allowed-hostname"),
  ),
  flag(
    "string",
    "trusted-ca-file",
    "CA certificates that client certificates are verified with.",
    clientTlsKey("trusted-ca-file"),
  ),
  flag("bool", "auto-tls", "Generate a self-signed certificate for the client listeners.", clientTlsKey("auto-tls")),
  flag("string", "peer-cert-file", "Certificate of the peer listeners.", peerTlsKey("cert-file")),
  flag("string", "peer-key-file", "Its key.", peerTlsKey("key-file")),
  flag("string", "peer-client-cert-file", "Certificate for connections to peers.", peerTlsKey("client-cert-file")),
  flag("string", "peer-client-key-file", "Its key.", peerTlsKey("client-key-file")),
  flag("bool", "peer-client-cert-auth", "Require certificates from peers.", peerTlsKey("client-cert-auth")),
  flag(
    "string",
    "peer-trusted-ca-file",
    "CA certificates that peer certificates are verified with.",
    peerTlsKey("trusted-ca-file"),
  ),
  flag("bool", "peer-auto-tls", "Generate a self-signed certificate for the peer listeners.", peerTlsKey("auto-tls")),
  flag("strings", "peer-cert-allowed-cn", "Common names that peer certificates may have.", peerTlsKey("allowed-cn")),
  flag(
    "strings",
    "peer-cert-allowed-hostname",
    "Hostnames, one of which a peer certificate must contain.",
    peerTlsKey("allowed-hostname"),
  ),
  flag("string", "peer-crl-file", "Revoked peer certificates.", { fileKey: null }),
  flag(
    "bool",
    "experimental-peer-skip-client-san-verification",
    "Do not check that the certificate of a peer contains its address.",
    { fileKey: null, aliasFileKey: "peer-transport-security.skip-client-san-verification" },
  ),
  flag("uint", "self-signed-cert-validity", "Lifetime of generated certificates, in years.", { default: "1" }),
  flag("strings", "cipher-suites", "Allowed TLS 1.2 cipher suites, with their names in Go."),
  flag("cors", "cors", "Origins from which browsers may send requests.", { default: "*" }),
  flag("uniqueStrings", "host-whitelist", "Host names accepted in plain HTTP requests.", { default: "*" }),
  flag("string", "tls-min-version", "Minimum TLS version: TLS1.2 or TLS1.3.", { default: "TLS1.2" }),
  flag("string", "tls-max-version", "Maximum TLS version: TLS1.2 or TLS1.3; empty means no limit."),
]);

const auth = section("Auth", [
  flag("string", "auth-token", "simple, or jwt with its options.", { default: "simple" }),
  flag("uint", "bcrypt-cost", "Cost of the password hash, from 4 to 31.", { default: "10" }),
  flag("uint", "auth-token-ttl", "Lifetime of simple tokens, in seconds.", { default: "300" }),
]);

const monitoring = section("Profiling and monitoring", [
  flag("bool", "enable-pprof", "Serve profiles under /debug/pprof."),
  flag("string", "metrics", "basic, or extensive for times of each gRPC call.", { default: "basic" }),
  flag("urls", "listen-metrics-urls", "Additional URLs to listen on for metrics and health checks."),
]);

const logging = section("Logging", [
  flag("string", "logger", "Format of the log; only zap is supported.", { default: "zap" }),
  flag("uniqueStrings", "log-outputs", "default, stderr, stdout, systemd/journal, or file names.", {
    default: "default",
  }),
  flag("string", "log-level", "debug, info, warn, error, panic or fatal.", { default: "info" }),
  flag("string", "log-format", "json or console.", { default: "json", since: "3.6" }),
  flag("bool", "enable-log-rotation", "Rotate the log file."),
  flag("string", "log-rotation-config-json", "Conditions for rotation, and the number of files to keep, as JSON.", {
    default: '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}',
  }),
]);

const tracing = section("Experimental distributed tracing", [
  flag("bool", "experimental-enable-distributed-tracing", "Export OpenTelemetry spans."),
  flag("string", "experimental-distributed-tracing-address", "Address of the collector, as host:port.", {
    default: "localhost:4317",
  }),
  flag("string", "experimental-distributed-tracing-service-name", "Service name of the spans.", { default: "etcd" }),
  flag("string", "experimental-distributed-tracing-instance-id", "Instance ID of the spans."),
  flag("int", "experimental-distributed-tracing-sampling-rate", "Number of sampled root spans per million."),
]);

const v2Proxy = section("v2 proxy", [
  flag("enum", "proxy", "off, readonly or on.", { choices: ["off", "readonly", "on"], withoutEffect: NO_V2_PROXY }),
  flag("uint", "proxy-failure-wait", "Milliseconds.", { default: "5000", withoutEffect: NO_V2_PROXY }),
  flag("uint", "proxy-refresh-interval", "Milliseconds.", { default: "30000", withoutEffect: NO_V2_PROXY }),
  flag("uint", "proxy-dial-timeout", "Milliseconds.", { default: "1000", withoutEffect: NO_V2_PROXY }),
  flag("uint", "proxy-write-timeout", "Milliseconds.", { default: "5000", withoutEffect: NO_V2_PROXY }),
  flag("uint", "proxy-read-timeout", "Milliseconds.", { withoutEffect: NO_V2_PROXY }),
]);

const experimental = section("Experimental", [
  flag("gates", "feature-gates", `Name=true or Name=false, separated by commas. Names: ${gateNames.join(", ")}.`, {
    since: "3.6",
  }),
  flag("bool", "experimental-initial-corrupt-check", "Compare the data with that of the peers at startup."),
  flag(
    "duration",
    "experimental-corrupt-check-time",
    "Time between comparisons of the data with that of the peers; 0 disables them.",
  ),
  flag(
    "bool",
    "experimental-compact-hash-check-enabled",
    "Compare the hashes computed by compactions with those of the peers.",
  ),
  flag("duration", "experimental-compact-hash-check-time", "Time between those comparisons.", { default: "1m0s" }),
  flag("bool", "experimental-enable-lease-checkpoint", "Keep the remaining TTL of leases after a leader change."),
  flag("bool", "experimental-enable-lease-checkpoint-persist", "Keep the remaining TTL of leases on disk."),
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
    "Time between checks of a running downgrade; 0 disables them.",
    {
      default: "5s",
    },
  ),
  flag("duration", "experimental-warning-apply-duration", "Requests slower than this are logged.", {
    default: "100ms",
  }),
  flag(
    "duration",
    "experimental-warning-unary-request-duration",
    "Unary gRPC calls slower than this are logged; 0 means 300ms.",
    { since: "3.6" },
  ),
  flag("bool", "experimental-memory-mlock", "Lock the database in memory.", {
    withoutEffect: "Node cannot lock memory",
  }),
  flag("bool", "experimental-txn-mode-write-with-shared-buffer", "Share the read buffer with write transactions.", {
    default: "true",
    withoutEffect: "reads always see the write buffer in place",
  }),
  flag(
    "uint",
    "experimental-bootstrap-defrag-threshold-megabytes",
    "Defragment at startup if this frees at least this number of megabytes; 0 disables it.",
  ),
  flag("bool", "experimental-stop-grpc-service-on-defrag", "Report NOT_SERVING during a defragmentation."),
]);

const unsafe = section("Unsafe", [
  flag("bool", "force-new-cluster", "Start a new cluster that consists only of this member, with its data."),
  flag("bool", "unsafe-no-fsync", "Do not sync files. Data is lost if the machine stops."),
]);

const other = section("Other", [
  flag(
    "string",
    "config-file",
    "Configuration file in YAML or JSON. Other flags and environment variables are then ignored.",
    { fileKey: null },
  ),
  flag("bool", "version", "Print the version.", { fileKey: null }),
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
  ...section(
    "Other",
    obsoleteNames.map((name) => flag("ignored", name, "Accepted and ignored.", { fileKey: null, hidden: true })),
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
