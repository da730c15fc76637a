import type { Clock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/log.ts";
import type { Entry, HardState } from "../../pb/raftpb.ts";
import type { Snapshot as WalSnapshot } from "../../pb/walpb.ts";
import type { FileSystem } from "../file-system.ts";

export type { WalSnapshot };

/** Size of a segment file in bytes: etcd's 64 * 1000 * 1000. */
export const SEGMENT_BYTES = 64_000_000;

/** Callbacks for recording metrics. */
export interface WalObserver {
  /** A sync has begun in another thread. */
  syncing?(): void;
  /** Duration of an fdatasync (or fsync of the directory), including failed ones. */
  synced?(durationMs: number): void;
  /** Bytes written to the operating system. */
  wrote?(bytes: number): void;
}

export interface WalOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  /** `--unsafe-no-fsync`: nothing is synced; a crash of the machine may lose acknowledged writes. */
  readonly unsafeNoFsync?: boolean | undefined;
  readonly observer?: WalObserver | undefined;
  /** For tests that inject faults. */
  readonly fileSystem?: FileSystem | undefined;
  /** For tests that need many small segments. */
  readonly segmentBytes?: number | undefined;
}

export interface WalContent {
  /** Encoded etcdserverpb.Metadata. */
  readonly metadata: Uint8Array;
  /** Last saved hard state; zeros if there is none. Its commit index may lag behind the entries. */
  readonly hardState: HardState;
  /**
   * Consecutive entries after the start snapshot, without those replaced by later ones. Entries after
   * `hardState.commit` may still be overwritten. The caller owns their bytes.
   */
  readonly entries: Entry[];
}

/** Append-only log, open for writing. A process may have only one open per directory. */
export interface Wal extends AsyncDisposable {
  readonly dir: string;
  /**
   * Writes the entries, then the hard state. If a sync is needed (for entries, a new term or a new vote, as in etcd),
   * the promise resolves when everything is durable. A hard state that only advances the commit index is written later,
   * and the promise resolves immediately. Concurrent calls share one write and one fdatasync. The arguments are encoded
   * before the call returns, so the caller may modify them afterwards.
   *
   * `mayBlock`: the calling thread has no other work than to wait for the disk. If no write is running, it then blocks
   * on the sync later in this turn of the event loop, which avoids two thread switches.
   *
   * Rejects with {@link WalWriteError} if the disk fails. The log then refuses all writes, because the state after a
   * failed fsync is unknown. The owner must end the process and must not acknowledge anything from that call.
   */
  save(hardState: HardState | undefined, entries: readonly Entry[], mayBlock?: boolean): Promise<void>;
  /**
   * Records that a `.snap` file with this index and term exists; durable when it resolves. Begins a new segment if etcd
   * would otherwise read discarded entries after the snapshot.
   */
  saveSnapshot(snapshot: WalSnapshot): Promise<void>;
  /** Resolves when everything saved before is durable, including commit indexes. */
  sync(): Promise<void>;
  /** Marks segments with only entries before `index` as no longer needed, so that {@link purge} may delete them. */
  releaseTo(index: number): void;
  /** Returns the names of the segments still needed, oldest first. */
  neededSegments(): string[];
  /** Deletes unneeded segments, oldest first, down to `keepFiles` files; 0 keeps all. Returns the deleted names. */
  purge(keepFiles: number): Promise<string[]>;
  close(): Promise<void>;
}

/** Reasons why a log cannot be read, as in etcd. */
export type WalErrorKind =
  | "exists"
  | "notFound"
  | "metadataConflict"
  | "crcMismatch"
  | "snapshotMismatch"
  | "snapshotNotFound"
  | "sliceOutOfRange"
  | "unexpectedEof"
  | "sequenceGap"
  | "badRecord";

/** The log is damaged or missing. The message contains file and offset, if known. */
export class WalError extends Error {
  override readonly name = "WalError";
  readonly kind: WalErrorKind;

  constructor(kind: WalErrorKind, message: string, options?: ErrorOptions) {
    super(message, options);
    this.kind = kind;
  }
}

/** The disk failed, so the member must stop. `cause` is the system's error. */
export class WalWriteError extends Error {
  override readonly name = "WalWriteError";
}

export const FULL_LAST_SEGMENT = "it is full, so a later file is missing, unless etcd had no room to create one";
