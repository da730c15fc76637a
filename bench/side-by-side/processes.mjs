// Child processes of the benchmark. Each belongs to one kind of server (ours or the peer), as a member or as its load
// generator.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";

/** Maps each running process to its server kind. All are killed when the benchmark exits for any reason. */
const running = new Map();
process.on("exit", () => {
  for (const child of running.keys()) child.kill("SIGKILL");
});
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));

/** The kind whose turn it is; undefined if all may run. */
let active;
const isPaused = (kind) => active !== undefined && kind !== active;

export function start(kind, program, args, output, env = process.env) {
  const child = spawn(program, args, { stdio: ["ignore", output, output], env });
  running.set(child, kind);
  if (isPaused(kind)) child.kill("SIGSTOP");
  child.once("close", () => running.delete(child));
  return child;
}

/** Runs a program to its end and returns its standard output. */
export async function outputOf(kind, program, args) {
  const child = start(kind, program, args, "pipe");
  const [out, err, [code, signal]] = await Promise.all([text(child.stdout), text(child.stderr), once(child, "close")]);
  if (code !== 0) throw new Error(`${program} ended with ${signal ?? `code ${code}`}: ${err.slice(-2000)}`);
  return out;
}

/**
 * Calls `run` for all kinds at once, but lets only the processes of one kind use the machine at any moment. `run` must
 * not block this process while another kind is measured, because that would lengthen a turn.
 */
export async function inTurns(kinds, turnMs, run) {
  let turn = 0;
  activate(kinds[0]);
  const timer = setInterval(() => activate(kinds[++turn % kinds.length]), turnMs);
  try {
    await Promise.all(kinds.map(run));
  } finally {
    clearInterval(timer);
    activate(undefined);
  }
}

function activate(next) {
  active = next;
  for (const [child, kind] of running) if (isPaused(kind)) child.kill("SIGSTOP");
  for (const [child, kind] of running) if (!isPaused(kind)) child.kill("SIGCONT");
}
