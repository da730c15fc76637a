/** Measures a result of `salvage`: how many keys are wrong, and how well its report points to them. */
export interface Score {
  keys: number;
  wrong: number;
  wrongUnnamed: number;
  rightNamed: number;
}

export const emptyScore = (): Score => ({ keys: 0, wrong: 0, wrongUnnamed: 0, rightNamed: 0 });

export function addToScore(
  score: Score,
  result: { readonly keys: number; readonly wrong: readonly string[]; readonly named: readonly string[] },
): void {
  const named = new Set(result.named);
  const wrongNamed = result.wrong.filter((key) => named.has(key)).length;
  score.keys += result.keys;
  score.wrong += result.wrong.length;
  score.wrongUnnamed += result.wrong.length - wrongNamed;
  score.rightNamed += named.size - wrongNamed;
}
