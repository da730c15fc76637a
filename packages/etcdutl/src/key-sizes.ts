// Adds up the rows of each key, to tell its current value from its history.
import { KeyTable } from "@etcd-ts/formats/key-table";

/** Offsets into the numbers that KeyTable stores per key. */
const STORED = 0;
const LIVE = 1;
const REVISIONS = 2;

interface Row {
  readonly key: Uint8Array;
  readonly rowBytes: number;
  readonly isDeletion: boolean;
}

export class KeySizes {
  readonly #table = new KeyTable(3);
  tombstones = 0;
  /** What a compaction would remove: old values and deletions. */
  historyBytes = 0;

  /** Takes the rows in the order of their revisions. */
  add({ key, rowBytes, isDeletion }: Row): void {
    const at = this.#table.at(key);
    const { numbers } = this.#table;
    this.historyBytes += (numbers[at + LIVE] as number) + (isDeletion ? rowBytes : 0);
    numbers[at + STORED] = (numbers[at + STORED] as number) + rowBytes;
    numbers[at + LIVE] = isDeletion ? 0 : rowBytes;
    numbers[at + REVISIONS] = (numbers[at + REVISIONS] as number) + 1;
    if (isDeletion) this.tombstones++;
  }

  forEach(visit: (key: Uint8Array, storedBytes: number, liveBytes: number, revisions: number) => void): void {
    const { numbers } = this.#table;
    this.#table.forEach((key, at) => {
      visit(key, numbers[at + STORED] as number, numbers[at + LIVE] as number, numbers[at + REVISIONS] as number);
    });
  }
}
