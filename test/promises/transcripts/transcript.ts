/**
 * Scripts and transcripts have one format. A transcript is a script with the results below each command line.
 *
 *     # comment
 *     @ since 0.2.0        the first release that has these commands
 *     @ cluster FLAGS      starts a member from the input s.db, with these flags, and sets ETCDCTL_ENDPOINTS
 *     @ time ISO           the tools' clock at the start of each command line
 *     @ reset              each command line gets the inputs anew
 *     $ COMMAND LINE       runs in bash, in a folder with the inputs; standard error is not recorded
 *     ~ COMMAND LINE       the same, for output with sizes, times or IDs that vary: each becomes N
 *     > a line of standard output
 *     ! exit code, unless it is 0
 *     + a file or key that was written
 *     - a file or key that was deleted
 */
import fs from "node:fs";
import path from "node:path";
import { repoRoot } from "../../e2e/harness/processes.ts";

export const TRANSCRIPTS = path.join(repoRoot, "test", "promises", "testdata", "transcripts");

export interface Step {
  readonly line: string;
  readonly varies: boolean;
  readonly output: string[];
  exitCode: number;
  readonly written: string[];
  readonly deleted: string[];
}

export interface Transcript {
  readonly settings: Readonly<Record<string, string>>;
  readonly steps: readonly Step[];
}

export function parseTranscript(text: string): Transcript {
  const settings: Record<string, string> = {};
  const steps: Step[] = [];
  for (const line of text.split("\n")) {
    const [mark, rest, step] = [line[0], line.slice(2), steps.at(-1)];
    if (mark === "@") settings[rest.split(" ")[0]!] = rest.replace(/^\S+ ?/, "");
    else if (mark === "$" || mark === "~") {
      steps.push({ line: rest, varies: mark === "~", output: [], exitCode: 0, written: [], deleted: [] });
    } else if (step && mark === "!") step.exitCode = Number(rest);
    else if (step && mark === ">") step.output.push(rest);
    else if (step && mark === "+") step.written.push(rest);
    else if (step && mark === "-") step.deleted.push(rest);
    else if (mark !== undefined && mark !== "#") throw new Error(`not a line of a transcript: ${line}`);
  }
  return { settings, steps };
}

export function transcriptText({ settings, steps }: Transcript): string {
  const lines = Object.entries(settings).map(([name, value]) => `@ ${name} ${value}`.trim());
  for (const { line, varies, output, exitCode, written, deleted } of steps) {
    lines.push("", `${varies ? "~" : "$"} ${line}`, ...output.map((each) => (each === "" ? ">" : `> ${each}`)));
    if (exitCode !== 0) lines.push(`! ${exitCode}`);
    lines.push(...written.map((each) => `+ ${each}`), ...deleted.map((each) => `- ${each}`));
  }
  return `${lines.join("\n").trimStart()}\n`;
}

/** Returns the files of one folder below {@link TRANSCRIPTS}, by their names without the ending. */
export function readFolder(folder: string): Map<string, Transcript> {
  const read = (name: string): Transcript =>
    parseTranscript(fs.readFileSync(path.join(TRANSCRIPTS, folder, name), "utf8"));
  return new Map(fs.readdirSync(path.join(TRANSCRIPTS, folder)).map((name) => [path.parse(name).name, read(name)]));
}

export const compareVersions = (a: string, b: string): number => a.localeCompare(b, "en", { numeric: true });

export interface Recording {
  readonly release: string;
  readonly name: string;
  readonly transcript: Transcript;
}

/** Returns the transcripts of all releases, oldest first. */
export const readRecordings = (): Recording[] =>
  fs
    .readdirSync(TRANSCRIPTS)
    .filter((folder) => /^\d/.test(folder))
    .sort(compareVersions)
    .flatMap((release) => [...readFolder(release)].map(([name, transcript]) => ({ release, name, transcript })));
