/**
 * Builds a bbolt file on the fly, in two passes over rows that do not change: the first reads only their lengths and
 * fixes the layout, the second builds the pages in order. Nothing is written to disk.
 */
import { compareBytes } from "../../lib/bytes.ts";
import { BUCKETS } from "../backend/types.ts";
import { LmdbBuckets } from "../lmdb/buckets.ts";
import type { RowStore } from "../pages/rows.ts";
import { readConsistentIndex } from "../schema/meta.ts";
import { BoltError } from "./format.ts";
import { type BoltPlan, planBolt, type RowSizes } from "./plan.ts";
import { BoltWriter, type BoltWriterOptions, type PageBuffer } from "./writer.ts";

/** Rows in key order whose lengths are cheaper to read than the rows themselves. */
export type ImageSource = RowStore & RowSizes;

/** Receives the file in buffers of equal size; the last one may be partly filled. */
export interface ImageSink {
  memory(): Buffer;
  filled(chunk: Buffer): void;
}

export class BoltImage {
  readonly sizeBytes: number;
  readonly #source: ImageSource;
  readonly #plan: BoltPlan;

  /** Performs the first pass. Bucket names must ascend. */
  constructor(source: ImageSource, buckets: readonly string[], layout: BoltWriterOptions = {}) {
    this.#source = source;
    this.#plan = planBolt(source, buckets, layout);
    this.sizeBytes = this.#plan.sizeBytes;
  }

  /** Performs the second pass; yields after each leaf. */
  *writeTo(sink: ImageSink): Generator<void, void> {
    const { buckets, head, pageSizeBytes, fill } = this.#plan;
    const output = new ChunkBuffer(sink);
    for (const page of head) {
      output.page(page.length);
      page.copy(output.buffer, output.at);
    }
    const writer = new BoltWriter(
      {
        output,
        // The meta pages have been sent already; a difference now means that the rows have changed.
        write: (page, position) => {
          if (compareBytes(page, head[position / pageSizeBytes] as Buffer) !== 0) {
            throw new BoltError("the rows have changed since the layout was planned");
          }
        },
      },
      { pageSizeBytes, fill },
    );
    for (const { name, leaves } of buckets) {
      const bucket = writer.bucket(name);
      const rows = this.#source.cursor(name);
      if (leaves) {
        for (let at = 0; at < leaves.length; at += 2) {
          if (!rows.next()) throw new BoltError("found fewer rows than planned");
          bucket.putLeaf(rows, leaves[at] as number, leaves[at + 1]);
          yield;
        }
        if (rows.next()) throw new BoltError("found more rows than planned");
      } else while (rows.next()) bucket.putRow(rows);
      bucket.finish();
    }
    writer.finish();
    output.end();
  }
}

/** Places pages in the sink's buffers. A node that does not fit into the current one is built separately and split. */
class ChunkBuffer implements PageBuffer {
  readonly #sink: ImageSink;
  #chunk: Buffer;
  #used = 0;
  /** `buffer` holds a node that has not been copied to the chunks yet. */
  #isSeparate = false;
  buffer: Buffer;
  at = 0;

  constructor(sink: ImageSink) {
    this.#sink = sink;
    this.#chunk = sink.memory();
    this.buffer = this.#chunk;
  }

  page(length: number): void {
    this.#copySeparate();
    if (this.#used === this.#chunk.length) this.#nextChunk();
    if (this.#used + length > this.#chunk.length) {
      this.buffer = Buffer.allocUnsafeSlow(length);
      this.at = 0;
      this.#isSeparate = true;
      return;
    }
    this.buffer = this.#chunk;
    this.at = this.#used;
    this.#used += length;
  }

  /** Passes on the last chunk. */
  end(): void {
    this.#copySeparate();
    if (this.#used > 0) this.#sink.filled(this.#chunk.subarray(0, this.#used));
    this.#used = 0;
  }

  /** Copies a separately built node to the chunks, split at their boundaries. */
  #copySeparate(): void {
    if (!this.#isSeparate) return;
    this.#isSeparate = false;
    for (let from = 0; from < this.buffer.length;) {
      if (this.#used === this.#chunk.length) this.#nextChunk();
      const count = this.buffer.copy(this.#chunk, this.#used, from);
      from += count;
      this.#used += count;
    }
  }

  #nextChunk(): void {
    this.#sink.filled(this.#chunk);
    this.#chunk = this.#sink.memory();
    this.#used = 0;
  }
}

/**
 * Image of the newest state of a backend file. `descriptor` must be open for reading, and a read transaction must pin
 * the file's pages until the last chunk has been built.
 */
export class BackendImage extends BoltImage {
  /** Index and term of the last applied entry. */
  readonly applied: { readonly index: number; readonly term: number };

  constructor(path: string, descriptor: number) {
    const rows = new LmdbBuckets(path, descriptor);
    super(rows, BUCKETS);
    this.applied = readConsistentIndex({ peek: (bucket, key) => rows.get(bucket, key) });
  }
}
