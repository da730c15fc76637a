/**
 * Imports bbolt files in worker threads, so that the main thread keeps serving. Each worker opens the files itself, and
 * runs at low priority where the system allows it, so that requests come first on a busy machine.
 */
import { Worker } from "node:worker_threads";
import { workerFile } from "../../lib/worker-file.ts";
import { TABLE_LIST } from "../backend/types.ts";
import type { Imported, ImportOptions } from "./import.ts";

/** Job of a worker; the message "stop" aborts it. */
export type ImportJob = Pick<ImportOptions, "boltPath" | "backendPath" | "mapSizeBytes">;

export type ImportJobResult =
  | { readonly kind: "imported"; readonly imported: Imported }
  | { readonly kind: "failed"; readonly error: unknown };

/** Runs importBolt in a worker thread. */
export async function importBoltInWorker(options: Omit<ImportOptions, "files">): Promise<Imported> {
  const { boltPath, backendPath, mapSizeBytes, signal } = options;
  signal?.throwIfAborted();
  const job: ImportJob = { boltPath, backendPath, mapSizeBytes };
  const worker = new Worker(workerFile("import-worker"), {
    workerData: { job, agreement: TABLE_LIST },
    name: "bolt import",
  });
  // Ask the worker to stop instead of terminating it: it may hold LMDB's write lock.
  const onAbort = () => worker.postMessage("stop");
  signal?.addEventListener("abort", onAbort, { once: true });
  try {
    const result = await new Promise<ImportJobResult>((resolve, reject) => {
      let answer: ImportJobResult | undefined;
      worker.on("message", (message: ImportJobResult) => {
        answer = message;
      });
      worker.once("error", reject);
      // Resolve only after the worker has closed its files.
      worker.once("exit", () => (answer ? resolve(answer) : reject(new Error("the thread of an import has ended"))));
    });
    if (result.kind === "imported") return result.imported;
    signal?.throwIfAborted();
    throw result.error;
  } finally {
    signal?.removeEventListener("abort", onAbort);
  }
}
