/** Server and cluster versions: `major.minor.patch`, compared numerically. */
import {
  type EmulatedVersion,
  NEWEST_RELEASE,
  OLDEST_RELEASE,
  RELEASES,
  type Release,
  releaseNamed,
} from "../lib/releases.ts";

export interface Version {
  readonly major: number;
  readonly minor: number;
  readonly patch: number;
}

/**
 * The oldest cluster version that this server can join. A new cluster runs at this version until the leader knows the
 * versions of all members.
 */
export const MIN_CLUSTER_VERSION = "3.0.0";

/** Returns the cluster version of a release, such as 3.6.0. */
export function versionOfRelease({ name }: Release): Version {
  const [major = 0, minor = 0] = name.split(".").map(Number);
  return { major, minor, patch: 0 };
}

/** Returns the highest cluster version that a member accepts. */
export function highestClusterVersion(emulated: EmulatedVersion): Version {
  return versionOfRelease(releaseNamed(emulated) ?? NEWEST_RELEASE);
}

/** Returns the newest release that is not above a version; the oldest one for a missing or malformed version. */
export function releaseOf(text: string | undefined): Release {
  const version = parseVersion(text ?? "");
  const found = version && RELEASES.findLast((release) => compareVersions(versionOfRelease(release), version) <= 0);
  return found ?? OLDEST_RELEASE;
}

/**
 * Parses a version. Returns undefined unless the text is three numbers, optionally followed by a pre-release or build
 * suffix.
 */
export function parseVersion(text: string): Version | undefined {
  const match = /^(\d{1,9})\.(\d{1,9})\.(\d{1,9})(?:[-+][0-9A-Za-z.+-]*)?$/.exec(text);
  return match ? { major: Number(match[1]), minor: Number(match[2]), patch: Number(match[3]) } : undefined;
}

export function compareVersions(a: Version, b: Version): number {
  return a.major - b.major || a.minor - b.minor || a.patch - b.patch;
}

/** Returns the version with patch 0, since only the minor release matters to the cluster: `3.5.16` becomes `3.5.0`. */
export function toClusterVersion(version: Version): Version {
  return { major: version.major, minor: version.minor, patch: 0 };
}

export function formatVersion(version: Version): string {
  return `${version.major}.${version.minor}.${version.patch}`;
}

/** Formats a cluster version for log lines, such as `3.5`. */
export function shortVersion(version: Version): string {
  return `${version.major}.${version.minor}`;
}

/** Returns the only valid downgrade target: the previous minor release. */
export function allowedDowngradeVersion(version: Version): Version {
  return { major: version.major, minor: version.minor - 1, patch: 0 };
}

/**
 * Returns whether a cluster version change is valid: any increase within a major release, or a decrease by one minor
 * release.
 */
export function isValidVersionChange(from: Version, to: Version): boolean {
  const [a, b] = [toClusterVersion(from), toClusterVersion(to)];
  return compareVersions(b, allowedDowngradeVersion(a)) === 0 || (a.major === b.major && compareVersions(a, b) < 0);
}
