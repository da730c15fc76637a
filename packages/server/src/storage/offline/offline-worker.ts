/** Worker thread of a {@link TaskThread}: runs one task, sends the result and exits. */
import { on } from "node:events";
import { type MessagePort, workerData } from "node:worker_threads";
import { ownPort } from "../../lib/worker-file.ts";
import { systemFiles } from "../file-system.ts";
import { lowerPriority } from "../../lib/low-priority.ts";
import { importBolt } from "./import.ts";
import {
  type RecordBatch,
  type SortedRequest,
  sha256OfFile,
  sortRecords,
  type TaskAnswer,
  type TaskRequest,
} from "./tasks.ts";

/** Yields the messages of the port. */
async function* inbox(port: MessagePort): AsyncGenerator<RecordBatch | SortedRequest> {
  for await (const [message] of on(port, "message")) yield message as RecordBatch | SortedRequest;
}

async function perform(request: TaskRequest, port: MessagePort): Promise<unknown> {
  switch (request.kind) {
    case "sha256":
      return sha256OfFile(request.path, request.bytes);
    case "import":
      lowerPriority();
      return importBolt(request);
    case "sort":
      return sortRecords(request.path, systemFiles, inbox(port), (answer) =>
        port.postMessage(answer, "memory" in answer ? [answer.memory] : []),
      );
  }
}

const port = ownPort("offline-worker");
try {
  const result = await perform(workerData as TaskRequest, port);
  port.postMessage({ kind: "done", result } satisfies TaskAnswer);
} catch (error) {
  const { message, code } = error as Error & { code?: string };
  port.postMessage({ kind: "failed", message, code } satisfies TaskAnswer);
}
port.close();
