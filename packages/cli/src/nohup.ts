// Finds out whether the process was started with SIGHUP ignored. Node resets that signal before any script runs.
import fs from "node:fs";
import path from "node:path";

/** Tells our own programs among the children, because this process catches the signal and cannot ignore it. */
export const NOHUP_VARIABLE = "ETCDTS_NOHUP";

let answer: boolean | undefined;

/** Call it early: the parent may end, so the first answer is kept. */
export function isUnderNohup(): boolean {
  // Shells store the path of the command that they start in `_`.
  answer ??=
    process.env[NOHUP_VARIABLE] === "1" ||
    path.basename(process.env._ ?? "") === "nohup" ||
    parentIgnoresHangup() ||
    hasUnreadableInput();
  return answer;
}

/** A parent in another session does not count: a program that opens a terminal resets the signals for it. */
function parentIgnoresHangup(): boolean {
  // SIGHUP is the lowest bit of the mask.
  const isIgnored = /^SigIgn:\s*\w*[13579bdf]$/m.test(readProc(`${process.ppid}/status`));
  return isIgnored && sessionOf(process.ppid) === sessionOf(process.pid);
}

/** The fields follow the program's name, which may contain any character. */
const sessionOf = (pid: number): string | undefined => readProc(`${pid}/stat`).split(") ").at(-1)?.split(" ")[3];

/** GNU's `nohup` replaces a terminal with an input that is open only for writing. That outlasts a script's `exec`. */
const hasUnreadableInput = (): boolean => /^flags:\s*\d*1$/m.test(readProc("self/fdinfo/0"));

/** Returns an empty text on systems other than Linux. */
function readProc(file: string): string {
  try {
    return fs.readFileSync(`/proc/${file}`, "utf8");
  } catch {
    return "";
  }
}
