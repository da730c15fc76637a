// Lets several rows take their figures from one measurement in each round.
// @ts-check

/**
 * Returns a function that makes the `run` of a row, which yields one part of what `measure` has found.
 * @template {{ cluster: import("./servers.mjs").Cluster }} Run
 * @template Part
 * @param {(run: Run) => Promise<Record<string, Part>>} measure
 * @returns {(part: string) => (run: Run) => Promise<Part | undefined>}
 */
export function sharedRun(measure) {
  /** @type {Record<string, Record<string, Part>[]>} The results of each round, by kind of server. */
  const measured = {};
  return (part) => {
    /** @type {Record<string, number>} */
    const roundsDone = {};
    return async (run) => {
      const { name } = run.cluster.kind;
      const round = roundsDone[name] ?? 0;
      roundsDone[name] = round + 1;
      measured[name] ??= [];
      measured[name][round] ??= await measure(run);
      return measured[name][round][part];
    };
  };
}
