// The entry to the steps of a restore that `etcdctl cluster` takes one by one.
import { ERROR, SUCCESS } from "@etcd-ts/cli";
import type { RestoreStep } from "@etcd-ts/cli/operations";
import { discardBuilt, offlineErrorText } from "@etcd-ts/server/storage";
import type { ToolIo } from "./context.ts";

export async function takeStep(io: ToolIo, run: (io: ToolIo) => Promise<number>): Promise<number> {
  const [, request = "", ...argv] = io.argv;
  try {
    const restoreStep: RestoreStep = JSON.parse(request);
    // The later steps need the room that an unpacked snapshot takes.
    const keptInput = restoreStep.name === "plan" ? io.keptInput : undefined;
    if (!keptInput) io.keptInput?.[Symbol.dispose]();
    if (restoreStep.name !== "discard") return await run({ ...io, argv, restoreStep, keptInput });
    await discardBuilt(restoreStep, Date.now());
    return SUCCESS;
  } catch (error) {
    io.err.write(`Error: ${offlineErrorText(error)}\n`);
    return ERROR;
  }
}
