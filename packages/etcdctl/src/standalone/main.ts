// Entry point of the etcdctl in the release archives. It is compiled with Bun, which starts several times faster than
// Node. Node, which the archive contains too, runs everything but the plain course of a short command.
import { ERROR, inheritedDescriptors, processIo } from "@etcd-ts/cli";
import { ignoreUnusedSignals } from "@etcd-ts/formats/host";
import { findRuntime, replaceWithNode } from "./node.ts";
import { runOrHandOver } from "./run.ts";

async function main(): Promise<number> {
  const descriptors = inheritedDescriptors();
  ignoreUnusedSignals();
  const io = processIo(process.argv.slice(2));
  try {
    const runtime = findRuntime();
    const replace = () => replaceWithNode(runtime, io.argv, descriptors);
    // The first process of a container needs the signal handling of runProgram().
    if (process.pid === 1) replace();
    return await runOrHandOver(io, replace);
  } catch (error) {
    io.err.write(`Error: ${(error as Error).message}\n`);
    return ERROR;
  }
}

void main().then((code) => process.exit(code));
