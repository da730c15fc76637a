// Reads a password from the terminal. Node can turn off the echo only together with the terminal's line editing, so
// this module does that editing itself, as Linux does.
import { fromBytes, toBytes } from "@etcd-ts/formats/go/bytes";
import { hasHungUp } from "./terminal.ts";

const control = (letter: string): number => letter.charCodeAt(0) - 64;
const DELETE = 127;
const SIGNALS = new Map<number, NodeJS.Signals>([
  [control("C"), "SIGINT"],
  [control("\\"), "SIGQUIT"],
]);

/** What each editing key removes from the end of the line. */
const ERASES = new Map<number, RegExp>([
  [DELETE, /.$/su],
  [control("H"), /.$/su],
  [control("U"), /.*/su],
  [control("W"), /[\p{L}\p{N}_]*[^\p{L}\p{N}_]*$/u],
]);

/** Keys that a terminal acts on, and does not pass on. */
const IGNORED = new Set(["D", "Q", "S"].map(control));

/** Reads a line without echo, and always restores the terminal settings. */
export function readHiddenLine(): Promise<string> {
  const { stdin } = process;
  return new Promise((resolve) => {
    let bytes: number[] = [];
    let isLiteral = false;
    const line = (): string => fromBytes(Uint8Array.from(bytes));
    const finish = (): void => {
      stdin.off("data", onData);
      if (!hasHungUp(0)) stdin.setRawMode(false);
      stdin.pause();
      for (const name of ["SIGTERM", "SIGHUP"] as const) process.off(name, onSignal);
    };
    const onSignal = (name: NodeJS.Signals): void => {
      finish();
      process.kill(process.pid, name);
    };
    const suspend = (): void => {
      bytes = [];
      stdin.setRawMode(false);
      // Stops all processes of the job, and returns when the job continues.
      process.kill(0, "SIGTSTP");
      stdin.setRawMode(true);
    };
    const onData = (chunk: Uint8Array): void => {
      for (const [at, byte] of chunk.entries()) {
        const [signal, erased] = [SIGNALS.get(byte), ERASES.get(byte)];
        if (isLiteral) {
          bytes.push(byte);
          isLiteral = false;
        } else if (signal) {
          onSignal(signal);
          return;
        } else if (byte === control("J") || byte === control("M") || (byte === control("D") && bytes.length === 0)) {
          finish();
          // What was typed ahead belongs to the next prompt.
          const next = at + (byte === control("M") && chunk[at + 1] === control("J") ? 2 : 1);
          if (next < chunk.length) stdin.unshift(chunk.subarray(next));
          resolve(line());
          return;
        } else if (erased) bytes = Array.from(toBytes(line().replace(erased, "")));
        else if (byte === control("V")) isLiteral = true;
        else if (byte === control("Z") && process.platform !== "win32") suspend();
        else if (!IGNORED.has(byte)) bytes.push(byte);
      }
    };
    stdin.setRawMode(true);
    stdin.on("data", onData);
    stdin.resume();
    for (const name of ["SIGTERM", "SIGHUP"] as const) process.once(name, onSignal);
  });
}
