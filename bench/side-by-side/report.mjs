// Formats the results as tables and as an SVG plot of the ratios.

export function median(values) {
  const sorted = values.filter((value) => value !== null && value !== undefined).sort((a, b) => a - b);
  if (sorted.length === 0) return undefined;
  const middle = sorted.length >> 1;
  return sorted.length % 2 === 1 ? sorted[middle] : (sorted[middle - 1] + sorted[middle]) / 2;
}

export function number(value) {
  if (value === undefined || value === null) return "-";
  if (value >= 1000) return Math.round(value).toLocaleString("en-US");
  if (value >= 100) return value.toFixed(0);
  if (value >= 10) return value.toFixed(1);
  return value.toFixed(2);
}

const megabytes = (bytes) => (bytes === undefined ? "-" : (bytes / 1e6).toFixed(0));

/** Aggregates a row's rounds for each kind of server, and computes the median of the per-round ratios ours / peer. */
export function summarize(row, runs) {
  const kinds = {};
  for (const [kind, list] of Object.entries(runs)) {
    const get = (read) => median(list.map(read));
    const perCall = (read) =>
      get((run) => (run.count > 0 && read(run) !== undefined ? (read(run) * 1000) / run.count : null));
    kinds[kind] = {
      figure: get((run) => row.figure(run)),
      p50: get((run) => run.latencyMs?.p50),
      p99: get((run) => run.latencyMs?.p99),
      max: get((run) => run.latencyMs?.max),
      anonymous: get((run) => run.memory?.anonymous),
      mapped: get((run) => run.memory?.mapped),
      serverCpuUs: perCall((run) => run.serverCpuMs),
      generatorCpuUs: perCall((run) => run.generatorCpuMs),
      generatorShare: get((run) => (run.tookMs ? run.generatorCpuMs / run.tookMs : null)),
      errors: list.reduce((sum, run) => sum + (run.errors ?? 0), 0),
    };
  }
  const { ours, peer, archive } = runs;
  const pairs = (read, list = ours) =>
    peer ? median(list.map((run, i) => (peer[i] && read(peer[i]) ? read(run) / read(peer[i]) : null))) : undefined;
  const ratio = pairs(row.figure);
  // The two medians may be of different rounds, and would then contradict the ratio.
  const round = peer?.findIndex((run, i) => row.figure(ours[i]) / row.figure(run) === ratio) ?? -1;
  if (round >= 0) for (const kind of ["ours", "peer"]) kinds[kind].figure = row.figure(runs[kind][round]);
  const p99Ratio = pairs((run) => run.latencyMs?.p99);
  const cpuRatio = pairs((run) => (run.count > 0 ? run.serverCpuMs / run.count : undefined));
  const against = row.goalIs === "limit" ? kinds.ours.figure : ratio;
  let isMet;
  if (against !== undefined && row.goal !== undefined) {
    const isLess = row.goalIs === "limit" || row.better === "less";
    isMet = isLess ? against <= row.goal : against >= row.goal;
    if (row.checksP99 && p99Ratio !== undefined && p99Ratio > 1) isMet = false;
  }
  return {
    title: row.title,
    unit: row.unit,
    better: row.better,
    goal: row.goal,
    goalIs: row.goalIs ?? "ratio",
    ratio,
    p99Ratio,
    cpuRatio,
    archiveRatio: archive && pairs(row.figure, archive),
    isMet,
    ...kinds,
  };
}

const times = (ratio) => (ratio === undefined || Number.isNaN(ratio) ? "-" : `${ratio.toFixed(2)}x`);
function goalText({ goal, goalIs, better, unit }) {
  if (goal === undefined) return "";
  if (goalIs === "limit") return `<= ${number(goal)}${unit}`;
  return better === "less" ? `<= ${goal}x` : `${goal}x`;
}

const figureText = (kind, unit) => (kind ? `${number(kind.figure)}${unit}` : "-");
const memoryText = (kind) => (kind ? `${megabytes(kind.anonymous)} / ${megabytes(kind.mapped)}` : "-");

function titleText({ title, ours, peer }) {
  const errors = [ours.errors, peer?.errors ?? 0];
  return errors.some((count) => count > 0) ? `${title} (${errors.join("+")} errors)` : title;
}

/** Table columns: a heading and a function that formats the cell from a row's summary. */
const COLUMNS = [
  ["", titleText],
  ["ours", ({ ours, unit }) => figureText(ours, unit)],
  ["p99 ms", ({ ours }) => number(ours.p99)],
  ["theirs", ({ peer, unit }) => figureText(peer, unit)],
  ["p99 ms", ({ peer }) => number(peer?.p99)],
  ["ratio", ({ ratio }) => times(ratio)],
  ["p99 ratio", ({ p99Ratio }) => times(p99Ratio)],
  ["archive", ({ archive, unit }) => figureText(archive, unit)],
  ["ratio", ({ archiveRatio }) => times(archiveRatio)],
  ["goal", goalText],
  ["met", ({ isMet }) => (isMet === undefined ? "" : isMet ? "yes" : "no")],
  ["ours anonymous / mapped MB", ({ ours }) => memoryText(ours)],
  ["theirs anonymous / mapped MB", ({ peer }) => memoryText(peer)],
  [
    "CPU us/op ours, theirs, generator",
    ({ ours, peer }) => [ours.serverCpuUs, peer?.serverCpuUs, ours.generatorCpuUs].map(number).join(", "),
  ],
  ["CPU ratio", ({ cpuRatio }) => times(cpuRatio)],
];
const HEAD = COLUMNS.map(([heading]) => heading);
const cellsOf = (summaries) => Object.values(summaries).map((row) => COLUMNS.map(([, format]) => format(row)));

export function markdown(summaries, context) {
  const [head, ...rows] = [HEAD, ...cellsOf(summaries)].map((cells) => `| ${cells.join(" | ")} |\n`);
  return `${context.what}\n\n${head}|---|${"--:|".repeat(HEAD.length - 1)}\n${rows.join("")}`;
}

/** Formats the results for a terminal, in columns. */
export function plain(summaries) {
  const table = [HEAD, ...cellsOf(summaries)];
  const widths = HEAD.map((_, column) => Math.max(...table.map((line) => line[column].length)));
  return table
    .map((line) => line.map((cell, i) => (i === 0 ? cell.padEnd(widths[i]) : cell.padStart(widths[i]))).join("  "))
    .join("\n");
}

/** By this share, a row may be worse than with an earlier release before it is reported. */
const TOLERANCE = 0.15;

/** Lists the rows that are worse than with the peer, which is an earlier release. */
export function regressions(summaries) {
  const lines = Object.entries(summaries).flatMap(([name, { title, better, ratio }]) => {
    const loss = better === "less" ? ratio - 1 : 1 - ratio;
    return loss > TOLERANCE ? [`  ${name}: ${Math.round(100 * loss)}% worse (${title})`] : [];
  });
  const than = `more than ${100 * TOLERANCE}% worse than with the earlier release`;
  if (lines.length === 0) return `no row is ${than}`;
  return `${than}; repeat these with --only and --rounds 5, as one round is noisy:\n${lines.join("\n")}`;
}

const ROW_HEIGHT = 26;
const LABEL_WIDTH = 420;
const PLOT_WIDTH = 520;
const escaped = (text) => text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll(">", "&gt;");

/**
 * Draws one bar per row: the factor by which our server beats the peer, on a logarithmic axis where 1 means equal.
 * Goals that are ratios are shown as a line across the bar.
 */
export function svg(summaries, context) {
  const rows = Object.values(summaries)
    .filter((row) => Number.isFinite(row.ratio) && row.ratio > 0)
    .map((row) => {
      const gainOf = (ratio) => (row.better === "less" ? 1 / ratio : ratio);
      return {
        title: row.title,
        gain: gainOf(row.ratio),
        goal: row.goalIs === "ratio" && row.goal ? gainOf(row.goal) : undefined,
      };
    });
  const low = Math.min(0.5, ...rows.map((row) => row.gain));
  const high = Math.max(4, ...rows.flatMap((row) => [row.gain, row.goal ?? 1])) * 1.15;
  const x = (gain) => LABEL_WIDTH + (Math.log(gain / low) / Math.log(high / low)) * PLOT_WIDTH;
  const height = (rows.length + 2) * ROW_HEIGHT + 20;
  const parts = [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${LABEL_WIDTH + PLOT_WIDTH + 80}" height="${height}" font-family="sans-serif" font-size="12">`,
    `<rect width="100%" height="100%" fill="white"/>`,
    `<text x="10" y="18" font-weight="bold">${escaped(`performance relative to etcd, higher is better; ${context.what}`)}</text>`,
  ];
  for (let step = 10 ** Math.floor(Math.log10(low)); step <= high; step *= 10) {
    for (const gain of [step, step * 2, step * 5]) {
      if (gain < low || gain > high) continue;
      parts.push(
        `<line x1="${x(gain)}" x2="${x(gain)}" y1="30" y2="${height - 22}" stroke="${gain === 1 ? "#000" : "#ddd"}"/>`,
        `<text x="${x(gain)}" y="${height - 8}" text-anchor="middle" fill="#555">${Number(gain.toPrecision(2))}x</text>`,
      );
    }
  }
  rows.forEach((row, index) => {
    const y = 36 + index * ROW_HEIGHT;
    const [from, to] = [x(1), x(row.gain)].sort((a, b) => a - b);
    const colour = row.goal !== undefined && row.gain < row.goal ? "#d08a2e" : row.gain < 1 ? "#b03a2e" : "#2e7d52";
    parts.push(
      `<text x="${LABEL_WIDTH - 8}" y="${y + 13}" text-anchor="end">${escaped(row.title)}</text>`,
      `<rect x="${from}" y="${y}" width="${Math.max(1, to - from)}" height="17" fill="${colour}"/>`,
      `<text x="${to + 5}" y="${y + 13}">${row.gain.toFixed(2)}x</text>`,
    );
    if (row.goal !== undefined) {
      parts.push(
        `<line x1="${x(row.goal)}" x2="${x(row.goal)}" y1="${y - 3}" y2="${y + 20}" stroke="#333" stroke-width="2"/>`,
      );
    }
  });
  parts.push("</svg>");
  return `${parts.join("\n")}\n`;
}
