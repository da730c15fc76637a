/**
 * Gives seeded batches to the server's commit code, with restarts and readers, and accounts for every page after each.
 * The first three loads each aim at one fault of lmdb 3; see docs/internals/adr/0009-lmdb-version.md.
 */
import fs from "node:fs";
import { open, type Transaction } from "lmdb";
import { asBuffer } from "../../lib/bytes.ts";
import { SeededRandom } from "../../lib/testing/seeded-random.ts";
import { countLmdbPages } from "./count-pages.ts";
import { Environment } from "../backend/environment.ts";
import { ChunkPool, Layer, type ReservedSpace } from "../backend/layer.ts";
import { prepareEnvironmentFiles } from "../backend/prepare.ts";
import { TABLES, type Table } from "../backend/types.ts";

const pool = new ChunkPool();

export class CommitStress {
  readonly pageBytes: number;
  /** About as many page numbers fit into a page. The sizes of all batches are relative to it. */
  readonly perRecord: number;
  readonly #file: string;
  readonly #random: SeededRandom;
  #environment: Environment;
  #layer = new Layer(pool);
  #reader: Transaction | undefined;
  #leaves = 0;
  #history: number[] = [];
  #nextRevision = 0;

  static async create(file: string, { seed, pageBytes }: Record<"seed" | "pageBytes", number>): Promise<CommitStress> {
    for (const name of [file, `${file}-lock`]) fs.rmSync(name, { force: true });
    await open({ path: file, pageSize: pageBytes, noSync: true, overlappingSync: false }).close();
    return new CommitStress(file, new SeededRandom(seed));
  }

  private constructor(file: string, random: SeededRandom) {
    this.#file = file;
    this.#random = random;
    this.#environment = this.#open();
    this.pageBytes = this.#environment.pageBytes;
    this.perRecord = this.pageBytes / 8;
  }

  #open(): Environment {
    return new Environment({ path: this.#file, noSync: true, mapSizeBytes: 2 ** 30 });
  }

  below(limit: number): number {
    return this.#random.below(Math.floor(limit));
  }

  /** Buffers a row, or without a size its deletion. */
  #write(table: Table, key: number, valueBytes?: number): void {
    const space: ReservedSpace = { bytes: Buffer.alloc(0), keyAt: 0, valueAt: 0 };
    this.#layer.reserve(TABLES.indexOf(table), 4, valueBytes && Math.floor(valueBytes), space);
    asBuffer(space.bytes).writeUInt32BE(key, space.keyAt);
  }

  /** Commits leaves of two rows each. */
  fill(leaves: number): void {
    this.#leaves = leaves;
    for (let key = 0; key < 2 * leaves; key++) this.#write("lease", key, 0.4 * this.pageBytes);
    this.commit();
  }

  /** Changes exactly so many of those leaves. */
  update(count: number): this {
    for (let leaf = 0, left = Math.floor(count); leaf < this.#leaves; leaf++) {
      if (this.below(this.#leaves - leaf) >= left) continue;
      this.#write("lease", 2 * leaf, 0.4 * this.pageBytes);
      left--;
    }
    return this;
  }

  append(pages: number): this {
    this.#history.push(this.#nextRevision);
    this.#write("key", this.#nextRevision++, pages * this.pageBytes);
    return this;
  }

  compact(percent: number): void {
    const removed = new Set(this.#history.filter(() => this.below(100) < percent));
    for (const key of removed) this.#write("key", key);
    this.#history = this.#history.filter((key) => !removed.has(key));
  }

  /** Throws unless all rows are intact afterwards, and each page is either used once or free once. */
  commit({ isChecked = true } = {}): void {
    this.#environment.commit(this.#layer.chunks, this.#layer.used);
    this.#environment.renew();
    this.#layer.release();
    this.#layer = new Layer(pool);

    const lost = isChecked ? countLmdbPages(this.#file).lost : 0;
    if (lost > 0) throw new Error(`${lost} pages are neither used nor free`);
  }

  /** Ends the current reader, and may begin a new one, as a snapshot download does. */
  setReader(isOpen: boolean): void {
    this.#reader?.done();
    this.#environment.renew();
    this.#reader = isOpen ? this.#environment.root.useReadTransaction() : undefined;
    this.#environment.renew();
  }

  get leavesOfFreeList(): number {
    return (this.#environment.root.getStats() as { free: { treeLeafPageCount: number } }).free.treeLeafPageCount;
  }

  /** @param change changes the closed file, which is then prepared as at a start */
  async restart(change?: () => void): Promise<void> {
    await this.close();
    if (change) {
      change();
      prepareEnvironmentFiles(this.#file);
    }
    this.#environment = this.#open();
  }

  async close(): Promise<void> {
    this.setReader(false);
    await this.#environment.close();
  }
}

/** A burst and a restart, then small batches and large values beside a reader. */
async function download(run: CommitStress): Promise<void> {
  run.fill(4 * run.perRecord);
  for (let left = run.below(4); left > 0; left--) run.update(1 + run.below(20)).commit();
  run.update(run.perRecord + run.below(run.perRecord)).commit();
  run.update(1 + run.below(20)).commit();

  await run.restart();
  run.setReader(true);
  for (let i = 0; i < 8; i++) {
    if (run.below(3) === 0) run.append(2 + run.below(run.perRecord / 3)).commit();
    else run.update(1 + run.below(run.perRecord / 8)).commit();
  }
}

/** Frequent restarts, between commits of which two fill a leaf of the list. */
async function steady(run: CommitStress): Promise<void> {
  run.fill(run.perRecord);
  const leaves = run.perRecord / 3 + run.below(run.perRecord / 8);
  for (let i = 0; i < 20; i++) {
    run.update(leaves + run.below(4)).commit();
    if (run.below(2) === 0) await run.restart();
  }
}

/** A reader stays until the tree of the list is about to get its third level. */
async function stalled(run: CommitStress): Promise<void> {
  run.fill(run.perRecord);
  run.commit();
  run.commit();

  run.setReader(true);
  const leaves = run.perRecord / 10 + run.below(run.perRecord / 3);
  const childrenOfFullBranch = Math.floor((run.pageBytes - 16) / 18) - run.below(2);
  while (run.leavesOfFreeList < childrenOfFullBranch) {
    run.update(leaves + run.below(run.perRecord / 16)).commit({ isChecked: false });
  }

  await run.restart();
  for (let i = 0; i < 60; i++) run.update(1 + run.below(run.perRecord / (run.below(2) === 0 ? 16 : 2))).commit();
}

/** Batches of all sizes, compactions, readers and restarts. */
async function mixed(run: CommitStress): Promise<void> {
  run.fill(run.perRecord * (2 + run.below(4)));
  const restartInterval = 8 << run.below(4);
  const readerInterval = 2 << run.below(5);

  for (let i = 0; i < 60; i++) {
    const kind = run.below(10);
    if (kind === 0) run.compact(5 + run.below(90));
    else if (kind === 1) run.append(2 + run.below(run.perRecord / 3));
    else if (kind === 2)
      for (let left = run.below(run.perRecord); left > 0; left--) run.append(0.1 + run.below(20) / 10);
    else run.update(1 + run.below(run.perRecord >> run.below(5)));
    run.commit();

    if (run.below(restartInterval) === 0) await run.restart();
    if (run.below(readerInterval) === 0) run.setReader(run.below(2) === 0);
  }
}

/** Small pages bring the third level after 27 leaves instead of 226. */
export const LOADS = {
  download: { pageBytes: 4096, load: download },
  steady: { pageBytes: 4096, load: steady },
  stalled: { pageBytes: 512, load: stalled },
  mixed: { pageBytes: 1024, load: mixed },
} as const;

/** Rejects at the first fault. A faulty lmdb may also end the process. */
export async function runLoad(file: string, name: keyof typeof LOADS, seed: number): Promise<void> {
  const { pageBytes, load } = LOADS[name];
  const run = await CommitStress.create(file, { seed, pageBytes });
  try {
    await load(run);
  } finally {
    await run.close();
  }
}
