// Compresses blocks side by side into one ordinary gzip member, as pigz does. Each block is deflated on its own, and a
// sync flush ends it at a byte boundary, so the results can follow each other.
import os from "node:os";
import { promisify } from "node:util";
import zlib from "node:zlib";
import { gzipHeaderOf, type Lineage } from "@etcd-ts/cli/operations";

const BLOCK_BYTES = 1024 * 1024;
/** The job often shares its machine with the member. One of Node's four threads also stays free for the disk. */
const THREADS_MAX = 3;
/** Deflate, no name and no time, the fastest level, Unix. */
const HEADER = Uint8Array.of(0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 4, 3);
const EMPTY_LAST_BLOCK = [3, 0];

const headerOf = (lineage: Lineage | undefined): Uint8Array => (lineage ? gzipHeaderOf(lineage) : HEADER);

/** Uses the fastest level, because the member cannot reuse freed pages until the whole snapshot has been read. */
const deflate = (block: Uint8Array): Promise<Buffer> =>
  promisify(zlib.deflateRaw)(block, {
    level: zlib.constants.Z_BEST_SPEED,
    finishFlush: zlib.constants.Z_SYNC_FLUSH,
    // With room for all of its output, a thread does not wait for the event loop.
    chunkSize: BLOCK_BYTES + 4096,
  });

/** Yields full blocks, and then the rest. The memory of a block is used again `count` blocks later. */
async function* blocksOf(pieces: AsyncIterable<Uint8Array>, count: number): AsyncGenerator<Uint8Array> {
  const ring = Buffer.allocUnsafeSlow(count * BLOCK_BYTES);
  let [start, end] = [0, 0];
  for await (const piece of pieces) {
    for (let at = 0; at < piece.length;) {
      const part = piece.subarray(at, at + start + BLOCK_BYTES - end);
      ring.set(part, end);
      at += part.length;
      end += part.length;
      if (end - start < BLOCK_BYTES) continue;
      yield ring.subarray(start, end);
      end %= ring.length;
      start = end;
    }
  }
  yield ring.subarray(start, end);
}

/**
 * Yields nothing before the source has, and no end of the stream if the source fails.
 * @param lineage is called after the first piece, and goes into the header
 */
export async function* compressed(
  pieces: AsyncIterable<Uint8Array>,
  lineage?: () => Lineage | undefined,
): AsyncGenerator<Uint8Array> {
  const threads = Math.min(os.availableParallelism(), THREADS_MAX);
  const running: Promise<Buffer>[] = [];
  let [checksum, size] = [0, 0];
  for await (const block of blocksOf(pieces, threads + 1)) {
    const ready = size === 0 ? headerOf(lineage?.()) : running.length === threads ? await running.shift() : undefined;
    const packed = deflate(block);
    // A failure is thrown at the block's turn.
    packed.catch(() => {});
    running.push(packed);
    if (block.length > 0) checksum = zlib.crc32(block, checksum);
    size += block.length;
    if (ready) yield ready;
  }
  for (const packed of running) yield await packed;
  const trailer = Buffer.alloc(8);
  trailer.writeUInt32LE(checksum, 0);
  trailer.writeUInt32LE(size % 2 ** 32, 4);
  yield Uint8Array.of(...EMPTY_LAST_BLOCK, ...trailer);
}
