// The puts and the deletions over time, each on its own scale: a cluster that writes all the time would hide a deletion.
import { useMemo, useRef } from "preact/hooks";
import uPlot from "uplot";
import { go } from "./address.ts";
import type { Answer } from "./calls.ts";
import { count, timeText } from "./parts.tsx";
import { colour, Plot } from "./plot.tsx";

type View = Answer<"chart">;

const WHOLE_STEPS = Array.from({ length: 15 }, (_, power) => [1, 2, 5].map((each) => each * 10 ** power)).flat();
const DAY_SECONDS = 86_400;
const SERIES = {
  deletions: { title: "Keys deleted", tone: "bad", height: 92 },
  puts: { title: "Keys put", tone: "bar", height: 104 },
};

/** Returns the bars on an axis of seconds if all changes have times, and otherwise on one of revisions. */
function axisOf({ byTime, bars, width, from, to, momentMs }: View, moment: number) {
  if (!byTime) return { bars, start: from, width, marked: moment >= from && moment <= to ? moment : undefined };
  const { startMs, widthMs } = byTime;
  const at = byTime.bars.findLastIndex(({ after }) => after <= moment);
  const markedMs =
    moment >= from && moment <= to ? Math.max(startMs + Math.max(at, 0) * widthMs, momentMs ?? 0) : undefined;
  return { bars: byTime.bars, start: startMs / 1000, width: widthMs / 1000, marked: markedMs && markedMs / 1000 };
}

export function Bars({ view, moment, kind }: { view: View; moment: number; kind: keyof typeof SERIES }) {
  const axis = useMemo(() => axisOf(view, moment), [view, moment]);
  const latest = useRef({ ...axis, to: view.to });
  latest.current = { ...axis, to: view.to };
  const { title, tone } = SERIES[kind];
  const isByTime = view.byTime !== undefined;
  const hasAxis = kind === "puts" || !isByTime;
  const height = isByTime ? SERIES[kind].height : SERIES.deletions.height + SERIES.puts.height;
  const data = useMemo<uPlot.AlignedData>(
    () => [axis.bars.map((_, i) => axis.start + (i + 0.5) * axis.width), axis.bars.map((bar) => bar[kind] || null)],
    [axis],
  );
  const barAt = (plot: uPlot, left: number) => {
    const { bars, start, width } = latest.current;
    return bars[Math.max(Math.floor((plot.posToVal(left, "x") - start) / width), 0)];
  };
  const tickText = (seconds: number, step: number): string =>
    timeText(1000 * seconds).slice(...(step >= DAY_SECONDS / 4 ? [5, 16] : [11, step < 60 ? 19 : 16]));
  const times: uPlot.Axis = {
    values: (_plot, ticks, _axis, _space, step) => ticks.map((each) => tickText(each, step)),
  };
  const options: Omit<uPlot.Options, "width"> = {
    height,
    legend: { show: false },
    padding: [20, 28, hasAxis ? 0 : 8, 0],
    scales: {
      x: {
        time: isByTime,
        range: () => [
          latest.current.start,
          latest.current.start + Math.max(latest.current.bars.length, 10) * latest.current.width,
        ],
      },
      y: { range: (_plot, _min, max) => [0, Math.max(max ?? 0, 1)] },
    },
    axes: [
      {
        ...(isByTime ? times : { incrs: WHOLE_STEPS }),
        show: hasAxis,
        size: 30,
        space: 90,
        grid: { show: false },
      },
      { incrs: WHOLE_STEPS, size: 56, space: 22 },
    ],
    series: [
      {},
      { paths: uPlot.paths.bars!({ size: [0.85, 60, 2] }), width: 0, fill: colour(tone), points: { show: false } },
    ],
    cursor: { y: false, points: { show: false }, drag: { setScale: false, dist: 8 } },
    hooks: {
      ready: [
        (plot) =>
          plot.over.addEventListener("click", () => {
            const bar = barAt(plot, plot.cursor.left ?? 0);
            if (bar) go({ rev: String(bar.after), deletion: undefined });
          }),
      ],
      setCursor: [
        (plot) => {
          const bar = barAt(plot, plot.cursor.left ?? 0);
          plot.over.title = bar
            ? `${count(bar.deletions)} deleted, ${count(bar.puts)} put after revision ${count(bar.after)} ${timeText(bar.timeMs)}`
            : "";
        },
      ],
      setSelect: [
        (plot) => {
          const { left, width } = plot.select;
          const { bars, to: last } = latest.current;
          const [first, end] = [barAt(plot, left), barAt(plot, left + width)];
          plot.setSelect({ left: 0, top: 0, width: 0, height: 0 }, false);
          const to = (end && bars[bars.indexOf(end) + 1]?.after) ?? last;
          if (width > 0 && first && first.after < to) go({ from: String(first.after), to: String(to) });
        },
      ],
      // Behind the bars, because the chosen revision is often next to a deletion.
      drawClear: [
        (plot) => {
          const { marked } = latest.current;
          if (marked === undefined) return;
          const { ctx, bbox } = plot;
          const [x, unit] = [plot.valToPos(marked, "x", true), devicePixelRatio];
          ctx.save();
          ctx.fillStyle = colour("accent")();
          ctx.fillRect(x - unit, bbox.top - 8 * unit, 2 * unit, bbox.height + 16 * unit);
          ctx.restore();
        },
      ],
    },
  };
  return (
    <div class="bars">
      <span class={kind === "puts" ? "faint" : "deleted"}>
        {title}
        {!isByTime && ", by revision"}
      </span>
      <Plot key={isByTime} label={`${title}, by ${isByTime ? "time" : "revision"}`} data={data} options={options} />
    </div>
  );
}
