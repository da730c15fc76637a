/** The feature gates of etcd 3.6 and later. Most replace a boolean flag of 3.5. */
import type { Release } from "../lib/releases.ts";

interface FeatureGate {
  readonly name: string;
  /** Alpha gates are off by default, beta gates on. */
  readonly stage: "Alpha" | "Beta";
  readonly flag?: string;
  /** Only for a gate without a flag. */
  readonly help?: string;
}

export const SET_MEMBER_LOCAL_ADDR: FeatureGate = {
  name: "SetMemberLocalAddr",
  stage: "Alpha",
  help: "Connect to peers from the first IP address in --initial-advertise-peer-urls that is not loopback or unspecified.",
};

export const featureGates: readonly FeatureGate[] = [
  { name: "CompactHashCheck", stage: "Alpha", flag: "experimental-compact-hash-check-enabled" },
  { name: "InitialCorruptCheck", stage: "Alpha", flag: "experimental-initial-corrupt-check" },
  { name: "LeaseCheckpoint", stage: "Alpha", flag: "experimental-enable-lease-checkpoint" },
  { name: "LeaseCheckpointPersist", stage: "Alpha", flag: "experimental-enable-lease-checkpoint-persist" },
  SET_MEMBER_LOCAL_ADDR,
  { name: "StopGRPCServiceOnDefrag", stage: "Alpha", flag: "experimental-stop-grpc-service-on-defrag" },
  { name: "TxnModeWriteWithSharedBuffer", stage: "Beta", flag: "experimental-txn-mode-write-with-shared-buffer" },
  {
    name: "FastLeaseKeepAlive",
    stage: "Beta",
    help: "Has no effect: a known lease is always renewed without waiting for earlier entries, unless one of them revokes it.",
  },
  {
    name: "PriorityRequest",
    stage: "Alpha",
    help: "Accept lease revocations while apply lags by up to twice the number of entries at which writes are refused.",
  },
];

/** Returns whether a gate is on, and belongs to the release that the member acts as. */
export function isGateOn(
  features: readonly { readonly name: string; readonly isEnabled: boolean }[],
  name: "PriorityRequest",
  release: Release,
): boolean {
  return release.featureGates.includes(name) && features.some((gate) => gate.name === name && gate.isEnabled);
}

export const gateNames: readonly string[] = ["AllAlpha", "AllBeta", ...featureGates.map(({ name }) => name)];

/** Returns the last value for a name among `Name=true` and `Name=false` pairs. */
export function explicitGateValue(pairs: readonly string[], name: string): boolean | undefined {
  return pairs.findLast((pair) => pair.startsWith(`${name}=`))?.endsWith("=true");
}

/** Returns the value given for the gate, or else for `AllAlpha` or `AllBeta`; undefined if the default applies. */
export function gateValue(pairs: readonly string[], { name, stage }: FeatureGate): boolean | undefined {
  return explicitGateValue(pairs, name) ?? explicitGateValue(pairs, `All${stage}`);
}
