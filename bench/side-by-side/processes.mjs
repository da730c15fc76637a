// Child processes of the benchmark. Each belongs to one kind of server, as a member or as its load generator.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";

/** Running processes with their kinds; killed when the benchmark exits for any reason. */
const running = new Map();
process.on("exit", () => {
  for (const child of running.keys()) child.kill("SIGKILL");
});
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));

export function start(kind, program, args, output) {
  const child = spawn(program, args, { stdio: ["ignore", output, output] });
  running.set(child, kind);
  child.once("close", () => running.delete(child));
  return child;
}

/** Runs a program to its end and returns its standard output. */
export async function outputOf(kind, program, args) {
  const child = start(kind, program, args, "pipe");
  const [out, err, [code]] = await Promise.all([text(child.stdout), text(child.stderr), once(child, "close")]);
  if (code !== 0) throw new Error(`${program} exited with code ${code}: ${err.slice(-2000)}`);
  return out;
}

/** Calls `run` for all kinds at once, but lets only the processes of one kind use the machine at any moment. */
export async function timeSliced(kinds, turnMs, run) {
  let turn = 0;
  const timer = setInterval(() => {
    const active = kinds[turn++ % kinds.length];
    for (const [child, kind] of running) if (kind !== active) child.kill("SIGSTOP");
    for (const [child, kind] of running) if (kind === active) child.kill("SIGCONT");
  }, turnMs);
  try {
    await Promise.all(kinds.map(run));
  } finally {
    clearInterval(timer);
    for (const child of running.keys()) child.kill("SIGCONT");
  }
}
