/** What the steps of a restore have read from its snapshot, so that each fact is read once. */
import fs from "node:fs";
import type { KeyValue } from "@etcd-ts/client/wire";
import type { Job, JobOptions } from "../convert/job.ts";
import { currentRevision, type Store } from "../convert/store.ts";
import { CurrentRows, type SearchOptions } from "./current-rows.ts";
import { hashSnapshot, type SnapshotFile, startHashCheck } from "./database-file.ts";
import { LeasedRows, shortLeasesOf } from "./leased-rows.ts";

/** Changes when the file is written or replaced, even if its size and its modification time are kept. */
export function versionOf(file: string): string {
  const stat = fs.statSync(file, { bigint: true, throwIfNoEntry: false });
  return [stat?.dev, stat?.ino, stat?.size, stat?.mtimeNs, stat?.ctimeNs].join();
}

interface Leased {
  readonly noted: LeasedRows;
  readonly rows: CurrentRows;
}

interface Known {
  readonly version: string;
  isHashRight?: boolean;
  /** Of the whole file. */
  sha256?: string;
  rows?: CurrentRows;
  /** What the last search has noted, and its result. */
  leased?: Leased;
}

export class SnapshotFacts {
  #known: Known | undefined;
  #notesLeases = false;

  #about(file: string): Known | undefined {
    return this.#known?.version === versionOf(file) ? this.#known : undefined;
  }

  #open(file: string): Known {
    this.#known = this.#about(file) ?? { version: versionOf(file) };
    return this.#known;
  }

  /** Returns the sha256 of the whole file. The same pass checks the hash that a snapshot ends with. */
  sha256(file: string): string {
    const known = this.#open(file);
    return known.sha256 ?? Object.assign(known, hashSnapshot(file)).sha256;
  }

  /** Returns whether this version of the file is known to end with the right hash. */
  isVerified(file: string): boolean {
    return this.#about(file)?.isHashRight === true;
  }

  /**
   * Like {@link startHashCheck}, but does not read a file again that has passed. Call it before opening the file: the
   * other methods share only what they read from the version that this one has seen.
   */
  startHashCheck(file: string, options: { readonly isRequired: boolean; readonly job: Job }): SnapshotFile {
    const known = this.#open(file);
    if (!options.isRequired) return startHashCheck(file, options);
    // Without a thread, the hash is computed only if its result is requested.
    const job = known.isHashRight ? { ...options.job, hasThreads: false } : options.job;
    const check = startHashCheck(file, { ...options, job });
    const verified = async (): Promise<void> => {
      if (known.isHashRight && known.version === versionOf(file)) return;
      await check.verified();
      known.isHashRight = true;
    };
    return { ...check, verified };
  }

  currentRows(store: Store, onProgress?: JobOptions["onProgress"]): CurrentRows {
    const known: Pick<Known, "rows"> = this.#about(store.path) ?? {};
    known.rows ??= this.#search(store, { revision: currentRevision(store), onProgress });
    return known.rows;
  }

  /** Like `countCurrentKeys`, but uses the current rows if they are known. */
  countKeys(store: Store, onProgress?: JobOptions["onProgress"]): number {
    const rows = this.#about(store.path)?.rows;
    return (rows && !rows.hasLaterRows ? rows : this.#search(store, { onProgress })).countKeys(store, onProgress);
  }

  /** Makes the later searches for current rows note the keys with short leases, so that these need no pass of their own. */
  noteShortLeases(): void {
    this.#notesLeases = true;
  }

  /** Returns the current rows, and the rows with a short lease. */
  leasedRows(store: Store, onProgress?: JobOptions["onProgress"]): Leased {
    const known: Pick<Known, "rows" | "leased"> = this.#about(store.path) ?? {};
    if (known.leased) return known.leased;
    known.leased = searchWithLeases(store, { revision: currentRevision(store), onProgress });
    known.rows = known.leased.rows;
    return known.leased;
  }

  /** Returns the current keys with a short lease. */
  keysWithShortLeases(store: Store): Iterable<KeyValue> {
    if (shortLeasesOf(store).size === 0) return [];
    const { noted, rows } = this.leasedRows(store);
    return noted.current(store, rows);
  }

  #search(store: Store, options: SearchOptions): CurrentRows {
    const known = this.#about(store.path);
    if (!known || !this.#notesLeases) return new CurrentRows(store, options);
    const leased = searchWithLeases(store, options);
    known.leased ??= leased;
    return leased.rows;
  }
}

function searchWithLeases(store: Store, options: SearchOptions): Leased {
  const noted = new LeasedRows(store);
  return { noted, rows: new CurrentRows(store, { ...options, onRow: (row, position) => noted.add(row, position) }) };
}
