import { expect, test } from "vitest";
import { Survey, type SurveyDeps } from "./survey.ts";

test("groupsOf() puts members with the former hash of a history beside those with the present one", async () => {
  const survey = new Survey({ env: { config: { electionMs: 1000 } } } as unknown as SurveyDeps);
  const witnesses = [{ hash: 8 }, { hash: 7 }, { hash: 7, formerHash: 8 }, { hash: 9 }].map((hashes, at) => ({
    id: BigInt(at),
    catchUp: async () => true,
    hash: async () => ({ ...hashes, compactRevision: 3, currentRevision: 10 }),
  }));
  await survey.groupsOf(witnesses);
  expect((await survey.groupsOf(witnesses))?.map(({ ids }) => ids)).toEqual([[0n, 1n, 2n], [3n]]);
});
