// Progress of long operations: a spinner with a line of text on standard error, only on terminals.
import type { Io } from "./io.ts";
import { addStatusLine, columnsOf, terminalStream } from "./terminal.ts";
import { terminalText } from "./terminal-text.ts";

export interface Progress {
  update(text: string): void;
  stop(): void;
}

/** Operations shorter than this show no progress. */
const SHOW_AFTER_MS = 700;
const BAR_COLUMNS = 30;

/** `[=========>          ]  45%` */
export function bar(done: number, total: number): string {
  const part = total > 0 ? Math.min(1, Math.max(0, done / total)) : 1;
  const filled = Math.round(part * BAR_COLUMNS);
  const line = filled === 0 || filled === BAR_COLUMNS ? "=".repeat(filled) : `${"=".repeat(filled - 1)}>`;
  return `[${line.padEnd(BAR_COLUMNS)}] ${String(Math.floor(part * 100)).padStart(3)}%`;
}

const silent: Progress = { update() {}, stop() {} };

export async function startProgress(io: Pick<Io, "err" | "env">, text: string): Promise<Progress> {
  // If the terminal's width is unknown, ora redraws the wrong number of lines.
  if (!io.err.isTerminal || io.env["TERM"] === "dumb" || !columnsOf(2)) return silent;
  const { default: ora } = await import("ora");
  const color = io.env["NO_COLOR"] ? false : "cyan";
  // Standard input may contain data that the command is about to read.
  const spinner = ora({ text: terminalText(text), stream: terminalStream(2), discardStdin: false, color });
  const start = performance.now();
  let isHidden = false;
  let isStopped = false;
  const draw = (): void => {
    if (isHidden || isStopped) return;
    if (spinner.isSpinning) spinner.render();
    else spinner.start();
  };
  const drawIfDue = (): void => {
    if (performance.now() - start >= SHOW_AFTER_MS) draw();
  };
  // clear() and stop() write control characters even if the spinner was never shown.
  const erase = (how: "clear" | "stop"): void => {
    if (spinner.isSpinning) spinner[how]();
  };
  const show = setTimeout(draw, SHOW_AFTER_MS);
  const remove = addStatusLine({
    clear: () => erase("clear"),
    setHidden(next) {
      if (next === isHidden) return;
      isHidden = next;
      if (isHidden) erase("stop");
      else drawIfDue();
    },
  });
  return {
    update(next) {
      spinner.text = terminalText(next);
      // During synchronous work, the timers of the spinner do not fire.
      drawIfDue();
    },
    stop() {
      isStopped = true;
      clearTimeout(show);
      remove();
      erase("stop");
    },
  };
}
