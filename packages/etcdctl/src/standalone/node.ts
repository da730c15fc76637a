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
  const lib = path.join(path.dirname(fs.realpathSync(process.execPath)), "lib");
  const node = path.join(lib, process.platform === "win32" ? "node.exe" : "node");
  if (fs.existsSync(node)) return [node, path.join(lib, "bin", "etcdctl")];
  throw new Error(
    `${node} is missing: keep etcdctl in the folder of its archive, and link to it instead of copying it`,
  );
}

/** Never returns, and never throws, so that no caller takes a failure here for one of the cluster. */
export function replaceWithNode([node, script]: readonly [string, string], argv: readonly string[]): never {
  let reason = "it is not executable, or not for this system";
  try {
    if (process.platform === "win32") {
      // Ctrl-C reaches the child too, which decides when to end.
      process.on("SIGINT", () => {});
      const { spawnSync } = require("node:child_process") as typeof import("node:child_process");
      const { status, error } = spawnSync(node, [script, ...argv], { stdio: "inherit" });
      if (!error) process.exit(status ?? ERROR);
    } else {
      exec([node, script, ...argv]);
    }
  } catch (error) {
    reason = (error as Error).message;
  }
  fs.writeSync(2, `Error: cannot run ${node}: ${reason}\n`);
  return process.exit(ERROR);
}

/** Calls the C library: `process.execve()` closes the descriptor of a `<(command)`, and takes only UTF-8. */
function exec(words: readonly string[]): void {
  const { dlopen, ptr } = require("bun:ffi") as Ffi;
  const isMac = process.platform === "darwin";
  const { execv, ioctl } = dlopen(isMac ? "libSystem.B.dylib" : "libc.so.6", {
    execv: { args: ["ptr", "ptr"], returns: "i32" },
    ioctl: { args: ["i32", "u64"], returns: "i32" },
  }).symbols;
  // Bun marks inherited descriptors as close-on-exec.
  const FIONCLEX = isMac ? 0x20006602 : 0x5450;
  const texts = [...words, ...Object.values(process.env)].join("\n");
  for (const [, descriptor] of texts.matchAll(/\/fd\/(\d{1,9})/g)) ioctl(Number(descriptor), FIONCLEX);
  const strings = words.map((word) => Buffer.concat([toBytes(word), Buffer.of(0)]));
  execv(strings[0], BigUint64Array.from([...strings.map((each) => ptr(each)), 0], BigInt));
}
