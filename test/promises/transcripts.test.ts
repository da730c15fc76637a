/** The quick checks of the transcripts. transcripts/replay.test.ts runs them. */
import { expect, it } from "vitest";
import { etcdctl } from "../../packages/etcdctl/src/program.ts";
import { etcdutl } from "../../packages/etcdutl/src/program.ts";
import { differences, masked } from "./transcripts/compare.ts";
import { CORRECTIONS } from "./transcripts/corrections.ts";
import { parseTranscript, readFolder, readRecordings, type Transcript } from "./transcripts/transcript.ts";

const RECORD =
  "add a line to a script in test/promises/testdata/transcripts/scripts, and run: npm run transcripts -- SCRIPT";
const recordings = readRecordings();
const linesOf = ({ steps }: Transcript): string[] => steps.map(({ line }) => line);

it("every command that etcd lacks has a transcript", () => {
  const lines = recordings.flatMap(({ transcript }) => linesOf(transcript));
  const own = [...etcdctl().leaves, ...etcdutl().leaves].filter(({ path }) => path.some(({ isExtra }) => isExtra));
  const missing = own.filter(({ fullName }) => !lines.some((line) => `${line} `.includes(`${fullName} `)));
  expect(
    missing.map(({ fullName }) => fullName),
    RECORD,
  ).toEqual([]);
});

it("every line of every script has been recorded", () => {
  for (const [name, script] of readFolder("scripts")) {
    const newest = recordings.findLast((each) => each.name === name);
    expect(newest && linesOf(newest.transcript), `run: npm run transcripts -- ${name}`).toEqual(linesOf(script));
  }
});

it("every correction names a recorded command line", () => {
  const unused = CORRECTIONS.filter(
    ({ release, lines }) =>
      !recordings.some((each) => each.release === release && linesOf(each.transcript).some((line) => lines.test(line))),
  );
  expect(unused).toEqual([]);
});

it.each([
  ['> {"a":[{"b":1}]}', '> {"z":0,"a":[{"c":2,"b":1}]}', []],
  ['> {"a":[{"b":1}]}', '> {"a":[{"b":1},{"b":1}]}', ["output"]],
  ['> {"a":1,"b":null}', '> {"a":1}', ["output"]],
  ['> {"id":9007199254740992}', '> {"id":9007199254740993}', ["output"]],
  ['> {"id":9007199254740992}', '> {"id":"9007199254740992"}', ["output"]],
  ["> one", "> one\n> two", ["output"]],
  ["! 1", "+ key a", ["exit code", "writes"]],
  ["- file a", "- file b", ["deletes less", "deletes more"]],
])("a replay that turns %j into %j has the differences %j", (then, now, found) => {
  const stepOf = (results: string) => parseTranscript(`$ true\n${results}`).steps[0]!;
  expect(differences(stepOf(now), stepOf(then))).toEqual(found);
});

it("masking keeps words and JSON types, and hides numbers with their units", () => {
  expect(masked("  1.5 MB   in 20ms by 8e9e05c52164694d")).toBe("N in N by N");
  expect(masked('{"size":12,"id":"8e9e05c52164694d","ok":true}')).toBe('{"size":0,"id":"N","ok":true}');
});
