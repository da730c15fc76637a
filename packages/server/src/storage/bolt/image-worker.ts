/** Worker thread of one export; see image-jobs.ts. */
import { createHash } from "node:crypto";
import { workerData } from "node:worker_threads";
import { assert } from "../../lib/assert.ts";
import { ownPort } from "../../lib/worker-file.ts";
import { LmdbFileError } from "../lmdb/format.ts";
import { TABLE_LIST } from "../backend/types.ts";
import { BackendImage } from "./image.ts";
import type { ImageJob, ImageMessage } from "./image-jobs.ts";
import { lowerPriority } from "../../lib/scheduling/low-priority.ts";

/** Chunks announced per message: waking the main thread costs more than building a chunk. */
const CHUNKS_PER_MESSAGE = 4;

const port = ownPort("image-worker");
send({ kind: "loaded" });
const { path, descriptor, wantsHash, isBackground, memory, chunkBytes, taken, tableList } = workerData as ImageJob;
assert(tableList === TABLE_LIST, "the bundle of image-worker is out of date: build again");
const slots = memory.byteLength / chunkBytes;

function send(message: ImageMessage): void {
  port.postMessage(message);
}

function exportImage(): void {
  const image = new BackendImage(path, descriptor);
  send({ kind: "planned", sizeBytes: image.sizeBytes, applied: image.applied });
  const hash = wantsHash ? createHash("sha256") : undefined;
  let filledChunks = 0;
  let lengths: number[] = [];
  const sendChunks = () => {
    if (lengths.length > 0) send({ kind: "chunks", lengths });
    lengths = [];
  };
  const file = image.writeTo({
    memory: () => {
      // Wait until the slot's previous chunk has been taken. A reader that stops early terminates this thread.
      for (;;) {
        const count = Atomics.load(taken, 0);
        if (filledChunks - count < slots) break;
        sendChunks();
        Atomics.wait(taken, 0, count);
      }
      return Buffer.from(memory, (filledChunks % slots) * chunkBytes, chunkBytes);
    },
    filled: (chunk) => {
      hash?.update(chunk);
      filledChunks++;
      lengths.push(chunk.length);
      if (lengths.length === CHUNKS_PER_MESSAGE || filledChunks === 1) sendChunks();
    },
  });
  while (!file.next().done);
  sendChunks();
  send({ kind: "end", sha256: hash?.digest() });
}

if (isBackground) lowerPriority();
try {
  exportImage();
} catch (error) {
  send(error instanceof LmdbFileError ? { kind: "damaged", detail: error.message } : { kind: "failed", error });
}
port.close();
