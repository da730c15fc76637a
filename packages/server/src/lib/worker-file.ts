/** Helpers to find a worker thread's bundle and its port to the parent thread. */
import fs from "node:fs";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { isMainThread, type MessagePort, parentPort } from "node:worker_threads";
import { assert } from "./assert.ts";

/** Like a deleted folder, this one lets no relative path create a file. */
const DEAD_END = "/proc/self/fdinfo";

/** Node starts no worker thread if the current folder was deleted, as after `rm -rf` of a data directory. */
function leaveDeletedFolder(): void {
  try {
    // process.cwd() answers from a cache.
    fs.realpathSync.native(".");
  } catch (error) {
    const isDeleted = (error as NodeJS.ErrnoException).code === "ENOENT";
    if (isDeleted && isMainThread && fs.existsSync(DEAD_END)) process.chdir(DEAD_END);
  }
}

const PROGRAM_GONE = "the program was moved or deleted while it ran, so restart it";

/**
 * Returns the path of the bundle of `<name>.ts`: beside this module if bundled, in the root's dist/ if run from source.
 */
export function workerFile(name: string): string {
  leaveDeletedFolder();
  const file = findBundle(name);
  if (file !== undefined) return file;
  throw new Error(`${name}.mjs is missing: ${missingProgramText() ?? "the programs have not been built"}`);
}

/** Returns why this program cannot start its threads any more; undefined if it can. */
export function missingProgramText(): string | undefined {
  // An upgrade in the same folder replaces this module's file, but leaves bundles of the threads.
  const isGone = !fs.existsSync(fileURLToPath(import.meta.url)) && findBundle("backend-worker") === undefined;
  return isGone ? PROGRAM_GONE : undefined;
}

function findBundle(name: string): string | undefined {
  let folder = path.dirname(fileURLToPath(import.meta.url));
  for (;;) {
    for (const candidate of [path.join(folder, `${name}.mjs`), path.join(folder, "dist", `${name}.mjs`)]) {
      if (fs.existsSync(candidate)) return candidate;
    }
    const parent = path.dirname(folder);
    if (parent === folder) return undefined;
    folder = parent;
  }
}

/** Returns the port to the thread that started this worker; `name` is the worker's name. */
export function ownPort(name: string): MessagePort {
  assert(parentPort, () => `${name} runs as a worker thread`);
  return parentPort;
}
