/**
 * Plans the layout of a bbolt file from the lengths of its rows alone. The file can then be streamed in order, although
 * the meta pages at its start refer to pages at its end. The layout matches writer.ts exactly.
 */
import type { SizeVisitor } from "../pages/rows.ts";
import { TreeLevels } from "../pages/tree-levels.ts";
import { BUCKET_HEADER_BYTES, ELEMENT_BYTES, PAGE_HEADER_BYTES } from "./format.ts";
import { type BoltWriterOptions, encodeMetaPages, inlineBytesMax, NODE_ELEMENTS_MAX, pagesOf } from "./writer.ts";

export interface RowSizes {
  /** Visits the lengths of a bucket's rows, in order. */
  eachSize(bucket: string, visit: SizeVisitor): void;
}

interface BucketPlan {
  readonly name: string;
  /** Number of rows in each leaf; undefined for an inline bucket. */
  readonly leafRows: Uint16Array | undefined;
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

/** Plans the file. `buckets` must be sorted in ascending order. Uses two bytes of memory per leaf. */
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
    const layout = new BucketLayout(nodeBytesMax, allocate);
    source.eachSize(name, (keyBytes, valueBytes) => layout.row(keyBytes, valueBytes));
    const inlineBytes = layout.finish(inlineBytesMax(pageSizeBytes));
    plans.push({ name, leafRows: inlineBytes === undefined ? layout.leafRows() : undefined });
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
  readonly #nodeBytesMax: number;
  readonly #allocate: (bytes: number) => number;
  readonly #levels: TreeLevels<KeyLength>;
  #leafRows = new Uint16Array(1024);
  #leaves = 0;
  #bytes = PAGE_HEADER_BYTES;
  #count = 0;
  #firstKeyBytes = 0;

  constructor(nodeBytesMax: number, allocate: (bytes: number) => number) {
    this.#nodeBytesMax = nodeBytesMax;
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
    const bytes = ELEMENT_BYTES + keyBytes + valueBytes;
    if (this.#count > 0 && (this.#bytes + bytes > this.#nodeBytesMax || this.#count === NODE_ELEMENTS_MAX)) {
      this.#closeLeaf();
    }
    if (this.#count === 0) this.#firstKeyBytes = keyBytes;
    this.#count++;
    this.#bytes += bytes;
  }

  /** Returns the size of the bucket if it is inline. */
  finish(inlineMax: number): number | undefined {
    if (this.#leaves === 0 && this.#bytes <= inlineMax) return this.#bytes;
    this.#closeLeaf();
    this.#levels.close();
    return undefined;
  }

  leafRows(): Uint16Array {
    return this.#leafRows.subarray(0, this.#leaves);
  }

  #closeLeaf(): void {
    if (this.#leaves === this.#leafRows.length) {
      const larger = new Uint16Array(2 * this.#leaves);
      larger.set(this.#leafRows);
      this.#leafRows = larger;
    }
    this.#leafRows[this.#leaves++] = this.#count;
    const page = this.#allocate(this.#bytes);
    this.#bytes = PAGE_HEADER_BYTES;
    this.#count = 0;
    this.#levels.addLeaf({ key: { length: this.#firstKeyBytes }, page });
  }
}
