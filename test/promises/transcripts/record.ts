/** Records the transcripts of a release. */
import fs from "node:fs";
import path from "node:path";
import { play } from "./play.ts";
import { compareVersions, readFolder, readRecordings, TRANSCRIPTS, transcriptText } from "./transcript.ts";

export { writeInputs } from "./inputs.ts";

export const scriptNames = (): Record<string, unknown> => Object.fromEntries(readFolder("scripts"));

/** Stores the transcript of a script, unless the release before has the same one. Returns what it has done. */
export async function record(name: string, { release, bin }: { release: string; bin: string }): Promise<string> {
  const script = readFolder("scripts").get(name)!;
  if (compareVersions(release, script.settings["since"] ?? "0") < 0) return "needs a later release";
  const text = transcriptText(await play(script, bin));
  const file = path.join(TRANSCRIPTS, release, `${name}.txt`);
  const earlier = readRecordings().findLast((each) => each.name === name && compareVersions(each.release, release) < 0);
  if (earlier && transcriptText(earlier.transcript) === text) {
    fs.rmSync(file, { force: true });
    return `is the same as in ${earlier.release}`;
  }
  fs.mkdirSync(path.dirname(file), { recursive: true });
  fs.writeFileSync(file, text);
  return "is recorded";
}
