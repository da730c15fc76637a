import { expect, it } from "vitest";
import { SeededRandom } from "../lib/testing/seeded-random.ts";
import { RevisionMarks } from "./revision-marks.ts";

it.each([0, 2 ** 31 - 500, 2 ** 45])("RevisionMarks is exact for neighbouring revisions from %i on", (first) => {
  const marks = new RevisionMarks();
  for (let i = 0; i < 1000; i++) marks.add(first + i, i % 3);
  const answers = Array.from({ length: 1000 }, (_, i) => marks.has(first + i, 1));
  expect(answers).toEqual(answers.map((_, i) => (i % 3 === 1 ? "yes" : "no")));
});

it("RevisionMarks never gives a wrong answer for revisions that share their bits", () => {
  const random = new SeededRandom(1);
  const pick = (): [number, number] => [
    random.below(2) * 2 ** 32 + random.below(500) * 256 + random.below(2),
    random.below(2) * 2 ** 15 + random.below(2),
  ];
  const marks = new RevisionMarks();
  const added = Array.from({ length: 1000 }, pick);
  for (const revision of added) marks.add(...revision);
  const model = new Set(added.map(String));
  const outcomes = Array.from({ length: 5000 }, pick).map((one) => `${model.has(String(one))} ${marks.has(...one)}`);
  expect(new Set(outcomes)).toEqual(new Set(["true yes", "true maybe", "false maybe", "false no"]));
});
