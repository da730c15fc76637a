// Finds the rows for which a benchmark has given no figure. A renamed row, for example, is skipped without an error.
// @ts-check

/**
 * Returns the names that have no figure in the Markdown tables of a benchmark's output. A name may be followed by a
 * figure of the run, as in "durable, at 3000 puts/s".
 * @param {string} output
 * @param {readonly string[]} names
 * @returns {string[]}
 */
export function missingFromTables(output, names) {
  const measured = output.split("\n").flatMap((line) => {
    const [, name, figures] = /^\| (.*?) \| (.*)$/.exec(line) ?? [];
    return name && figures && /\d/.test(figures) && !/NaN|Infinity|undefined/.test(figures) ? [name] : [];
  });
  return names.filter((name) => !measured.some((each) => each === name || each.startsWith(`${name}, at `)));
}

/** @typedef {{ ours?: { figure?: number | null }, peer?: { figure?: number | null }, goalIs?: string }} Summary */

/**
 * Returns the names that lack a figure in the results of `npm run bench`. A row with a limit needs none of etcd.
 * @param {Readonly<Record<string, Summary>>} summaries
 * @param {readonly string[]} names
 * @returns {string[]}
 */
export function missingFromSummaries(summaries, names) {
  return names.filter((name) => {
    const { ours, peer, goalIs } = summaries[name] ?? {};
    return !Number.isFinite(ours?.figure) || (goalIs !== "limit" && !Number.isFinite(peer?.figure));
  });
}
