/** Scripts keep working: the command lines of each release still print, write and delete what they did. */
import { expect, it } from "vitest";
import { ourBin } from "../../e2e/harness/processes.ts";
import { differences } from "./compare.ts";
import { CORRECTIONS, type Correction } from "./corrections.ts";
import { play } from "./play.ts";
import { readRecordings, type Step, type Transcript, transcriptText } from "./transcript.ts";

const plays = new Map<string, Promise<Transcript>>();

/** Releases mostly share their command lines, which then run once. */
function playOnce(script: Transcript): Promise<Transcript> {
  const id = JSON.stringify([script.settings, script.steps.map(({ line, varies }) => [line, varies])]);
  if (!plays.has(id)) plays.set(id, play(script, ourBin));
  return plays.get(id)!;
}

const textOf = (step: Step): string => transcriptText({ settings: {}, steps: [step] });

it.for(readRecordings())("the script $name of release $release still works", async ({ release, transcript }) => {
  const correctionsOf = ({ line }: Step): Correction[] =>
    CORRECTIONS.filter((each) => each.release === release && each.lines.test(line));
  const steps = transcript.steps.map((step) => ({
    ...step,
    line: [step.line, ...correctionsOf(step).flatMap(({ withFlag }) => withFlag ?? [])].join(" "),
  }));
  const played = await playOnce({ ...transcript, steps });
  for (const [at, then] of transcript.steps.entries()) {
    const now = played.steps[at]!;
    const allowed = correctionsOf(then).flatMap(({ allows = [] }) => allows);
    const found = differences(now, then).filter((kind) => !allowed.includes(kind));
    if (found.length > 0) expect.soft(textOf(now), `${then.line}: ${found.join(", ")}`).toBe(textOf(then));
  }
});
