/** Runs a printed command in cmd, the shell of Windows. */
import fs from "node:fs";
import path from "node:path";
import { type Ended, ourBin, runFile, temporaryFolder } from "./processes.ts";

export interface Windows {
  /** The program that starts cmd. */
  readonly cmd: string;
  /** The folder of our programs. */
  readonly bin: string;
  /** Returns the path under which cmd sees a file. */
  pathOf(file: string): string;
}

const THIS_MACHINE: Windows = { cmd: "cmd.exe", bin: ourBin, pathOf: (file) => file };

/** Runs a line as if it were typed, with the tools on the PATH as `.cmd` files, which is how npm installs them. */
export async function runInCmd(line: string, cwd: string, { cmd, bin, pathOf } = THIS_MACHINE): Promise<Ended> {
  using folder = temporaryFolder("cmd");
  const writeBatch = (name: string, ...lines: string[]): string => {
    const file = path.join(folder.path, `${name}.cmd`);
    fs.writeFileSync(file, lines.map((each) => `@${each}\r\n`).join(""));
    return pathOf(file);
  };
  for (const tool of ["etcdctl", "etcdutl"]) writeBatch(tool, `node "${pathOf(path.join(bin, tool))}" %*`);

  // A batch file needs two percent signs where the prompt takes one.
  const typed = writeBatch("typed", 'set "PATH=%~dp0;%PATH%"', line.replaceAll("%", "%%"));
  // With MSYSTEM, the tools would print their commands for Git Bash.
  return await runFile(cmd, ["/d", "/c", typed], { cwd, env: { MSYSTEM: "" } });
}
