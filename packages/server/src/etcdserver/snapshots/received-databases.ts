/**
 * Databases received with the leader's snapshots, converted to this member's backend format.
 *
 * A database is converted when it arrives, before raft handles the snapshot, so that a damaged one is rejected while
 * this member still has its own state. Once the snapshot is in the log, the old state is lost, and a member that cannot
 * read the database never starts again.
 */
import path from "node:path";
import { importBolt, importBoltInWorker, type SnapStore, systemFiles } from "../../storage/index.ts";

export class ReceivedDatabases {
  readonly #snaps: SnapStore;
  readonly #isInline: boolean;
  /** Newest converted database; kept until it is taken, replaced, or removed at the next start. */
  #converted: { readonly index: number; readonly file: string } | undefined;
  #count = 0;
  /** Queue for one conversion at a time, because any client that reaches the peer port can request them. */
  #last: Promise<unknown> = Promise.resolve();

  /** `isInline`: convert in this thread, for tests. */
  constructor(snaps: SnapStore, isInline: boolean) {
    this.#snaps = snaps;
    this.#isInline = isInline;
  }

  /** Resolves with the size when the database is durable and converted. If it is damaged, rejects and keeps nothing. */
  save(source: AsyncIterable<Uint8Array>, index: number): Promise<number> {
    return this.#snaps.saveDatabase(source, index, (boltPath) => {
      const converting = this.#last.then(async () => {
        const file = await this.#convert(boltPath);
        const replaced = this.#converted;
        this.#converted = { index, file };
        if (replaced) await systemFiles.removeTree(replaced.file);
      });
      this.#last = converting.catch(() => {});
      return converting;
    });
  }

  /** Returns the converted database of the snapshot at `index`; the caller owns the file. */
  async take(index: number): Promise<string> {
    const converted = this.#converted;
    if (converted?.index !== index) return this.#convert(await this.#snaps.findDatabase(index));
    this.#converted = undefined;
    return converted.file;
  }

  /** Deletes the received databases of snapshots before `index`. */
  release(index: number): Promise<void> {
    return this.#snaps.releaseDatabases(index);
  }

  async #convert(boltPath: string): Promise<string> {
    const backendPath = path.join(this.#snaps.dir, `tmp-incoming-${++this.#count}.lmdb`);
    await systemFiles.removeTree(backendPath);
    await (this.#isInline ? importBolt : importBoltInWorker)({ boltPath, backendPath });
    return backendPath;
  }
}
