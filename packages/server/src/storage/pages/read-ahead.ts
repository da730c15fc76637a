/**
 * Brings the pages of a tree into the page cache ahead of a walk. In an aged file, the order of the tree is random, so
 * a walk needs a request for each leaf, and cloud volumes allow only a few thousand requests a second.
 *
 * Nothing happens until a walk jumps around in the file and the system reports reads from the disk. The branches then
 * name all leaves, and a {@link Sweep} reads as many of the next ones as the page cache has room for. This is only a
 * hint: the walk still reads and checks every page itself.
 */
import os from "node:os";
import { GAP_BYTES, type PageLayout, Sweep } from "./sweep.ts";
import { memoryLimitBytes } from "../../lib/process-limits.ts";

/** Pages that a walk reads between two looks at the disk's counter. */
const INTERVAL_PAGES = 32;
/** A single interval with reads from the disk may be due to another file. */
const COLD_INTERVALS = 2;
/** Intervals in a row that show that the page cache has dropped pages before the walk came to them. */
const EVICTED_INTERVALS = 8;
/** The system reads ahead by itself for a walk that mostly stays within this distance. */
const JUMP_BYTES = 256 * 1024;
const JUMPS_MIN = INTERVAL_PAGES / 4;
/** Bounds of the reading for one page of the walk, whose caller must get to report progress and notice signals. */
const STEP_BYTES = 1024 * 1024;
const STEP_REQUESTS = 32;
const ROOM_BYTES_MIN = 8 * 2 ** 20;
/** The rest of the free memory is for pages that were used before, and for those of a file that is being written. */
const ROOM_SHARE = 0.3;
const BLOCK_BYTES = 512;

/** Returns what this process has read from disks. Only Linux counts that, so other systems get no read-ahead. */
const diskBytes = (): number => (process.platform === "linux" ? process.resourceUsage().fsRead * BLOCK_BYTES : 0);

/** Returns how much can be read ahead. A container's memory limit includes the page cache. */
function cacheRoomBytes(): number {
  try {
    const freeBytes = Math.min(os.freemem(), memoryLimitBytes() - process.memoryUsage.rss());
    return Math.max(ROOM_BYTES_MIN, ROOM_SHARE * freeBytes);
  } catch {
    // These read /proc, which takes a free file descriptor.
    return ROOM_BYTES_MIN;
  }
}

/** Counts the intervals in a row in which pages came from the disk. */
class DiskWatch {
  coldIntervals = 0;
  #lastBytes: number | undefined;

  endInterval(): void {
    const bytes = diskBytes();
    const isCold = bytes - (this.#lastBytes ?? bytes) >= JUMPS_MIN * 4096;
    this.coldIntervals = isCold ? this.coldIntervals + 1 : 0;
    this.#lastBytes = bytes;
  }

  reset(): void {
    this.coldIntervals = 0;
    this.#lastBytes = undefined;
  }
}

/** A list of page numbers that takes four bytes for each. */
export class PageList {
  length = 0;
  #numbers = new Uint32Array(256);

  add(number: number): void {
    if (this.length === this.#numbers.length) {
      const larger = new Uint32Array(2 * this.length);
      larger.set(this.#numbers);
      this.#numbers = larger;
    }
    this.#numbers[this.length++] = number;
  }

  get numbers(): Uint32Array {
    return this.#numbers.subarray(0, this.length);
  }
}

export interface TreeShape {
  readonly root: number;
  /** Whether the walk reads whole rows. */
  readonly readsOverflow: boolean;
  /** Mean size of the overflow pages of a leaf, for a format that stores them apart from it. */
  readonly apartBytes?: number;
}

/** Reads ahead of one walk over the leaves of a tree, from left to right. */
export class ReadAhead {
  readonly #layout: PageLayout;
  readonly #tree: TreeShape;
  readonly #disk = new DiskWatch();
  #pageCount = 0;
  #jumps = 0;
  #lastPage = 0;
  #leaf = 0;
  #depth = 0;
  /** Yields after each request. */
  #work: Generator<void> | undefined;
  #stepBytes = 0;
  /** All leaves, in the order of the tree. */
  #leaves: Uint32Array | undefined;
  /** Position in `#leaves` at which the last sweep began. */
  #start = 0;
  /** Leaves of the last sweep that the walk has not reached yet. */
  #leavesAhead = 0;
  #roomBytes = 0;
  /** What the last sweep has put into the page cache for each leaf, including the gaps. */
  #bytesPerLeaf = 0;
  #sweptBytes = 0;

  constructor(layout: PageLayout, tree: TreeShape) {
    this.#layout = layout;
    this.#tree = tree;
  }

  /** Call it for each leaf of the walk. `depth` is the number of branches above the leaf. */
  atLeaf(number: number, depth: number): void {
    this.#leaf = number;
    this.#depth = depth;
    this.#leavesAhead--;
    this.atPage(number);
  }

  /** Call it for each other place that the walk reads for a leaf. */
  atPage(number: number): void {
    if (this.#work) {
      this.#step(this.#work);
      return;
    }
    if (Math.abs(number - this.#lastPage) * this.#layout.pageBytes > JUMP_BYTES) this.#jumps++;
    this.#lastPage = number;
    if (++this.#pageCount % INTERVAL_PAGES === 0) this.#endInterval();
  }

  #endInterval(): void {
    if (this.#jumps >= JUMPS_MIN) this.#disk.endInterval();
    else this.#disk.reset();
    this.#jumps = 0;

    const wasSwept = this.#leavesAhead > 0;
    if (this.#disk.coldIntervals < (wasSwept ? EVICTED_INTERVALS : COLD_INTERVALS)) return;
    if (wasSwept) this.#roomBytes = Math.max(ROOM_BYTES_MIN, Math.min(this.#roomBytes, this.#sweptBytes) / 2);
    this.#disk.reset();
    this.#work = this.#sweepNextLeaves();
  }

  #step(work: Generator<void>): void {
    this.#stepBytes = 0;
    for (let requests = 0; requests < STEP_REQUESTS && this.#stepBytes < STEP_BYTES; requests++) {
      if (!work.next().done) continue;
      this.#work = undefined;
      return;
    }
  }

  *#sweepNextLeaves(): Generator<void> {
    const layout = this.#layout;
    const { fileBytes } = layout.file;
    if (!this.#leaves) {
      this.#leaves = yield* listLeaves(layout, this.#tree.root, this.#depth);
      this.#roomBytes = cacheRoomBytes();
      this.#bytesPerLeaf = ((fileBytes <= this.#roomBytes ? 1 : 2) * fileBytes) / this.#leaves.length;
    }

    const position = this.#leaves.indexOf(this.#leaf, this.#start);
    if (position < 0) return;
    const count = fileBytes <= this.#roomBytes ? this.#leaves.length : Math.ceil(this.#roomBytes / this.#bytesPerLeaf);
    const leaves = this.#leaves.subarray(position + 1, position + 1 + count);
    this.#start = position;
    this.#leavesAhead = leaves.length;

    // Where leaves are not much further apart than their own overflow pages are long, most pages between them are such.
    const gapBytes = Math.max(GAP_BYTES, 3 * (this.#tree.apartBytes ?? 0));
    const sweep = new Sweep(layout, leaves, { gapBytes, readsOverflow: this.#tree.readsOverflow });
    const startBytes = diskBytes();
    for (let before = 0; sweep.next(); before = sweep.bytesRead) {
      this.#stepBytes += sweep.bytesRead - before;
      yield;
    }
    this.#sweptBytes = Math.max(sweep.bytesRead, diskBytes() - startBytes);
    this.#bytesPerLeaf = Math.max(layout.pageBytes, this.#sweptBytes / Math.max(leaves.length, 1));
  }
}

/** Returns the pages at a depth of a tree, from left to right, as far as they can be found. Yields after each read. */
function* listLeaves(layout: PageLayout, root: number, depth: number): Generator<void, Uint32Array> {
  const { file, pageBytes } = layout;
  const pageCount = Math.floor(file.fileBytes / pageBytes);
  const page = Buffer.allocUnsafeSlow(pageBytes);
  const isListed = new Uint8Array(pageCount);
  let level: Uint32Array = Uint32Array.of(root);
  for (let i = 0; i < depth; i++) {
    const children = new PageList();
    for (const branch of level) {
      if (!file.readAside(page, pageBytes, branch * pageBytes)) break;
      layout.eachChild(page, (child) => {
        if (isListed[child] !== 0) return;
        isListed[child] = 1;
        children.add(child);
      });
      yield;
    }
    level = children.numbers;
  }
  return level;
}

/** Visits pages in the order of the file, for a caller that reads the start of each. Sorts `pages`. */
export function visitInFileOrder(layout: PageLayout, pages: Uint32Array, visit: (number: number) => void): void {
  const disk = new DiskWatch();
  let sweep: Sweep | undefined;
  pages.sort();
  for (let i = 0; i < pages.length; i++) {
    const number = pages[i] as number;
    if (!sweep && i % INTERVAL_PAGES === 0) disk.endInterval();
    if (!sweep && disk.coldIntervals >= COLD_INTERVALS) {
      // A walk usually follows, and then needs the rest of each leaf too.
      const readsOverflow = layout.file.fileBytes <= cacheRoomBytes();
      sweep = new Sweep(layout, pages.subarray(i), { gapBytes: GAP_BYTES, readsOverflow });
    }
    while (sweep && sweep.position <= number && sweep.next());
    visit(number);
  }
}
