/** Minor versions of etcd, and the changes of the storage version that etcd's own tool allows. */
import { NEWEST_RELEASE, releaseNamed } from "../../lib/releases.ts";
import type { Entry } from "../../pb/raftpb.ts";
import { OfflineError } from "../convert/errors.ts";
import { requestOf } from "../schema/requests.ts";

export interface Version {
  readonly major: number;
  readonly minor: number;
}

export const versionText = ({ major, minor }: Version): string => `${major}.${minor}`;
export const compareVersions = (a: Version, b: Version): number => a.major - b.major || a.minor - b.minor;

/** The last version that has the v2 API, and no storage version. */
export const V3_5: Version = { major: 3, minor: 5 };

export const storedText = (version: Version): string => `${versionText(version)}.0`;
export const isAbove = (a: Version | undefined, b: Version): boolean => a !== undefined && compareVersions(a, b) > 0;

/** Parses a stored version, such as `3.6.0`. */
export function versionIn(text: string | undefined): Version | undefined {
  const match = /^(\d+)\.(\d+)/.exec(text ?? "");
  return match ? { major: Number(match[1]), minor: Number(match[2]) } : undefined;
}

/** Returns the storage version as `3.8` if it is newer than this release knows. */
export function unknownVersionIn(text: string | undefined): string | undefined {
  const version = versionIn(text);
  const newest = versionIn(NEWEST_RELEASE.name);
  return version && newest && isAbove(version, newest) ? versionText(version) : undefined;
}

/** Parses the flag's value, with etcd's error texts. */
export function parseTargetVersion(text: string): Version {
  if (text.split(".").length !== 2) {
    throw new OfflineError(`wrong target version format, expected "X.Y", got ${JSON.stringify(text)}`);
  }
  const match = /^(\d+)\.(\d+)$/.exec(text);
  if (!match) throw new OfflineError(`failed to parse target version: ${text}.0 is not in dotted-tri format`);
  const version = { major: Number(match[1]), minor: Number(match[2]) };
  if (compareVersions(version, V3_5) < 0) {
    throw new OfflineError(`target version ${JSON.stringify(versionText(version))} not supported. Minimal "3.5"`);
  }
  return version;
}

/** Returns the version that is required by the requests which 3.6 added for testing downgrades; undefined: any. */
function versionOfWal(entries: readonly Entry[]): Version | undefined {
  const tests = entries.flatMap((entry) => requestOf(entry)?.downgradeVersionTest ?? []);
  return tests
    .flatMap(({ ver }) => [{ major: 3, minor: 6 }, versionIn(ver) ?? V3_5])
    .sort(compareVersions)
    .at(-1);
}

/** Returns why the schema cannot be migrated between the versions; undefined if it can. */
export function schemaProblem(current: Version, target: Version, entries: readonly Entry[]): string | undefined {
  if (current.major !== target.major) {
    return "cannot create migration plan: changing major storage version is not supported";
  }
  // The schemas of the known releases differ only in the storage version.
  for (let minor = current.minor; minor !== target.minor;) {
    const isUpgrade = minor < target.minor;
    const higher = isUpgrade ? minor + 1 : minor;
    const name = `${current.major}.${higher}`;
    if (!releaseNamed(name)?.hasStorageVersion)
      return `cannot create migration plan: version "${name}.0" is not supported`;
    minor += isUpgrade ? 1 : -1;
  }
  const wal = versionOfWal(entries);
  if (compareVersions(target, current) < 0 && wal && compareVersions(target, wal) < 0) {
    return (
      `cannot downgrade storage, WAL contains newer entries, as the target version (${versionText(target)}.0) is ` +
      `lower than the version (${versionText(wal)}.0) detected from WAL logs`
    );
  }
  return undefined;
}
