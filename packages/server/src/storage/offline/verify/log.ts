/** Verifies the log, record by record from the first segment present, and the `.snap` files. */
import fs from "node:fs";
import path from "node:path";
import { copyBytes, EMPTY_BYTES, equalBytes, hexId } from "../../../lib/bytes.ts";
import { silentLogger } from "../../../lib/log.ts";
import { Metadata } from "../../../pb/etcdserverpb.ts";
import {
  ConfChange,
  ConfChangeType,
  ConfChangeV2,
  Entry,
  EntryType,
  HardState,
  type Snapshot,
} from "../../../pb/raftpb.ts";
import { type Record, Snapshot as WalSnapshot } from "../../../pb/walpb.ts";
import { type OpenFile, systemFiles } from "../../file-system.ts";
import { hasV2Store, startingSnapshot } from "../../members/without-v2-store.ts";
import { decodeConfChangeContext, decodeV2Store, type V2Content } from "../../schema/index.ts";
import { decodeSnapFile, snapFileName } from "../../snap/index.ts";
import { isSnapFile } from "../../snap/snap-store.ts";
import { WalError } from "../../wal/index.ts";
import { LogEnd } from "../../wal/log-end.ts";
import { listSegments, type SegmentName } from "../../wal/names.ts";
import { RecordReader } from "../../wal/reader.ts";
import { RecordType } from "../../wal/record-buffer.ts";
import {
  ENTRY_TAGS,
  fitsItsType,
  HARD_STATE_TAGS,
  hasOnlyFields,
  METADATA_TAGS,
  SNAPSHOT_TAGS,
} from "../../wal/record-fields.ts";
import { FULL_LAST_SEGMENT, SEGMENT_BYTES } from "../../wal/types.ts";
import { type FileReport, LOST, type Report } from "./report.ts";
import { isRuntimeLimit } from "../../../lib/go-errors.ts";

/** What has been read of the log so far. */
class State {
  metadata: Uint8Array | undefined;
  firstIndex = 0;
  lastIndex = 0;
  lastTerm = 0;
  hardState = HardState.create();
  entries = 0;
  crc = 0;
  snapshots: WalSnapshot[] = [];
  /** Membership changes, in order. */
  confEntries: Entry[] = [];
  appliedIndex = 0;
  /** The last entries up to `appliedIndex`. */
  lastApplied: Entry[] = [];
  end = new LogEnd();
  /** Whether the reading has stopped at a record that may be right in a later version. */
  isInDoubt = false;
  /** Discarded entries that etcd has read after a snapshot, and continued. */
  revived: { readonly first: number; readonly last: number }[] = [];
}

/** The whole log. Lists only the snapshots and membership changes that are committed. */
export interface LogContent extends Readonly<State> {
  readonly memberId: bigint;
  readonly clusterId: bigint;
}

/** Each start of a member adds two or three entries without a write. */
const LAST_APPLIED_MAX = 64;
const CONSEQUENCE_CORRUPT = `the server refuses to start, and the rest of the WAL is ${LOST}`;
const NO_MEMBERSHIP = `the WAL does not start at index 1, so the member list is ${LOST}`;

export async function verifyLog(walDir: string, report: Report, appliedIndex = 0): Promise<LogContent | undefined> {
  const onLog = report.on(walDir);
  let segments: SegmentName[];
  try {
    segments = await listSegments(systemFiles, walDir, silentLogger);
  } catch (error) {
    if (isRuntimeLimit(error)) throw error;
    onLog.lost((error as Error).message, "the member has no WAL, so its member and cluster IDs are unknown");
    return undefined;
  }
  const state = new State();
  state.appliedIndex = appliedIndex;
  for (const [i, segment] of segments.entries()) {
    const file = path.join(walDir, segment.name);
    const before = segments[i - 1];
    if (before && before.sequence + 1 !== segment.sequence) {
      onLog.lost(`segments are missing between ${before.name} and ${segment.name}`, CONSEQUENCE_CORRUPT);
    }
    state.end.addSegment(segment.firstIndex);
    if (!(await verifySegment(file, state, { isFirst: i === 0, isLast: i === segments.length - 1 }, report.on(file))))
      break;
  }
  if (state.hardState.commit > state.lastIndex && state.entries > 0) {
    onLog.lost(
      `the WAL ends with entry ${state.lastIndex}, but its commit index is ${state.hardState.commit}`,
      `entries ${state.lastIndex + 1} to ${state.hardState.commit} are ${LOST}`,
    );
  }
  for (const { first, last } of state.revived) {
    onLog.note(
      `etcd has revived the discarded entries ${first} to ${last}`,
      "their writes had failed, and may have replaced newer values: `etcdutl history` shows the changes of the keys",
    );
  }
  if (!state.metadata) return undefined;
  const { nodeId, clusterId } = Metadata.decode(state.metadata);
  const { commit } = state.hardState;
  return {
    ...state,
    memberId: nodeId,
    clusterId,
    snapshots: state.snapshots.filter(({ index }) => index <= commit),
    confEntries: state.confEntries.filter(({ index }) => index <= commit),
  };
}

/** Returns false if nothing after this segment can be read. */
async function verifySegment(
  segmentPath: string,
  state: State,
  position: { readonly isFirst: boolean; readonly isLast: boolean },
  report: FileReport,
): Promise<boolean> {
  const file = await systemFiles.open(segmentPath, "read");
  try {
    const size = await file.size();
    const reader = new RecordReader([{ file, size }], { reusesMemory: true });
    let count = 0;
    for (;;) {
      const at = reader.offset;
      let record: Record | undefined;
      try {
        record = await reader.next();
      } catch (error) {
        if (!(error instanceof WalError)) throw error;
        if (error.kind === "unexpectedEof" && position.isLast) {
          const truncation = `the next start truncates the WAL after entry ${state.lastIndex}, at byte ${reader.offset}`;
          if (await hasLaterWrites(reader, state.lastIndex)) {
            report.lost(
              error.message,
              `${truncation}, although committed entries follow. Do not start the member: they are ${LOST}`,
            );
          } else report.repairable(error.message, `${truncation}; an incomplete record was never acknowledged`);
        } else {
          report.lost(error.message, `${CONSEQUENCE_CORRUPT} (the last valid entry is ${state.lastIndex})`);
        }
        return false;
      }
      if (record === undefined) break;
      const problem = checkRecord(record, count, state, position.isFirst);
      if (problem !== undefined) {
        const text = `the record at byte ${at}: ${problem}`;
        state.isInDoubt = report.doubts(text);
        if (!state.isInDoubt) report.lost(text, CONSEQUENCE_CORRUPT);
        return false;
      }
      if (reader.offset % 8 !== 0) {
        report.repairable(`the record at byte ${at} has wrong padding`, "the server can still read it");
      }
      count++;
    }
    if (position.isLast && reader.offset >= SEGMENT_BYTES) {
      report.note(FULL_LAST_SEGMENT, `such a file had the entries after ${state.lastIndex}`);
    }
    if (position.isLast) await verifyTail(file, size, reader.offset, state, report);
    else if (reader.offset < size) {
      report.lost(`the records of this closed segment end at byte ${reader.offset} of ${size}`, CONSEQUENCE_CORRUPT);
    }
    state.crc = reader.crc;
    return true;
  } finally {
    await file.close();
  }
}

/**
 * Returns whether the damage is no torn last write: a later record commits the damaged entry, and an entry follows that
 * record. One write has its entries first.
 */
async function hasLaterWrites(reader: RecordReader, lastIndex: number): Promise<boolean> {
  let isCommitted = false;
  while (typeof (await reader.skipDamage()) !== "string") {
    try {
      for (let record = await reader.next(); record; record = await reader.next()) {
        if (isCommitted && record.type === RecordType.entry) return true;
        if (record.type !== RecordType.state || !fitsItsType(record)) continue;
        isCommitted ||= HardState.decode(record.data ?? new Uint8Array(0)).commit > lastIndex;
      }
    } catch (error) {
      if (!(error instanceof WalError)) throw error;
    }
  }
  return false;
}

/** Checks that only zeros follow the last record. */
async function verifyTail(file: OpenFile, size: number, from: number, state: State, report: FileReport): Promise<void> {
  const buffer = Buffer.allocUnsafeSlow(1024 * 1024);
  const zeros = Buffer.alloc(buffer.length);
  for (let at = from; at < size;) {
    const count = await file.read(buffer, 0, Math.min(buffer.length, size - at), at);
    if (count === 0) return;
    if (buffer.compare(zeros, 0, count, 0, count) !== 0) {
      const first = at + buffer.subarray(0, count).findIndex((byte) => byte !== 0);
      report.lost(
        `the WAL ends at byte ${from}, but more data follows from byte ${first}`,
        `the next start discards this data; unless a crash left it there, it held entry ${state.lastIndex + 1} and later ones`,
      );
      return;
    }
    at += count;
  }
}

/** Checks that a record's position and data fit its type. The CRC covers only the data, not the type. */
function checkRecord(record: Record, count: number, state: State, isFirstSegment: boolean): string | undefined {
  const data = record.data ?? new Uint8Array(0);
  if (count === 0 && record.type !== RecordType.crc) return "the segment does not start with a checksum record";
  if (count === 1 && record.type !== RecordType.metadata) return "the second record of the segment is not metadata";
  try {
    switch (record.type) {
      case RecordType.crc:
        if (count > 0) return "unexpected checksum record in the middle of a segment";
        if (!isFirstSegment && record.crc !== state.crc) return "the checksum does not match the previous segment";
        return undefined;
      case RecordType.metadata:
        if (!hasOnlyFields(data, METADATA_TAGS)) return "invalid metadata";
        if (state.metadata && !equalBytes(state.metadata, data))
          return "the member or cluster ID differs from that in earlier segments";
        state.metadata = copyBytes(data);
        return undefined;
      case RecordType.state: {
        const hardState = HardState.decode(data);
        if (!hasOnlyFields(data, HARD_STATE_TAGS)) return "invalid Raft hard state";
        if (hardState.term < state.hardState.term)
          return `the term drops from ${state.hardState.term} to ${hardState.term}`;
        if (hardState.commit < state.hardState.commit) {
          return `the commit index drops from ${state.hardState.commit} to ${hardState.commit}`;
        }
        state.hardState = hardState;
        return undefined;
      }
      case RecordType.snapshot: {
        const snapshot = WalSnapshot.decode(data);
        if (!hasOnlyFields(data, SNAPSHOT_TAGS)) return "invalid snapshot record";
        state.snapshots.push(snapshot);
        if (!state.end.leadsUpTo(snapshot)) {
          state.lastApplied = [];
          state.confEntries = state.confEntries.filter(({ index }) => index <= state.hardState.commit);
        }
        state.end.addSnapshot(snapshot);
        if (snapshot.index > state.lastIndex) {
          state.lastIndex = snapshot.index;
          state.lastTerm = snapshot.term;
        }
        return undefined;
      }
      case RecordType.entry:
        return checkEntry(data, state);
      default:
        return `unknown record type ${record.type}`;
    }
  } catch (error) {
    return (error as Error).message;
  }
}

function continuesDiscarded({ index }: Entry, { end, snapshots, hardState }: State): boolean {
  const snapshot = snapshots.at(-1);
  if (!snapshot || index <= end.lastIndex + 1 || snapshot.index > hardState.commit) return false;
  return index - 1 <= (end.lastDiscardedAfter(snapshot) ?? 0);
}

/** The reader reuses the memory of its records. */
const copyOf = (entry: Entry): Entry => ({ ...entry, data: entry.data && copyBytes(entry.data) });

function checkEntry(data: Uint8Array, state: State): string | undefined {
  const entry = Entry.decode(data);
  if (!hasOnlyFields(data, ENTRY_TAGS)) return "invalid entry";
  if (continuesDiscarded(entry, state)) state.revived.push({ first: state.end.lastIndex + 1, last: entry.index - 1 });
  else if (entry.index > state.lastIndex + 1 && state.entries > 0) {
    return `entry ${entry.index} follows entry ${state.lastIndex}`;
  }
  if (state.firstIndex === 0) state.firstIndex = entry.index;
  if (entry.index <= state.hardState.commit && state.entries > 0 && entry.index <= state.lastIndex) {
    return `entry ${entry.index} is written again after it was committed`;
  }
  if (entry.index <= state.appliedIndex && entry.index > state.appliedIndex - LAST_APPLIED_MAX) {
    state.lastApplied = [...state.lastApplied.filter(({ index }) => index < entry.index), copyOf(entry)];
  }
  state.entries++;
  state.end.addEntry(entry.index, entry.term);
  state.lastIndex = entry.index;
  state.lastTerm = entry.term;
  state.confEntries = state.confEntries.filter(({ index }) => index < entry.index);
  if (entry.type === EntryType.EntryConfChangeV2) ConfChangeV2.decode(entry.data ?? EMPTY_BYTES);
  if (entry.type !== EntryType.EntryConfChange) return undefined;
  const change = copyBytes(entry.data ?? EMPTY_BYTES);
  const { type, context = EMPTY_BYTES } = ConfChange.decode(change);
  // Throws if the change is malformed.
  if (type !== ConfChangeType.ConfChangeRemoveNode) decodeConfChangeContext(context);
  state.confEntries.push({ ...entry, data: change });
  return undefined;
}

export interface SnapContent {
  readonly index: number;
  readonly term: number;
  readonly voters: readonly bigint[];
  readonly learners: readonly bigint[];
  /** Undefined if only the database has the members. */
  readonly store: V2Content | undefined;
  readonly snapshot: Snapshot;
}

function contentOf(snapshot: Snapshot): SnapContent {
  const { index, term, confState } = snapshot.metadata;
  const store = hasV2Store(snapshot) ? decodeV2Store(snapshot.data) : undefined;
  return { index, term, voters: confState.voters, learners: confState.learners, store, snapshot };
}

/** Returns the snapshot from which the member starts. */
export function verifySnaps(
  snapDir: string,
  log: LogContent | undefined,
  storageVersion: string | undefined,
  report: Report,
): SnapContent | undefined {
  const known = new Set((log?.snapshots ?? []).map(snapFileName));
  let newest: SnapContent | undefined;
  const damaged: { readonly file: string; readonly problem: string }[] = [];
  const names = fs.readdirSync(snapDir).filter(isSnapFile);
  for (const name of names.sort()) {
    const file = path.join(snapDir, name);
    try {
      const snapshot = decodeSnapFile(fs.readFileSync(file));
      const { index, term } = snapshot.metadata;
      if (snapFileName({ index, term }) !== name)
        throw new Error(`the file name does not match term ${term}, index ${index}`);
      const content = contentOf(snapshot);
      if (log && !known.has(name)) {
        report.on(file).note("the WAL does not record this snapshot", "the server ignores it");
        continue;
      }
      newest = content;
    } catch (error) {
      if (isRuntimeLimit(error)) throw error;
      damaged.push({ file, problem: (error as Error).message });
    }
  }
  const start = startingSnapshot(newest?.snapshot, log?.snapshots.at(-1), storageVersion);
  if (start && start !== newest?.snapshot) newest = contentOf(start);
  const isReplaceable = newest !== undefined || log?.firstIndex === 1;
  for (const { file, problem } of damaged) {
    const onFile = report.on(file);
    if (onFile.doubts(problem)) continue;
    if (isReplaceable)
      onFile.repairable(problem, "the next start skips it, and uses another snapshot or the complete WAL");
    else onFile.lost(problem, `there is no other snapshot, and ${NO_MEMBERSHIP}`);
  }
  if (newest) verifyMembershipOf(newest, report.on(path.join(snapDir, snapFileName(newest))));
  else if (log && damaged.length === 0 && log.firstIndex > 1) {
    const onDir = report.on(snapDir);
    const problem = "there is no snapshot";
    if (!onDir.doubts(problem)) onDir.lost(problem, NO_MEMBERSHIP);
  }
  return newest;
}

function verifyMembershipOf(snap: SnapContent, report: FileReport): void {
  if (!snap.store) return;
  const members = new Set(snap.store.members.keys());
  const add = (problem: string) =>
    report.doubts(problem) || report.repairable(problem, "the next snapshot corrects this");
  for (const id of [...snap.voters, ...snap.learners]) {
    if (!members.delete(id)) add(`member ${hexId(id)} is in the Raft configuration but not in the member list`);
  }
  for (const id of members) add(`member ${hexId(id)} is in the member list but not in the Raft configuration`);
}
