// Carries what `inspect` compares to another machine, so that the directories themselves can stay on their hosts.
// A trace has only the entries near its own marks. A second read adds those near the marks of the other traces.
import { jobOf } from "../convert/job.ts";
import type { MemberDirs } from "../convert/member-dir.ts";
import { currentRevision, kindOfFile, openStore } from "../convert/store.ts";
import { pathsToRead } from "../data-dir/data-dir.ts";
import { readConsistentIndex } from "../schema/meta.ts";
import { accessOf, alarmsOf, type StoredAlarm } from "./access-facts.ts";
import { readFact } from "./count-keys.ts";
import { type ComparedLog, comparedLog, indexesNear, marksOf } from "./histories.ts";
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

export interface EntriesRequest extends MemberDirs {
  readonly database: string;
  readonly marks: readonly number[];
}

/** Null stands for undefined. */
type TracedEntry = readonly [index: number, term: number | null, signature: number | null];

interface ParsedTrace extends Found, StoredSettings {
  readonly entries: ReadonlyMap<number, TracedEntry>;
  /** The result of {@link readEntries} has been appended. */
  readonly isCompleted: boolean;
}

/** Comes before each list of entries. JSON escapes it. */
const SEPARATOR = "\t";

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

export function entriesText(log: ComparedLog, marks: readonly number[]): string {
  const entries = indexesNear(marks, log).map((index) => [index, log.termOf(index), log.signatureOf(index)]);
  return SEPARATOR + JSON.stringify(entries);
}

/** Returns one line. */
export const traceText = (found: Found & StoredSettings): string =>
  JSON.stringify(found, toText) + (found.log ? entriesText(found.log, marksOf(found)) : "");

function parseTrace(text: string): ParsedTrace {
  const [facts = "", own = "[]", added] = text.split(SEPARATOR);
  const { log, ...found } = JSON.parse(facts, fromText);
  // The first read decides, because the other facts are of its time.
  const all: TracedEntry[] = [...JSON.parse(added ?? "[]"), ...JSON.parse(own)];
  const entries = new Map(all.filter(([index]) => index <= log.lastIndex).map((entry) => [entry[0], entry]));
  const termOf = (index: number): number | undefined => entries.get(index)?.[1] ?? undefined;
  const signatureOf = (index: number): number | undefined => entries.get(index)?.[2] ?? undefined;
  return { ...found, log: log && { ...log, termOf, signatureOf }, entries, isCompleted: added !== undefined };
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
 * Returns what to pass to {@link readEntries} for each trace; undefined if it has all entries that are compared. Which
 * those are depends on where the other logs begin and end.
 */
export function entriesToRead(traces: readonly string[]): (EntriesRequest | undefined)[] {
  const all = traces.map(parseTrace);
  const marks = [...new Set(all.flatMap(marksOf))];
  return all.map(({ dataDir, walDir, verified, log, entries, isCompleted }) => {
    const isLacking = !isCompleted && log && indexesNear(marks, log).some((index) => !entries.has(index));
    return isLacking ? { dataDir, walDir, database: verified.database, marks } : undefined;
  });
}

/** Returns the text to append to a trace. A running member may have purged entries since, which then prove nothing. */
export async function readEntries({ dataDir, walDir, database, marks }: EntriesRequest): Promise<string> {
  using log = comparedLog(await readLogOf({ walDir: pathsToRead(dataDir, walDir).walDir, database }, jobOf({})));
  return entriesText(log, marks);
}

/**
 * Directories that have never had data are in none of the clusters.
 * @param traces with what {@link entriesToRead} asks for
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
