/** Scores `salvage` on the stored member, for fixed seeds. */
import { toText } from "@etcd-ts/client";
import { Random } from "../harness/traffic.ts";
import type { AgedMember, State } from "./aged-member.ts";
import { DAMAGES, makeRootStale, tearEndOfLog } from "./damages.ts";
import { differing, salvageDamaged, valuesOf } from "./salvage-damaged.ts";
import { addToScore, emptyScore } from "./score.ts";

const SEEDS = 4;

export const SITUATIONS = {
  "a stale root of the keys": [makeRootStale],
  "many stale pages": [DAMAGES["many stale pages"]],
  "stale sectors": [DAMAGES["stale sectors"]],
  "pages of zeros": [DAMAGES["pages of zeros"]],
  "a truncated database": [DAMAGES["a truncated database"]],
  "stale pages without meta pages": [DAMAGES["a few stale pages"], DAMAGES["both meta pages of zeros"]],
  "an old database and a torn log": [DAMAGES["an old database"], tearEndOfLog],
  "stale pages and a torn log": [DAMAGES["many stale pages"], DAMAGES["stale meta pages"], tearEndOfLog],
  "stale sectors and a torn log": [DAMAGES["stale sectors"], tearEndOfLog],
};

export type Situation = keyof typeof SITUATIONS;

export async function scoreOf(aged: AgedMember, situation: Situation) {
  const truth = valuesOf(aged.states.get(aged.revision) as State);
  const score = { ...emptyScore(), wrongInComplete: 0 };
  for (let seed = 1; seed <= SEEDS; seed++) {
    const result = await salvageDamaged(aged, SITUATIONS[situation], new Random(seed * 1_000_003));
    const wrong = differing(valuesOf(result?.state ?? new Map()), truth);
    const named = result?.found.doubtfulKeys.map(({ key }) => toText(key)) ?? [];
    addToScore(score, { keys: truth.size, wrong, named });
    if (result?.found.isComplete) score.wrongInComplete += wrong.length;
  }
  return score;
}
