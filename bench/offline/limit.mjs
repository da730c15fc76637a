// The least work that a restore or a defragmentation needs: one overlapped pass over the bytes, without any parsing.
// @ts-check
import { createHash } from "node:crypto";
import fs from "node:fs/promises";

const BLOCK_BYTES = 2 * 2 ** 20;
const BLOCKS = 8;

/**
 * @typedef {object} Work
 * @property {string} from
 * @property {string} to a new file, which is no database
 * @property {number} resultBytes the size of the job's result
 * @property {boolean} isRestore A restore hashes all of `from`. A defragmentation reads what it keeps, and deletes `from`.
 */

/**
 * Does the work, and returns its seconds. Node's start is not among them.
 * @param {Work} work
 * @returns {Promise<number>}
 */
export async function limitSeconds({ from, to, resultBytes, isRestore }) {
  const blocks = Array.from({ length: BLOCKS }, () => Buffer.alloc(BLOCK_BYTES, 1));
  const started = performance.now();
  const input = await fs.open(from);
  const output = await fs.open(to, "wx");
  try {
    const readBytes = isRestore ? (await input.stat()).size : resultBytes;
    await copy({ input, output, blocks, readBytes, resultBytes, hash: isRestore ? createHash("sha256") : undefined });
    await output.sync();
  } finally {
    await input.close();
    await output.close();
  }
  if (!isRestore) await fs.unlink(from);
  return (performance.now() - started) / 1000;
}

/**
 * Reads, hashes, writes and syncs at the same time.
 * @param {{ input: fs.FileHandle, output: fs.FileHandle, blocks: Buffer[], readBytes: number, resultBytes: number,
 *   hash: import("node:crypto").Hash | undefined }} job
 */
async function copy({ input, output, blocks, readBytes, resultBytes, hash }) {
  /** @type {Promise<unknown>[]} The last write of each block. */
  const writes = [];
  /** @type {Promise<unknown> | undefined} */
  let syncing;
  const read = async (/** @type {number} */ n) => {
    await writes[n % BLOCKS];
    return input.read(/** @type {Buffer} */ (blocks[n % BLOCKS]), 0, BLOCK_BYTES, n * BLOCK_BYTES);
  };

  let next = read(0);
  for (let n = 0, written = 0; n * BLOCK_BYTES < readBytes; n++) {
    const { buffer, bytesRead } = await next;
    next = read(n + 1);
    if (written < ((n + 1) * BLOCK_BYTES * resultBytes) / readBytes) {
      writes[n % BLOCKS] = output.write(buffer, 0, BLOCK_BYTES, written);
      written += BLOCK_BYTES;
      syncing ??= output.datasync().then(() => {
        syncing = undefined;
      });
    }
    // The next read must have begun before the hash blocks this thread.
    await new Promise(setImmediate);
    hash?.update(buffer.subarray(0, bytesRead));
  }
  await Promise.all([next, syncing, ...writes]);
}
