/**
 * Writer thread of the backend. Commits each layer in one durable transaction. For a defragmentation, a new worker
 * first fills the new file and then becomes its writer. All decisions are made by the main thread.
 */
import { workerData } from "node:worker_threads";
import { assert } from "../../lib/assert.ts";
import { systemClock } from "../../lib/clock.ts";
import { DamageError } from "../../lib/damage.ts";
import { ownPort } from "../../lib/worker-file.ts";
import type { WorkerRequest, WorkerResponse, WorkerSettings } from "./committer.ts";
import { copyRows } from "./copy.ts";
import { Environment } from "./environment.ts";
import { TABLE_LIST } from "./types.ts";

const port = ownPort("backend-worker");
const { tableList, ...settings } = workerData as WorkerSettings & { readonly tableList: string };
assert(tableList === TABLE_LIST, "the bundle of the backend's writer thread is out of date: build again");
const environment = new Environment(settings);

const send = (response: WorkerResponse): void => port.postMessage(response);

function copyFrom(path: string): void {
  const source = new Environment({ path, mapSizeBytes: settings.mapSizeBytes });
  try {
    copyRows(source, environment);
  } finally {
    void source.close();
  }
}

port.on("message", (request: WorkerRequest & { readonly id: number }) => {
  const { id } = request;
  if (request.kind === "close") {
    void environment.close().then(() => {
      send({ kind: "done", id });
      port.close();
    });
    return;
  }
  try {
    const start = systemClock.monotonicMs();
    if (request.kind === "commit") {
      const chunks = request.chunks.map((chunk) => new Uint8Array(chunk));
      environment.commit(chunks, request.used);
    } else copyFrom(request.path);
    send({ kind: "done", id, result: { sizes: environment.sizes(), durationMs: systemClock.monotonicMs() - start } });
  } catch (error) {
    if (error instanceof DamageError) return send({ kind: "damaged", id, detail: error.detail });
    const { message, code } = error as Error & { code?: unknown };
    send({ kind: "failed", id, message, code: code === undefined ? undefined : String(code) });
  }
});
send({ kind: "done", id: 0 });
