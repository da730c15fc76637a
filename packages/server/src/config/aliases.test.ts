import { expect, it } from "vitest";
import { buildConfig, resolveFlags } from "./config.ts";
import { configFromArguments } from "./testing/from-arguments.ts";
import { flagsFromFile } from "./parse.ts";

const configOf = (line: string) => configFromArguments(line.split(" "));

it("the flags that kubeadm writes for 3.6 and for 3.5 give the same configuration", () => {
  expect(configOf("--feature-gates=InitialCorruptCheck=true --watch-progress-notify-interval=5s")).toEqual(
    configOf("--experimental-initial-corrupt-check=true --experimental-watch-progress-notify-interval=5s"),
  );
});

it.each([
  [
    "--feature-gates=CompactHashCheck=0,AllAlpha=1",
    { compactHashCheck: false, initialCorruptCheck: true, leaseCheckpointPersist: true, stopGrpcServiceOnDefrag: true },
  ],
  ["--feature-gates=AllAlpha=true --experimental-initial-corrupt-check=false", { initialCorruptCheck: false }],
  [
    "--feature-gates=CompactHashCheck=true --feature-gates=LeaseCheckpoint=true",
    { compactHashCheck: true, leaseCheckpoint: true },
  ],
  ["--feature-gates=AllBeta=false", { withoutEffect: [{ flag: "experimental-txn-mode-write-with-shared-buffer" }] }],
  ["--memory-mlock", { withoutEffect: [{ flag: "memory-mlock" }] }],
  ["--initial-advertise-peer-urls=http://192.0.2.1:1", { peerLocalAddress: undefined }],
  [
    "--feature-gates=SetMemberLocalAddr=true --initial-advertise-peer-urls=http://127.0.0.1:1,http://[::1]:1,http://[fd00::1]:1",
    { peerLocalAddress: "fd00::1" },
  ],
])("%s sets %j", (line, expected) => {
  expect(configOf(line)).toMatchObject(expected);
});

it.each([
  ["--feature-gates=X=true", 'invalid value "X=true" for flag -feature-gates: unrecognized feature gate: X'],
  ["--feature-gates=AllBeta", "missing bool value for AllBeta"],
  ["--feature-gates=AllBeta=x", 'invalid value of AllBeta=x, err: strconv.ParseBool: parsing "x": invalid syntax'],
  ["--feature-gates=LeaseCheckpointPersist=true", "requires enabling feature gate LeaseCheckpoint"],
  [
    "--feature-gates=InitialCorruptCheck=false --experimental-initial-corrupt-check",
    "cannot specify both flags: --experimental-initial-corrupt-check=true and --feature-gates=InitialCorruptCheck=false at",
  ],
  [
    "--memory-mlock --experimental-memory-mlock",
    "cannot set --experimental-memory-mlock and --memory-mlock at the same time, please use --memory-mlock only",
  ],
  ["--compact-hash-check-time=0s", "--compact-hash-check-time must be >0 (set to 0s)"],
  ["--initial-corrupt-check", "flag provided but not defined"],
  ["--discovery-token=t", "both --discovery-token and --discovery-endpoints must be set"],
])("%s is refused", (line, message) => {
  expect(() => configOf(line)).toThrow(message);
});

it("a config file accepts the keys of 3.6", () => {
  const flags = flagsFromFile({
    "feature-gates": "InitialCorruptCheck = true",
    "snapshot-catchup-entries": 7,
    "peer-transport-security": { "skip-client-san-verification": true },
  });
  resolveFlags(flags);
  expect(buildConfig(flags)).toMatchObject({
    initialCorruptCheck: true,
    snapshotCatchupEntries: 7,
    peerTls: { skipClientSanVerification: true },
  });
});

it("v3 discovery cannot be combined with --initial-cluster", () => {
  const line = "--discovery-token=t --discovery-endpoints=a:1";
  expect(configOf(line).initialClusterText).toBe("");
  expect(() => configOf(`${line} --initial-cluster=a=http://a:2`)).toThrow("multiple discovery or bootstrap flags");
});
