// Draws on the whole terminal and reads keys. Restores the terminal whenever the process ends or is suspended.
import tty from "node:tty";
import type { Output, Screen, ScreenEvent } from "./io.ts";
import { hasHungUp, terminalStream } from "./terminal.ts";

/** Switches to the alternate screen, hides the cursor, and cuts lines at the right edge instead of wrapping them. */
const ENTER = "\x1b[?1049h\x1b[?25l\x1b[?7l";
const LEAVE = "\x1b[?7h\x1b[?25h\x1b[?1049l";
const HOME = "\x1b[H";
/** Write these two sequences before a line's text. After a full-width line, they would erase its last character. */
const CLEAR_LINE = "\x1b[K";
const CLEAR_BELOW = "\x1b[J";

const ENDING_SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;
const CTRL_Z = "\x1a";
const ESCAPE = "\x1b";
/** Must be longer than the system takes to stop the process after a signal. */
const RESUME_AFTER_MS = 100;

/** Implements `Io.openScreen` for the real process. */
export function openScreen(out: Output, onEvent: (event: ScreenEvent) => void): Screen {
  const { stdin } = process;
  const stdout = terminalStream(1);
  const hasKeys = tty.isatty(0);
  let isShown = false;
  let resuming: NodeJS.Timeout | undefined;
  const show = (): void => {
    isShown = true;
    if (hasKeys) stdin.setRawMode(true);
    out.write(ENTER);
  };
  const restore = (): void => {
    if (!isShown) return;
    isShown = false;
    out.write(LEAVE);
    if (hasKeys && !hasHungUp(0)) stdin.setRawMode(false);
  };
  const onResize = (): void => onEvent({ kind: "resize" });
  const suspend = (): void => {
    restore();
    process.off("SIGTSTP", suspend);
    // Stops all processes of the job, as the terminal does for Ctrl-Z.
    process.kill(0, "SIGTSTP");
    // The timer fires when the shell resumes the process. Without a shell, nothing stops, and the timer fires soon.
    resuming = setTimeout(() => {
      process.on("SIGTSTP", suspend);
      show();
      onResize();
    }, RESUME_AFTER_MS);
  };
  const onData = (chunk: Uint8Array): void => {
    const typed = Buffer.from(chunk).toString("latin1");
    // Arrows and function keys arrive as sequences that start with ESC.
    if (typed.startsWith(ESCAPE)) return;
    for (const key of typed) {
      if (key === CTRL_Z) suspend();
      else onEvent({ kind: "key", key });
    }
  };
  const close = (): void => {
    restore();
    clearTimeout(resuming);
    stdout.off("resize", onResize);
    process.off("exit", restore);
    process.off("SIGTSTP", suspend);
    for (const name of ENDING_SIGNALS) process.off(name, onEndingSignal);
    if (hasKeys) stdin.off("data", onData).pause();
  };
  const onEndingSignal = (name: NodeJS.Signals): void => {
    close();
    process.kill(process.pid, name);
  };

  process.on("exit", restore);
  process.on("SIGTSTP", suspend);
  for (const name of ENDING_SIGNALS) process.on(name, onEndingSignal);
  stdout.on("resize", onResize);
  show();
  if (hasKeys) stdin.on("data", onData).resume();
  return {
    get columns() {
      return stdout.columns;
    },
    get rows() {
      return stdout.rows;
    },
    draw(lines) {
      if (!isShown) return;
      // A view has no work to finish without its terminal.
      if (hasHungUp(1)) onEndingSignal("SIGHUP");
      const last = lines.length - 1;
      out.write(HOME + lines.map((line, i) => (i === last ? CLEAR_BELOW : CLEAR_LINE) + line).join("\r\n"));
    },
    [Symbol.dispose]: close,
  };
}
