// Builds the snapshot of a moment: the rows of a base, followed by the changes after it, compacted as the cluster was.
import { openTemporaryFile, Spool, type TemporaryFile, temporaryFileError } from "@etcd-ts/cli";
import {
  type Alarm,
  type Base,
  type Moment,
  type Repository,
  readBase,
  readFrames,
  readRecorded,
  UnusableObjectError,
} from "@etcd-ts/backup";
import {
  compactRevisionOf,
  currentRevision,
  isTombstoneKey,
  type JobOptions,
  keyOfKeyValue,
  mainOfRevisionKey,
  openStore,
  readKeyValue,
  revisionKey,
  rewriteSnapshot,
  type Store,
  storedLeases,
  tombstoneKey,
} from "@etcd-ts/server/storage";
import { KeyTable } from "../key-table.ts";
import { KeyCount } from "./key-count.ts";
import { Leases } from "./leases.ts";

const LOOK_AHEAD_FRAMES = 30;

type Row = readonly [key: Uint8Array, value: Uint8Array];

export interface ReplayOptions extends Pick<Moment, "span" | "timeMs" | "revision" | "period"> {
  readonly repository: Repository;
  readonly base: Base;
  /** Where the temporary files go. */
  readonly folder: string;
  readonly job: JobOptions;
  /** Replaces the compaction that the frames up to the moment have recorded. */
  readonly compactRevision?: number;
}

export interface Replayed {
  /** A snapshot with its sha256. The caller disposes of it. */
  readonly file: TemporaryFile;
  readonly revision: number;
  /** When the backup received that revision; the time of the base if the base has it. */
  readonly timeMs: number;
  /** Undefined if they are those of a base that does not list them. */
  readonly alarms: readonly Alarm[] | undefined;
  readonly keys: KeyCount;
}

/** The base cannot be used, but an earlier one may be. */
export class UnusableBaseError extends UnusableObjectError {}

export async function replay(options: ReplayOptions): Promise<Replayed> {
  const { repository, base, folder, job } = options;
  using baseFile = openTemporaryFile({ folder, needsPath: true });
  let doneBytes = 0;
  await readBase(repository, base, (piece) => {
    job.signal?.throwIfAborted();
    baseFile.append(piece);
    doneBytes += piece.length;
    job.onProgress?.({ what: "reading the base", doneBytes, totalBytes: 0 });
  }).catch((error: unknown) => {
    throw error instanceof UnusableObjectError ? new UnusableBaseError(error.message) : error;
  });
  using store = openStore(baseFile.path, "bbolt");
  using changes = new Spool();
  const leases = new Leases(storedLeases(store));
  const reached = await readChanges(options, Math.max(1, currentRevision(store)), changes, leases);
  const compactRevision = Math.max(
    compactRevisionOf(store),
    options.compactRevision ?? (await lastCompaction(options, reached)),
  );
  const keys = new KeyCount(options.span.firstRevision);
  const keyRows = compacted(() => rowsOf(store, changes), compactRevision, leases, keys);
  await lookAheadForTtls(options, reached.frame, leases);
  const file = openTemporaryFile({ folder, needsPath: true });
  try {
    const alarms = reached.alarms?.map(({ memberId, alarm }) => ({ memberId: BigInt(memberId), alarm }));
    const content = { keyRows, leases: leases.result(), alarms, compactRevision };
    await rewriteSnapshot({ ...job, ...content, base: store, path: file.path });
    return { file, revision: reached.revision, timeMs: reached.timeMs, alarms: reached.alarms, keys };
  } catch (error) {
    file[Symbol.dispose]();
    throw temporaryFileError(error, folder);
  }
}

/** Spools the rows after the base's revision, up to the moment. A row is its key's length, its key and its value. */
async function readChanges(options: ReplayOptions, baseRevision: number, rows: Spool, leases: Leases) {
  const { repository, span, base, job } = options;
  const start = { revision: baseRevision, timeMs: base.timeMs, compactRevision: -1, frame: base.frame - 1 };
  const reached = { ...start, alarms: base.alarms };
  /** Frames before the moment's period are all before the moment, whatever the clock said then. */
  const limitMs = (frame: number): number =>
    frame >= (options.period?.firstFrame ?? 0) ? options.timeMs : Number.POSITIVE_INFINITY;
  const isComplete = (frame: number, untilMs: number): boolean =>
    reached.revision >= options.revision || (reached.revision >= base.revision && untilMs >= limitMs(frame));
  if (isComplete(base.frame, base.timeMs)) return reached;
  const totalBytes = span.segments.reduce((sum, { lastFrame, bytes }) => sum + (lastFrame < base.frame ? 0 : bytes), 0);
  let doneBytes = 0;
  for await (const frame of readFrames(repository, span, base)) {
    const { frame: number, checkpoint, compactRevision = -1, untilMs, alarms } = frame.header;
    const untilLimitMs = limitMs(number);
    let isBeyond = false;
    let hasPut = false;
    for await (const records of readRecorded(repository, frame)) {
      job.signal?.throwIfAborted();
      for (const recorded of records) {
        if (recorded.kind === "leases") {
          if (isBeyond || recorded.timeMs > untilLimitMs) leases.applyLater(recorded);
          else leases.apply(recorded);
          continue;
        }
        const { revision, timeMs, skipped, events } = recorded;
        isBeyond ||= revision > options.revision || (revision > base.revision && timeMs > untilLimitMs);
        if (isBeyond || revision <= baseRevision) continue;
        const expected = reached.revision + (skipped > 0 ? 0 : 1);
        if (revision !== expected) {
          throw new UnusableObjectError(`${frame.path} has revision ${revision} where ${expected} should be`);
        }
        for (const [at, { isDeletion, stored }] of events.entries()) {
          const key = (isDeletion ? tombstoneKey : revisionKey)(revision, skipped + at);
          rows.add(Buffer.concat([Uint8Array.of(key.length), key, stored]));
          hasPut ||= !isDeletion;
        }
        Object.assign(reached, { revision, timeMs });
      }
    }
    // A cluster with an alarm takes no put, which also tells for frames that do not list the alarms.
    if (hasPut) reached.alarms = [];
    const isWhole = !isBeyond && untilMs <= untilLimitMs && reached.revision < options.revision;
    if (alarms && isWhole) reached.alarms = alarms;
    // Earlier releases recorded a compaction only with the next hash.
    const hashed = checkpoint && checkpoint.revision <= reached.revision ? checkpoint.compactRevision : -1;
    const recorded = compactRevision <= reached.revision ? compactRevision : -1;
    reached.compactRevision = Math.max(reached.compactRevision, hashed, recorded);
    reached.frame = number;
    doneBytes += frame.contentBytes;
    job.onProgress?.({ what: "reading changes", doneBytes, totalBytes });
    if (isBeyond || isComplete(number, untilMs)) break;
  }
  return reached;
}

/** Includes the compactions that came while the wanted revision was still the current one. */
async function lastCompaction(
  { repository, span, base, revision }: ReplayOptions,
  reached: { readonly frame: number; readonly revision: number; readonly compactRevision: number },
): Promise<number> {
  let { compactRevision } = reached;
  if (reached.revision < revision) return compactRevision;
  try {
    for await (const { header } of readFrames(repository, span, {
      ...base,
      frame: Math.max(base.frame, reached.frame),
    })) {
      if (header.lastRevision > revision) break;
      compactRevision = Math.max(compactRevision, header.compactRevision ?? -1);
    }
  } catch (error) {
    // Damage after the restore point must not stop its restore.
    if (!(error instanceof UnusableObjectError)) throw error;
  }
  return compactRevision;
}

/** The writer may have got a lease's time to live only some frames later, for example after an election. */
async function lookAheadForTtls(
  { repository, span, base }: ReplayOptions,
  lastFrame: number,
  leases: Leases,
): Promise<void> {
  if (leases.unknown().length === 0) return;
  try {
    for await (const frame of readFrames(repository, span, { ...base, frame: lastFrame + 1 })) {
      for await (const records of readRecorded(repository, frame)) {
        for (const recorded of records) if (recorded.kind === "leases") leases.learn(recorded);
      }
      if (frame.header.frame >= lastFrame + LOOK_AHEAD_FRAMES) return;
    }
  } catch (error) {
    // Damage after the moment must not stop its restore.
    if (!(error instanceof UnusableObjectError)) throw error;
  }
}

/** The bytes of a row are valid until the next one. */
function* rowsOf(base: Store, changes: Spool): Generator<Row> {
  for (const rows = base.cursor("key"); rows.next(); ) yield [rows.key, rows.value];
  for (const record of changes) yield [record.subarray(1, 1 + record[0]!), record.subarray(1 + record[0]!)];
}

/**
 * Returns the rows that etcd keeps after a compaction; without that, a day of changes could exceed the quota. Reads all
 * rows once before it returns, and shows them to `leases` and `keys`.
 */
function compacted(rows: () => Iterable<Row>, compactRevision: number, leases: Leases, keys: KeyCount): Iterable<Row> {
  /** For each key: the position of its newest row up to the compaction, and 1 if it exists after its last row. */
  const newest = new KeyTable(2);
  let position = 0;
  for (const [rowKey, stored] of rows()) {
    const { key, lease } = readKeyValue(stored);
    leases.keyChanged(key, lease);
    const [at, revision, exists] = [newest.at(key), mainOfRevisionKey(rowKey), isTombstoneKey(rowKey) ? 0 : 1];
    keys.add(revision, exists - newest.numbers[at + 1]!);
    newest.numbers[at + 1] = exists;
    if (revision <= compactRevision) newest.numbers[at] = position++;
  }
  return (function* (): Generator<Row> {
    position = 0;
    for (const row of rows()) {
      const revision = mainOfRevisionKey(row[0]);
      const isKept =
        revision > compactRevision ||
        (newest.numbers[newest.at(keyOfKeyValue(row[1]))] === position++ &&
          (revision === compactRevision || !isTombstoneKey(row[0])));
      if (isKept) yield row;
    }
  })();
}
