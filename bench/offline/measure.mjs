// Measures one run of a program.
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import { text } from "node:stream/consumers";
import { importSource } from "../../scripts/command-line.mjs";
import { cpuOf } from "../generator/measure.mjs";

const { cleanEnvironment } = await importSource("test/e2e/harness/processes.ts");

const childOf = (pid) => Number.parseInt(fs.readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8"), 10);

/** Returns the duration in seconds and the peak resident memory of one run. */
export async function measureIn(folder, program, args) {
  // Writes of the run before must not count for this one.
  execFileSync("sync");
  const isOnTerminal = program === "script";
  const started = process.hrtime.bigint();
  const child = spawn(program, args, {
    stdio: [isOnTerminal ? "pipe" : "ignore", "ignore", "pipe"],
    cwd: folder,
    env: cleanEnvironment({}),
  });
  child.stdin?.write("y\n");
  let peakBytes = 0;
  let cpuSeconds = 0;
  const sampling = setInterval(() => {
    try {
      const pid = isOnTerminal ? childOf(child.pid) : child.pid;
      const kb = /VmHWM:\s+(\d+) kB/.exec(fs.readFileSync(`/proc/${pid}/status`, "utf8"))?.[1];
      peakBytes = Math.max(peakBytes, Number(kb ?? 0) * 1024);
      cpuSeconds = cpuOf([pid]) / 1000;
    } catch {
      // The process has just ended, or this is not Linux.
    }
  }, 10);
  const [err, [code]] = await Promise.all([text(child.stderr), once(child, "close")]);
  clearInterval(sampling);
  if (code !== 0) throw new Error(`${program} ${args.join(" ")}: exit code ${code}\n${err}`);
  return { seconds: Number(process.hrtime.bigint() - started) / 1e9, cpuSeconds, peakBytes };
}
