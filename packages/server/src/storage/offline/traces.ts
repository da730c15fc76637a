// Carries what `inspect` compares to another machine, so that the directories themselves can stay on their hosts.
import { jobOf } from "../convert/job.ts";
import type { MemberDirs } from "../convert/member-dir.ts";
import { currentRevision, kindOfFile, openStore } from "../convert/store.ts";
import { pathsToRead } from "../data-dir/data-dir.ts";
import { readConsistentIndex } from "../schema/meta.ts";
import { compareClusters, type Found, foundIn, type Inspected, readFound } from "./inspect.ts";
import { databaseIn } from "./nearby-members.ts";
import { readLogOf } from "./salvage/find.ts";
import type { Verified } from "./verify/index.ts";

/** JSON has neither of these types. */
const toText = (_: string, value: unknown): unknown =>
  typeof value === "bigint" ? { bigint: String(value) } : value instanceof Set ? { set: [...value] } : value;
const fromText = (_: string, value: { bigint?: string; set?: unknown[] } | null): unknown =>
  value?.bigint !== undefined ? BigInt(value.bigint) : value?.set ? new Set(value.set) : value;

function traceOf({ log, ...found }: Found): string {
  using _ = log;
  const signatures = log?.indexes.map((index) => log.signatureOf(index));
  return JSON.stringify({ ...found, log: log && { ...log, signatures } }, toText);
}

export const traceOfStopped = async (dir: MemberDirs, verified: Verified): Promise<string> =>
  traceOf(await readFound(dir, verified, { isCompared: true }));

/** Files that are being written cannot be verified, so this only reads how far they go. */
export async function traceOfRunning(dir: MemberDirs): Promise<string> {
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
    sizeBytes: 0,
    rows: 0,
    hash: undefined,
  } as const;
  const position = { revision, consistentIndex, memberId, clusterId, lastIndex, lastTerm, term: lastTerm, commit };
  return traceOf(await foundIn(dir, { ...unchecked, ...position, database, backend }, revision, async () => log));
}

/** The `dataDir` of each copy in the result is the position of its trace. */
export function compareTraces(traces: readonly string[]): Inspected {
  const found = traces.map((trace, i): Found => {
    const { log, ...rest } = JSON.parse(trace, fromText);
    const signatures = new Map<number, number | null>(
      log?.indexes.map((index: number, at: number) => [index, log.signatures[at]]),
    );
    return {
      ...rest,
      dataDir: String(i),
      log: log && { ...log, signatureOf: (index: number) => signatures.get(index) ?? undefined },
    };
  });
  return compareClusters(found);
}
