/** What one command line costs: sampled from /proc, for the command and its child processes together. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import { cleanEnvironment } from "../../test/e2e/harness/processes.ts";

const SAMPLE_MS = 40;
const TICKS_PER_SECOND = 100;

export interface Cost {
  readonly seconds: number;
  /** Without mapped files. */
  readonly memoryBytes: number;
  /** Open files without a name. */
  readonly temporaryBytes: number;
}

function orNothing<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    // The process has ended, or has closed the file.
    return undefined;
  }
}

const procText = (pid: number, name: string): string =>
  orNothing(() => fs.readFileSync(`/proc/${pid}/${name}`, "utf8")) ?? "";

const withChildren = (pid: number): number[] => [
  pid,
  ...(procText(pid, `task/${pid}/children`).match(/\d+/g) ?? []).flatMap((child) => withChildren(Number(child))),
];

const memoryOf = (pid: number): number => Number(/^RssAnon:\s+(\d+)/m.exec(procText(pid, "status"))?.[1] ?? 0) * 1024;

function temporaryOf(pid: number): number {
  const files = (orNothing(() => fs.readdirSync(`/proc/${pid}/fd`)) ?? []).flatMap((fd) => {
    const stat = orNothing(() => fs.statSync(`/proc/${pid}/fd/${fd}`));
    return stat?.isFile() && stat.nlink === 0 ? [[stat.ino, stat.size] as const] : [];
  });
  return [...new Map(files).values()].reduce((sum, bytes) => sum + bytes, 0);
}

export function cpuSecondsOf(pid: number): number {
  const [user = 0, system = 0] = procText(pid, "stat").split(") ")[1]!.split(" ").slice(11, 13).map(Number);
  return (user + system) / TICKS_PER_SECOND;
}

export interface Line {
  readonly words: readonly string[];
  readonly cwd: string;
  readonly env: Record<string, string>;
  /** Exit codes that are expected; default: 0. */
  readonly codes?: readonly number[] | undefined;
  /** Uses a command that runs until it is stopped. */
  readonly drive?: ((child: ChildProcess) => Promise<void>) | undefined;
}

export async function costOf({ words: [program = "", ...args], cwd, env, codes = [0], drive }: Line): Promise<Cost> {
  const startMs = performance.now();
  const child = spawn(program, args, {
    cwd,
    env: cleanEnvironment(env),
    stdio: ["ignore", drive ? "pipe" : "ignore", "pipe"],
  });
  const [errors, closed] = [child.stderr!.toArray(), once(child, "close")];
  let [memoryBytes, temporaryBytes] = [0, 0];
  const timer = setInterval(() => {
    const pids = withChildren(child.pid!);
    memoryBytes = Math.max(
      memoryBytes,
      pids.map(memoryOf).reduce((a, b) => a + b),
    );
    temporaryBytes = Math.max(
      temporaryBytes,
      pids.map(temporaryOf).reduce((a, b) => a + b),
    );
  }, SAMPLE_MS);
  await drive?.(child).finally(() => child.kill());
  const [code] = await closed;
  clearInterval(timer);
  if (!codes.includes(code))
    throw new Error(`${args.join(" ")} has exited with ${code}: ${Buffer.concat(await errors)}`);
  return { seconds: (performance.now() - startMs) / 1000, memoryBytes, temporaryBytes };
}
