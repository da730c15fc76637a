import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { adoptDefaultHost, buildConfig, type Config, readConfigFile, resolveFlags, validate } from "./config.ts";
import { configFromArguments } from "./testing/from-arguments.ts";
import { envName, flagSpecs } from "./flags.ts";
import { applyEnvironment, FlagSet, flagsFromFile, parseArguments } from "./parse.ts";

const fromArguments = (...args: string[]): Config => configFromArguments(args);

const problemOf = (fn: () => unknown): string => {
  try {
    fn();
  } catch (error) {
    return (error as Error).message;
  }
  return "";
};

describe("parseArguments()", () => {
  it.each([
    [["--nope"], "flag provided but not defined: -nope"],
    [["-nope=1"], "flag provided but not defined: -nope"],
    [["--heartbeat-interval", "abc"], 'invalid value "abc" for flag -heartbeat-interval: parse error'],
    [["--heartbeat-interval", "-1"], 'invalid value "-1" for flag -heartbeat-interval: parse error'],
    [["--max-wals", "0x_"], 'invalid value "0x_" for flag -max-wals: parse error'],
    [["--max-wals", "0x1__0"], 'invalid value "0x1__0" for flag -max-wals: parse error'],
    [["--pre-vote=maybe"], 'invalid boolean value "maybe" for -pre-vote: parse error'],
    [["--data-dir"], "flag needs an argument: -data-dir"],
    [["---x"], "bad flag syntax: ---x"],
    [["-=x"], "bad flag syntax: -=x"],
    [["--initial-cluster-state", "foo"], 'invalid value "foo" for flag -initial-cluster-state: invalid value'],
    [
      ["--listen-peer-urls", "foo"],
      'invalid value "foo" for flag -listen-peer-urls: URL scheme must be http, https, unix, or unixs: foo',
    ],
    [
      ["--max-concurrent-streams", "99999999999"],
      'invalid value "99999999999" for flag -max-concurrent-streams: strconv.ParseUint: parsing "99999999999": value out of range',
    ],
    [["--grpc-keepalive-interval", "5"], 'invalid value "5" for flag -grpc-keepalive-interval: parse error'],
  ])("refuses %j as Go's flag package does", (args, message) => {
    expect(problemOf(() => parseArguments(args))).toBe(message);
  });

  it("accepts one or two dashes, a value after = or in the next word, and Go's integers and durations", () => {
    const config = fromArguments(
      "-name=a",
      "--initial-cluster",
      "a=http://localhost:2380",
      "--snapshot-count=0x10",
      "--quota-backend-bytes=8_000_000",
      "--pre-vote=false",
      "--unsafe-no-fsync",
      "--grpc-keepalive-timeout",
      "1m30s",
    );
    expect(config).toMatchObject({
      name: "a",
      snapshotCount: 16,
      quotaBackendBytes: 8_000_000,
      preVote: false,
      unsafeNoFsync: true,
      grpcKeepAliveTimeoutMs: 90_000,
    });
  });

  it("treats the word after a boolean flag as an argument", () => {
    expect(parseArguments(["--pre-vote", "false", "--name", "x"]).rest).toEqual(["false", "--name", "x"]);
  });

  it("accepts obsolete flags", () => {
    expect(parseArguments(["--vv", "--snapshot", "--test.coverprofile=x"]).rest).toEqual([]);
  });
});

describe("applyEnvironment()", () => {
  const logOf = (flags: FlagSet, environment: Record<string, string>) => {
    const lines: { level: string; message: string; fields: object }[] = [];
    applyEnvironment(flags, environment, (level, message, fields) => lines.push({ level, message, fields }));
    return lines;
  };

  it("sets flags that are not on the command line, and logs each variable it uses", () => {
    const { flags } = parseArguments(["--name", "a"]);
    const notes = logOf(flags, { ETCD_DATA_DIR: "/d", ETCD_WAL_DIR: "", PATH: "/bin" });
    expect(flags.text("data-dir")).toBe("/d");
    expect(notes).toEqual([
      {
        level: "info",
        message: "recognized and used environment variable",
        fields: { "variable-name": "ETCD_DATA_DIR", "variable-value": "/d" },
      },
      {
        level: "warn",
        message: "unrecognized environment variable",
        fields: { "environment-variable": "ETCD_WAL_DIR=" },
      },
    ]);
  });

  it("fails if both flag and variable are set", () => {
    const { flags } = parseArguments(["--name", "a"]);
    expect(logOf(flags, { ETCD_NAME: "b" }).at(-1)).toEqual({
      level: "fatal",
      message:
        "conflicting environment variable is shadowed by corresponding command-line flag (either unset environment variable or disable flag))",
      fields: { "environment-variable": "ETCD_NAME" },
    });
  });

  it("names the variable of an invalid value", () => {
    const problem = problemOf(() => logOf(new FlagSet(), { ETCD_HEARTBEAT_INTERVAL: "abc" }));
    expect(problem).toBe('invalid value "abc" for ETCD_HEARTBEAT_INTERVAL: parse error');
  });

  it("warns about unknown variables and ETCD_VERSION", () => {
    const notes = logOf(new FlagSet(), { ETCD_NOPE: "1", ETCD_VERSION: "3" });
    expect(notes.map(({ message }) => message)).toEqual([
      "cannot set special environment variable",
      "unrecognized environment variable",
    ]);
  });

  it("has a variable for every flag", () => {
    for (const spec of flagSpecs) expect(envName(spec.name)).toMatch(/^ETCD_[A-Z0-9_.]+$/);
  });
});

describe("config file", () => {
  let folder: string;
  beforeAll(() => {
    folder = mkdtempSync(path.join(tmpdir(), "etcd-config-"));
  });
  afterAll(() => rmSync(folder, { recursive: true, force: true }));

  const load = async (text: string): Promise<Config> => {
    const file = path.join(folder, "etcd.yml");
    writeFileSync(file, text);
    const flags = await readConfigFile(file);
    resolveFlags(flags);
    validate(flags, () => {});
    return buildConfig(flags);
  };

  it("reads durations in nanoseconds, nested security settings and lists", async () => {
    const config = await load(
      [
        "name: 1a",
        "initial-cluster: 1a=http://localhost:2380",
        "grpc-keepalive-min-time: 7000000000",
        "client-transport-security:",
        "  cert-file: c.pem",
        "  client-cert-auth: true",
        "socket-options: {reuse-port: true}",
        "cipher-suites: [A, B]",
        "listen-client-urls: http://127.0.0.1:1, http://127.0.0.1:0",
      ].join("\n"),
    );
    expect(config).toMatchObject({
      name: "1a",
      grpcKeepAliveMinTimeMs: 7000,
      clientTls: { certFile: "c.pem", clientCertAuth: true },
      socketReusePort: true,
      cipherSuites: ["A", "B"],
      listenClientUrls: ["http://127.0.0.1:0", "http://127.0.0.1:1"],
      advertiseClientUrls: ["http://localhost:2379"],
      autoCompactionRetention: 0,
      tlsMinVersion: "",
    });
  });

  it("keeps the default of a comma-separated list that is an empty string", async () => {
    expect(await load('{cors: "", host-whitelist: "", listen-peer-urls: ""}')).toMatchObject({
      cors: [],
      hostWhitelist: ["*"],
      listenPeerUrls: ["http://localhost:2380"],
    });
  });

  it("without a compaction mode, a numeric retention disables compaction and a duration is periodic", async () => {
    expect((await load("auto-compaction-retention: '1'")).autoCompactionRetention).toBe(0);
    expect(await load("auto-compaction-retention: '5m'")).toMatchObject({
      autoCompactionMode: "periodic",
      autoCompactionRetention: 300_000,
    });
  });

  it.each([
    ["1", "", true],
    ["0", "", false],
    ["", "", false],
    ["5m", "", false],
    ["1", "revision", false],
  ])("the retention %j with the mode %j gets a warning: %s", (retention, mode, isWarned) => {
    const warnings: string[] = [];
    validate(flagsFromFile({ "auto-compaction-retention": retention, "auto-compaction-mode": mode }), (text) =>
      warnings.push(text),
    );
    expect(warnings.join().includes("auto-compaction-mode: periodic")).toBe(isWarned);
  });

  it.each([
    [
      "heartbeat-interval: abc",
      "error unmarshaling JSON: while decoding JSON: json: cannot unmarshal string into Go struct field configYAML.Config.heartbeat-interval of type uint",
    ],
    ["initial-cluster-state: foo", 'unexpected clusterState "foo"'],
    [
      "listen-client-urls: foo",
      "unexpected error setting up listen-client-urls: URL scheme must be http, https, unix, or unixs: foo",
    ],
    [
      "advertise-client-urls: foo",
      "unexpected error setting up advertise-peer-urls: URL scheme must be http, https, unix, or unixs: foo",
    ],
    ["proxy: maybe", "unexpected error setting up proxyFlag: invalid value"],
  ])("refuses %j", async (text, message) => {
    await expect(load(text)).rejects.toMatchObject({
      message: `${message} (${path.join(folder, "etcd.yml")}, line 1)`,
    });
  });

  it("reports a missing file with Go's text", async () => {
    await expect(readConfigFile("nofile.yml")).rejects.toThrow("open nofile.yml: no such file or directory");
  });

  it("ignores unknown keys, and accepts JSON", async () => {
    expect(flagsFromFile({ nope: 1, name: "x" }).text("name")).toBe("x");
    expect((await load('{"name": "default", "max-txn-ops": 7}')).maxTxnOps).toBe(7);
  });
});

describe("validate()", () => {
  it.each([
    [["--listen-peer-urls", "http://foo.example:2380"], "expected IP in URL for binding (http://foo.example:2380)"],
    [
      ["--advertise-client-urls", "http://:2379"],
      '--advertise-client-urls "http://:2379" must be "host:port" (unexpected empty host (http://:2379))',
    ],
    [["--heartbeat-interval", "0"], "--heartbeat-interval must be >0 (set to 0ms)"],
    [["--election-timeout", "0"], "--election-timeout must be >0 (set to 0ms)"],
    [
      ["--heartbeat-interval", "300"],
      "--election-timeout[1000ms] should be at least as 5 times as --heartbeat-interval[300ms]",
    ],
    [["--election-timeout", "50001"], "--election-timeout[50001ms] is too long, and should be set less than 50000ms"],
    [
      ["--listen-client-urls", "http://127.0.0.1:2379"],
      "--advertise-client-urls is required when --listen-client-urls is set explicitly",
    ],
    [["--auto-compaction-mode", "foo"], 'unknown auto-compaction-mode "foo"'],
    [
      ["--experimental-enable-lease-checkpoint-persist"],
      "setting experimental-enable-lease-checkpoint-persist requires experimental-enable-lease-checkpoint",
    ],
    [["--experimental-compact-hash-check-time", "0s"], "--experimental-compact-hash-check-time must be >0 (set to 0s)"],
    [["--tls-min-version", "TLS1.1"], 'unexpected TLS version "TLS1.1" (must be one of: TLS1.2, TLS1.3)'],
    [
      ["--tls-min-version", "TLS1.3", "--tls-max-version", "TLS1.2"],
      "min version (TLS1.3) is greater than max version (TLS1.2)",
    ],
    [
      ["--tls-min-version", "TLS1.3", "--cipher-suites", "A"],
      "cipher suites cannot be configured when only TLS1.3 is enabled",
    ],
    [
      ["--discovery", "http://x", "--initial-cluster", "a=http://localhost:1", "--discovery-fallback", "exit"],
      'multiple discovery or bootstrap flags are set. Choose one of "initial-cluster", "discovery" or "discovery-srv"',
    ],
    [
      ["--experimental-enable-distributed-tracing", "--experimental-distributed-tracing-sampling-rate", "1000001"],
      "distributed tracing configurition is not valid: (tracing sampling rate must be less than 1000000)",
    ],
  ])("refuses %j", (args, message) => {
    expect(problemOf(() => fromArguments(...args))).toBe(message);
  });

  it("accepts an election timeout of exactly 50 s", () => {
    expect(fromArguments("--election-timeout", "50000").electionTicks).toBe(500);
  });
});

describe("buildConfig()", () => {
  it("returns etcd's defaults in a frozen object", () => {
    const config = fromArguments();
    expect(Object.isFrozen(config)).toBe(true);
    expect(config).toMatchObject({
      name: "default",
      dataDir: "default.etcd",
      walDir: undefined,
      snapshotCount: 100_000,
      snapshotCatchupEntries: 5000,
      tickMs: 100,
      electionTicks: 10,
      maxRequestBytes: 1_572_864,
      maxTxnOps: 128,
      maxConcurrentStreams: 4_294_967_295,
      backendBatchIntervalMs: 100,
      backendBatchLimit: 10_000,
      watchProgressNotifyIntervalMs: 600_000,
      autoCompactionRetention: 0,
      isNewCluster: true,
      strictReconfigCheck: true,
      withoutEffect: [],
    });
    expect([...config.initialCluster]).toEqual([["default", ["http://localhost:2380"]]]);
  });

  it("derives the initial cluster from the name if only the name is set", () => {
    const { initialClusterText, dataDir } = fromArguments("--name", "abc");
    expect([initialClusterText, dataDir]).toEqual(["abc=http://localhost:2380", "abc.etcd"]);
  });

  it.each([
    ["periodic", "2", 2 * 3_600_000],
    ["periodic", "5m", 300_000],
    ["revision", "1000", 1000],
  ])("reads a retention in mode %s: %s", (mode, text, expected) => {
    const config = fromArguments("--auto-compaction-mode", mode, "--auto-compaction-retention", text);
    expect(config.autoCompactionRetention).toBe(expected);
  });

  it.each([
    ["foo", 'error parsing CompactionRetention: time: invalid duration "foo"'],
    ["-1", 'error parsing CompactionRetention: time: missing unit in duration "-1"'],
  ])("refuses the retention %s", (text, message) => {
    expect(problemOf(() => fromArguments("--auto-compaction-retention", text))).toBe(message);
  });

  it("lists flags that were set but have no effect", () => {
    expect(fromArguments("--experimental-memory-mlock").withoutEffect).toEqual([
      { flag: "experimental-memory-mlock", reason: "Node cannot lock memory" },
    ]);
  });

  it("lists the gateway's client certificate as having no effect, but not the peer client certificate", () => {
    const flags = ["client-cert-file", "client-key-file", "peer-client-cert-file", "peer-client-key-file"];
    const { withoutEffect } = fromArguments(...flags.map((flag) => `--${flag}=file.pem`));
    expect(withoutEffect.map(({ flag }) => flag)).toEqual(["client-cert-file", "client-key-file"]);
  });

  it("advertises the machine's address instead of the default URLs when listening on 0.0.0.0", () => {
    const { flags } = parseArguments([
      "--listen-client-urls=http://0.0.0.0:2379",
      "--advertise-client-urls=http://localhost:2379",
      "--listen-peer-urls=http://0.0.0.0:2380",
    ]);
    expect(adoptDefaultHost(flags, () => "10.0.0.7")).toBe("10.0.0.7");
    const config = buildConfig(flags);
    expect(config.advertiseClientUrls).toEqual(["http://10.0.0.7:2379"]);
    expect(config.advertisePeerUrls).toEqual(["http://10.0.0.7:2380"]);
  });
});

it("--max-concurrent-streams=0 means unlimited, as in grpc", () => {
  expect(fromArguments("--max-concurrent-streams", "0").maxConcurrentStreams).toBe(2 ** 32 - 1);
  expect(fromArguments("--max-concurrent-streams", "3").maxConcurrentStreams).toBe(3);
});
