// Replaces the standalone etcdctl with the one that runs on the archive's Node.
import fs from "node:fs";
import path from "node:path";
import { ERROR, toBytes } from "@etcd-ts/cli";

/** The part of bun:ffi that is used. */
interface Ffi {
  dlopen(
    library: string,
    functions: Record<string, { args: string[]; returns: string }>,
  ): { symbols: Record<"execv" | "ioctl", (...args: unknown[]) => number> };
  ptr(bytes: Uint8Array): number;
}

/** Returns Node and the script that it runs. @throws if the executable was copied out of its folder */
export function findRuntime(): readonly [node: string, script: string] {
  // There, the program's own file holds Node: see scripts/archives/linux/start.c.
  if (process.platform === "linux") return [process.execPath, "/$etcd-ts/bin/etcdctl"];
  const lib = path.join(path.dirname(fs.realpathSync(process.execPath)), "lib");
  const node = path.join(lib, process.platform === "win32" ? "node.exe" : "node");
  if (fs.existsSync(node)) return [node, path.join(lib, "bin", "etcdctl")];
  throw new Error(`${node} is missing: run ./install in the archive, or link to etcdctl instead of copying it`);
}

/**
 * Never returns, and never throws, so that no caller takes a failure here for one of the cluster.
 * @param descriptors those that the process has inherited
 */
export function replaceWithNode(
  [node, script]: readonly [string, string],
  argv: readonly string[],
  descriptors: readonly number[],
): never {
  let reason = "it is not executable, or not for this system";
  try {
    if (process.platform === "win32") {
      // Ctrl-C reaches the child too, which decides when to end.
      process.on("SIGINT", () => {});
      const { spawnSync } = require("node:child_process") as typeof import("node:child_process");
      const { status, error } = spawnSync(node, [script, ...argv], { stdio: "inherit" });
      if (!error) process.exit(status ?? ERROR);
    } else {
      exec(node, [process.argv0, script, ...argv], descriptors);
    }
  } catch (error) {
    reason = (error as Error).message;
  }
  fs.writeSync(2, `Error: cannot run ${node}: ${reason}\n`);
  return process.exit(ERROR);
}

/** Calls the C library: `process.execve()` closes the descriptor of a `<(command)`, and takes only UTF-8. */
function exec(file: string, words: readonly string[], descriptors: readonly number[]): void {
  const { dlopen, ptr } = require("bun:ffi") as Ffi;
  const isMac = process.platform === "darwin";
  const { execv, ioctl } = dlopen(isMac ? "libSystem.B.dylib" : "libc.so.6", {
    execv: { args: ["ptr", "ptr"], returns: "i32" },
    ioctl: { args: ["i32", "u64"], returns: "i32" },
  }).symbols;
  // Bun marks inherited descriptors as close-on-exec. macOS has no /proc to find them in.
  const FIONCLEX = isMac ? 0x20006602 : 0x5450;
  for (const descriptor of isMac ? filesAndPipes() : descriptors) ioctl(descriptor, FIONCLEX);
  const [name, ...strings] = [file, ...words].map((word) => Buffer.concat([toBytes(word), Buffer.of(0)]));
  execv(name, BigUint64Array.from([...strings.map((each) => ptr(each)), 0], BigInt));
}

const filesAndPipes = (): number[] =>
  fs
    .readdirSync("/dev/fd")
    .map(Number)
    .filter((descriptor) => {
      try {
        const stats = fs.fstatSync(descriptor);
        return stats.isFile() || stats.isFIFO() || stats.isDirectory();
      } catch {
        return false;
      }
    });
