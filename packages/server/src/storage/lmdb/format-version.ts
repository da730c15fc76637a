/**
 * Recognizes a database that a later release has written. Its format version is the row that marks the index as
 * complete. That row is absent while the index is rebuilt, so a format that changes more than the index tables must
 * also add a table.
 */
import { hasRightSum, SUM_BYTES, SUMS_MARK } from "../backend/sums.ts";
import { TABLES } from "../backend/types.ts";
import { FORMAT_VERSION, INDEX_MARKER_KEY } from "../schema/index-rows.ts";
import { LmdbFileError } from "./format.ts";
import type { LmdbFile } from "./walk.ts";

const KNOWN_TABLES: ReadonlySet<string> = new Set([...TABLES, SUMS_MARK]);

export class LaterFormatError extends Error {
  override readonly name = "LaterFormatError";

  constructor(path: string, evidence: string) {
    super(
      `${path} was written by a later release of etcd-ts: ${evidence}. It was not changed. ` +
        "Use that release, or restore a snapshot that it has saved",
    );
  }
}

/** Returns 0 if the row is absent or damaged: the index is then rebuilt. */
function formatVersion({ indexMarker }: LmdbFile): number {
  const isDamaged = indexMarker?.length === 1 + SUM_BYTES && !hasRightSum(INDEX_MARKER_KEY, indexMarker);
  return isDamaged ? 0 : (indexMarker?.[0] ?? 0);
}

/** Returns the names of the tables that a copy of the file would lose. */
const unknownTables = (file: LmdbFile): string[] => [...file.tables.keys()].filter((name) => !KNOWN_TABLES.has(name));

/** Returns the known table that is missing, if `unknown` could be its damaged name. */
function replacedTable(file: LmdbFile, unknown: string): string | undefined {
  // Old files lack the mark anyway, so only a similar name counts: one with a changed byte, or a changed length.
  const resemblesMark =
    unknown.length === SUMS_MARK.length || SUMS_MARK.startsWith(unknown) || unknown.startsWith(SUMS_MARK);
  return [...KNOWN_TABLES].find((name) => !file.tables.has(name) && (name !== SUMS_MARK || resemblesMark));
}

/** Returns the error for a file of a later release. An unknown table in place of a known one is damage instead. */
export function laterFormatError(path: string, file: LmdbFile): LaterFormatError | undefined {
  const version = formatVersion(file);
  if (version > FORMAT_VERSION) {
    return new LaterFormatError(path, `it has format ${version}, and this release reads up to ${FORMAT_VERSION}`);
  }
  const [table] = unknownTables(file);
  if (table === undefined || replacedTable(file, table) !== undefined) return undefined;
  return new LaterFormatError(path, `it has the table ${JSON.stringify(table)}, which this release does not know`);
}

/** Throws unless this release knows the format and every table of the file. */
export function requireKnownFormat(path: string, file: LmdbFile): void {
  const later = laterFormatError(path, file);
  if (later) throw later;
  const [table] = unknownTables(file);
  if (table === undefined) return;
  const missing = replacedTable(file, table);
  throw new LmdbFileError(`${path} has an unknown table ${JSON.stringify(table)}, and lacks the table "${missing}"`);
}
