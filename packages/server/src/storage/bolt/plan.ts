/**
 * Plans the layout of a bbolt file from the lengths of its rows alone. The file can then be streamed in order, although
 * the meta pages at its start refer to pages at its end. The layout matches writer.ts exactly.
 */
import type { SizeVisitor } from "../pages/rows.ts";
import { TreeLevels } from "../pages/tree-levels.ts";
import { BUCKET_HEADER_BYTES, ELEMENT_BYTES, PAGE_HEADER_BYTES } from "./format.ts";
import { NODE_ELEMENTS_MAX, pagesOf, RowBatch } from "./leaves.ts";
import { type BoltWriterOptions, encodeMetaPages, inlineBytesMax } from "./writer.ts";

export interface RowSizes {
  /** Visits the lengths of a bucket's rows, in order. */
  eachSize(bucket: string, visit: SizeVisitor): void;
}

interface BucketPlan {
  readonly name: string;
  /** For each leaf, the number of its rows and then that of its pages; undefined for an inline bucket. */
  readonly leaves: Uint32Array | undefined;
}

export interface BoltPlan {
  readonly pageSizeBytes: number;
  readonly fill: number;
  readonly sizeBytes: number;
  /** Both meta pages. */
  readonly head: readonly [Buffer, Buffer];
  readonly buckets: readonly BucketPlan[];
}

/** Stand-in for a key: the layout of a branch depends only on key lengths. */
interface KeyLength {
  readonly length: number;
}

/** Plans the file. `buckets` must be sorted in ascending order. Uses eight bytes of memory per leaf. */
export function planBolt(
  source: RowSizes,
  buckets: readonly string[],
  { pageSizeBytes = 4096, fill = 1 }: BoltWriterOptions,
): BoltPlan {
  const nodeBytesMax = Math.floor(fill * pageSizeBytes);
  let nextPage = 2;
  const allocate = (bytes: number): number => {
    const page = nextPage;
    nextPage += pagesOf(bytes, pageSizeBytes);
    return page;
  };
  const plans: BucketPlan[] = [];
  let rootBytes = PAGE_HEADER_BYTES;
  for (const name of buckets) {
    const layout = new BucketLayout({ pageSizeBytes, nodeBytesMax }, allocate);
    source.eachSize(name, (keyBytes, valueBytes) => layout.row(keyBytes, valueBytes));
    const inlineBytes = layout.finish(inlineBytesMax(pageSizeBytes));
    plans.push({ name, leaves: inlineBytes === undefined ? layout.leaves() : undefined });
    rootBytes += ELEMENT_BYTES + Buffer.byteLength(name) + BUCKET_HEADER_BYTES + (inlineBytes ?? 0);
  }
  const root = allocate(rootBytes);
  return {
    pageSizeBytes,
    fill,
    sizeBytes: nextPage * pageSizeBytes,
    head: encodeMetaPages(pageSizeBytes, root, nextPage),
    buckets: plans,
  };
}

/** Closes leaves and branches at the same points as BucketWriter. */
class BucketLayout {
  readonly #pageSizeBytes: number;
  readonly #allocate: (bytes: number) => number;
  readonly #levels: TreeLevels<KeyLength>;
  readonly #rows: RowBatch;
  #leaves = new Uint32Array(1024);
  #used = 0;

  constructor(
    { pageSizeBytes, nodeBytesMax }: { readonly pageSizeBytes: number; readonly nodeBytesMax: number },
    allocate: (bytes: number) => number,
  ) {
    this.#pageSizeBytes = pageSizeBytes;
    this.#rows = new RowBatch(pageSizeBytes, nodeBytesMax);
    this.#allocate = allocate;
    const childBytes = ({ key }: { readonly key: KeyLength }) => ELEMENT_BYTES + key.length;
    this.#levels = new TreeLevels<KeyLength>({
      bytesMax: nodeBytesMax - PAGE_HEADER_BYTES,
      childrenMax: NODE_ELEMENTS_MAX,
      childBytes,
      write: (children) => allocate(children.reduce((bytes, child) => bytes + childBytes(child), PAGE_HEADER_BYTES)),
    });
  }

  row(keyBytes: number, valueBytes: number): void {
    this.#rows.add(keyBytes, valueBytes);
    if (this.#rows.isFull) this.#closeLeaves();
  }

  /** Returns the size of the bucket if it is inline. */
  finish(inlineMax: number): number | undefined {
    const bytes = this.#rows.leafBytes(0, this.#rows.count);
    if (this.#used === 0 && bytes <= inlineMax) return bytes;
    this.#closeLeaves();
    this.#levels.close();
    return undefined;
  }

  leaves(): Uint32Array {
    return this.#leaves.subarray(0, this.#used);
  }

  #closeLeaves(): void {
    const rows = this.#rows;
    rows.takeLeaves((first, end) => {
      if (this.#used === this.#leaves.length) {
        const larger = new Uint32Array(2 * this.#used);
        larger.set(this.#leaves);
        this.#leaves = larger;
      }
      const bytes = rows.leafBytes(first, end);
      this.#leaves[this.#used++] = end - first;
      this.#leaves[this.#used++] = pagesOf(bytes, this.#pageSizeBytes);
      this.#levels.addLeaf({ key: { length: rows.keyLengths[first] as number }, page: this.#allocate(bytes) });
    });
  }
}
