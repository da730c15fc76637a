// Carries what `inspect` compares to another machine, so that the directories themselves can stay on their hosts.
import { jobOf } from "../convert/job.ts";
import type { MemberDirs } from "../convert/member-dir.ts";
import { currentRevision, kindOfFile, openStore } from "../convert/store.ts";
import { pathsToRead } from "../data-dir/data-dir.ts";
import { readConsistentIndex } from "../schema/meta.ts";
import { accessOf, alarmsOf, type StoredAlarm } from "./access-facts.ts";
import { readFact } from "./count-keys.ts";
import { type Copy, compareClusters, type Found, foundIn, readFound } from "./inspect.ts";
import { databaseIn } from "./nearby-members.ts";
import { intactBaseOf, newestCopy } from "./newest-copy.ts";
import { rowChecksums } from "./row-checksums.ts";
import { readLogOf } from "./salvage/find.ts";
import type { Verified } from "./verify/index.ts";

/** What a recovery from a directory must know besides its history. Both are empty if the database is damaged. */
interface StoredSettings {
  readonly alarms: readonly StoredAlarm[];
  readonly isAuthEnabled: boolean;
}

export interface TracedCopy extends Copy, StoredSettings {
  /** The position of its trace. */
  readonly at: number;
}

/** The directories that have one history. */
export interface TracedCluster {
  readonly clusterId: bigint | undefined;
  readonly copies: readonly TracedCopy[];
  /** The one with the newest data. */
  readonly source: TracedCopy;
  /** An intact directory whose database the log of a damaged source continues. */
  readonly base: TracedCopy | undefined;
}

/** JSON has none of these types. */
function toText(_: string, value: unknown): unknown {
  if (typeof value === "bigint") return { bigint: String(value) };
  if (value instanceof Set) return { set: [...value] };
  return value instanceof Map ? { map: [...value] } : value;
}

function fromText(_: string, value: { bigint?: string; set?: unknown[]; map?: [unknown, unknown][] } | null): unknown {
  if (value?.bigint !== undefined) return BigInt(value.bigint);
  if (value?.set) return new Set(value.set);
  return value?.map && !Array.isArray(value) ? new Map(value.map) : value;
}

/** Returns one line of JSON. */
export function traceText({ log, ...found }: Found & StoredSettings): string {
  const signatures = log?.indexes.map((index) => log.signatureOf(index));
  const terms = log?.indexes.map((index) => log.termOf(index));
  return JSON.stringify({ ...found, log: log && { ...log, signatures, terms } }, toText);
}

function parseTrace(text: string): Found & StoredSettings {
  const { log, ...found } = JSON.parse(text, fromText);
  const positions = new Map<number, number>(log?.indexes.map((index: number, at: number) => [index, at]));
  const lookUp = (values: readonly (number | null)[]) => (index: number) =>
    values[positions.get(index) ?? -1] ?? undefined;
  return { ...found, log: log && { ...log, signatureOf: lookUp(log.signatures), termOf: lookUp(log.terms) } };
}

function traceOf(found: Found, revisions: readonly number[]): string {
  using _ = found.log;
  const { database } = found.verified;
  return traceText({
    ...found,
    rows: rowChecksums(database, [...revisions, found.revision ?? 0]),
    alarms: readFact(database, alarmsOf) ?? [],
    isAuthEnabled: accessOf(database)?.isAuthEnabled ?? false,
  });
}

/** @param revisions the newest revision of each other directory */
export const traceOfStopped = async (
  dir: MemberDirs,
  verified: Verified,
  revisions: readonly number[],
): Promise<string> => traceOf(await readFound(dir, verified, { isCompared: true }), revisions);

/** Files that are being written cannot be verified, so this only reads how far they go. */
export async function traceOfRunning(dir: MemberDirs, revisions: readonly number[]): Promise<string> {
  const { memberDir, walDir } = pathsToRead(dir.dataDir, dir.walDir);
  const database = databaseIn(memberDir) ?? "";
  const backend = kindOfFile(database);
  using store = openStore(database, backend);
  const revision = Math.max(1, currentRevision(store));
  const consistentIndex = readConsistentIndex({ peek: (table, key) => store.get(table, key) }).index;

  const log = await readLogOf({ walDir, database }, jobOf({}));
  const { memberId, lastIndex, commit } = log;
  const lastTerm = log.termOf(lastIndex) ?? 0;
  const clusterId = log.files.at(-1)?.start?.clusterId;
  const unchecked = {
    verdict: "clean",
    findings: [],
    omitted: new Map(),
    sizeBytes: store.sizeBytes,
    rows: 0,
    hash: undefined,
  } as const;
  const position = { revision, consistentIndex, memberId, clusterId, lastIndex, lastTerm, term: lastTerm, commit };
  const verified = { ...unchecked, ...position, database, backend };
  return traceOf(await foundIn(dir, verified, revision, async () => log), revisions);
}

/**
 * Directories that have never had data are in none of the clusters.
 * @param earlierCommits the commit index of each member before the first trace began; Infinity unless it takes writes
 */
export function compareTraces(traces: readonly string[], earlierCommits: readonly number[]): TracedCluster[] {
  const found = traces.map((text, at) => ({ ...parseTrace(text), earlierCommit: earlierCommits[at] }));
  const whole = compareClusters(found);
  const traced = (copy: Copy): TracedCopy => {
    const at = found.findIndex(({ verified }) => verified === copy.verified);
    const { alarms, isAuthEnabled } = found[at] as StoredSettings;
    return { ...copy, at, alarms, isAuthEnabled };
  };

  return (whole.clusters ?? [whole]).flatMap(({ copies: all, clusterId }) => {
    const copies = all.filter(({ problem }) => problem !== "empty");
    const source = newestCopy(copies) ?? copies[0];
    if (!source) return [];
    const base = intactBaseOf(source, copies);
    return { clusterId, copies: copies.map(traced), source: traced(source), base: base && traced(base) };
  });
}
