// The flags that every command has.
import { flag } from "@etcd-ts/cli";

export const globalFlags = () => [
  flag.strings("endpoints", "addresses of the cluster: host:port or URLs, comma separated", {
    default: "127.0.0.1:2379",
  }),
  flag.bool("debug", "log the settings and the client's activity to standard error"),
  flag.string(
    "write-out",
    "output format: simple, json, fields, table, protobuf; also jsonl, yaml (decodes Kubernetes)",
    {
      short: "w",
      default: "simple",
      values: ["simple", "json", "fields", "table", "protobuf", "jsonl", "yaml"],
    },
  ),
  flag.bool("hex", "print bytes as \\x61\\x62"),
  flag.duration("dial-timeout", "timeout for creating the client, including authentication", { default: "2s" }),
  flag.duration("command-timeout", "timeout for a command, excluding the time to connect", { default: "5s" }),
  flag.duration("keepalive-time", "ping an idle connection after this time; values below 10s count as 10s", {
    default: "2s",
  }),
  flag.duration("keepalive-timeout", "close the connection if a ping is not answered in this time", {
    default: "6s",
  }),
  flag.bool("insecure-transport", "connect without TLS unless a certificate, CA or https:// requires it", {
    default: "true",
  }),
  flag.bool("insecure-discovery", "accept endpoints without TLS from SRV records", { default: "true" }),
  flag.bool(
    "insecure-skip-tls-verify",
    "do not verify the server's certificate; for tests only. For an endpoint without a scheme, add --insecure-transport=false",
  ),
  flag.string("cert", "client certificate file", { isPath: true }),
  flag.string("key", "file with the private key of the client certificate", { isPath: true }),
  flag.string("cacert", "CA bundle to verify the server's certificate with", { isPath: true }),
  flag.string("user", "NAME[:PASSWORD]; prompts for a missing password"),
  flag.string("password", "password of the user; if set, --user must not include one"),
  flag.string("discovery-srv", "discover endpoints by the SRV records of this domain", { short: "d" }),
  flag.string("discovery-srv-name", "service name in the SRV records"),
  flag.string("context", "use this saved context instead of the current one; an empty name uses none", {
    isExtra: true,
  }),
  flag.string(
    "confirm",
    "change the cluster only if its context has this name; skips the question of a protected context",
    {
      isExtra: true,
    },
  ),
  flag.string(
    "kube-namespace",
    "namespace of --endpoints statefulset/NAME or pod/NAME; also --namespace, except in revert (default: kubectl's)",
    { short: "n", alias: "namespace", needsValue: true, isExtra: true },
  ),
  flag.string("kube-context", "kubectl's context for statefulset/NAME or pod/NAME (default: its current one)", {
    needsValue: true,
    isExtra: true,
  }),
  flag.int("max-request-bytes", "maximum size of a request; 0 means 2 MiB", { isExtra: true }),
  flag.int("max-recv-bytes", "maximum size of a response; 0 means 2 GiB", { isExtra: true }),
  flag.string("password-file", "read the password from the first line of this file", { isExtra: true, isPath: true }),
  flag.string("auth-jwt-token", "authenticate with this token, in place of --user and a password", { isExtra: true }),
  flag.string("errors", "error format: text, or json for one JSON object on standard error", {
    default: "text",
    values: ["text", "json"],
    isExtra: true,
  }),
  flag.string("color", "when to use colour: auto, always or never; auto follows the terminal, NO_COLOR and TERM", {
    default: "auto",
    values: ["auto", "always", "never"],
    isExtra: true,
  }),
];

export type GlobalFlag = ReturnType<typeof globalFlags>[number];
