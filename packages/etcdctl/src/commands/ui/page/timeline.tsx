// The changes by revision, and the choice of a moment.
import { useContext, useMemo, useRef } from "preact/hooks";
import uPlot from "uplot";
import { type Address, go, href, revisionOf, selecting } from "./address.ts";
import { type Answer, useCall } from "./calls.ts";
import { count, keysText, Session, Status, timeText } from "./parts.tsx";
import { colour, Plot } from "./plot.tsx";

type View = Answer<"timeline">;

/** "Earlier" shows this many times as many revisions. */
const EARLIER_FACTOR = 4;
const WHOLE_STEPS = Array.from({ length: 15 }, (_, power) => [1, 2, 5].map((each) => each * 10 ** power)).flat();

export function Timeline({ address }: { address: Address }) {
  const { isLive } = useContext(Session);
  const moment = revisionOf(address.rev);
  const request = { from: revisionOf(address.from), to: revisionOf(address.to), moment };
  const loaded = useCall("timeline", request, { under: "" });
  const view = loaded.answer;
  if (!view) return <Status of={loaded} />;
  const { from, to } = view;
  const choose = ({ currentTarget }: { currentTarget: HTMLInputElement }) =>
    go({ rev: currentTarget.value || undefined });
  return (
    <section class="timeline" aria-label="Timeline" aria-busy={loaded.isStale}>
      <div>
        <Status of={loaded} />
        <Bars view={view} moment={moment} />
        <div class="controls">
          <input
            type="range"
            aria-label="Moment"
            min={from}
            max={to}
            ref={(input) => {
              if (input && input !== document.activeElement) input.value = String(moment || to);
            }}
            onChange={choose}
          />
          <label>
            Revision{" "}
            <input
              type="number"
              min={1}
              placeholder="now"
              defaultValue={address.rev ?? ""}
              key={address.rev}
              onChange={choose}
            />
          </label>
          <span class="faint">{timeText(view.momentMs)}</span>
          {moment > 0 && <a href={href({ rev: undefined })}>Now</a>}
          {view.hasEarlier && (
            <a href={href({ from: String(Math.max(1, to - EARLIER_FACTOR * (to - from + 1))) })}>Earlier</a>
          )}
          {address.to && <a href={href({ from: undefined, to: undefined })}>Zoom out</a>}
          {!view.hasEarlier && from > 1 && (
            <span class="faint">
              {isLive ? "Compacted before" : "Starts at"} {count(from)}
            </span>
          )}
        </div>
      </div>
      <Steps title="Largest deletions" steps={view.deletions} moment={moment} />
      <Steps title={moment ? "Changes after this moment" : "Latest changes"} steps={view.steps} moment={moment} />
    </section>
  );
}

/** Each change leads to the moment just before it. */
function Steps({ title, steps, moment }: { title: string; steps: View["steps"]; moment: number }) {
  return (
    <section class="steps" aria-label={title}>
      <h2>{title}</h2>
      {steps.length === 0 && <p class="faint">None.</p>}
      {steps.map(({ revision, timeMs, puts, deletions, place, isFolder }) => (
        <a
          href={href({ rev: String(revision - 1), ...selecting(place, isFolder) })}
          aria-current={revision - 1 === moment}
          title={place}
        >
          {deletions > 0 && <b class="deleted">{keysText(deletions)} deleted </b>}
          {puts > 0 && <span>{keysText(puts)} put </span>}
          <span class="faint">
            at {count(revision)} {timeText(timeMs)}
          </span>
          <span class="name">{place || "(several folders)"}</span>
        </a>
      ))}
    </section>
  );
}

function Bars({ view, moment }: { view: View; moment: number }) {
  const latest = useRef({ view, moment });
  latest.current = { view, moment };
  const { bars, width } = view;
  // A bar stands between the revision before its changes and the last of them.
  const data = useMemo<uPlot.AlignedData>(
    () => [
      bars.map(({ after }) => after + width / 2),
      bars.map(({ puts }) => puts),
      bars.map(({ deletions }) => deletions),
    ],
    [view, moment],
  );
  const paths = uPlot.paths.bars!({ size: [0.85, 60, 2] });
  const series = (label: string, name: string): uPlot.Series => ({
    label,
    paths,
    width: 0,
    fill: colour(name),
    points: { show: false },
  });
  const barAt = (i: number | null | undefined) => latest.current.view.bars[i ?? -1];
  const barText = (i: number | null): string => {
    const bar = barAt(i);
    return bar ? `${count(bar.after + 1)} ${timeText(bar.timeMs)}` : "--";
  };
  const options: Omit<uPlot.Options, "width"> = {
    height: 150,
    scales: {
      x: { time: false, range: () => [latest.current.view.from, latest.current.view.to + latest.current.view.width] },
      y: { range: (_plot, _min, max) => [0, Math.max(max ?? 0, 1)] },
    },
    axes: [
      { incrs: WHOLE_STEPS, size: 30, space: 80, grid: { show: false } },
      { incrs: WHOLE_STEPS, size: 64 },
    ],
    series: [
      { label: "Revision", value: (_plot, _x, _series, i) => barText(i) },
      series("Put", "bar"),
      series("Deleted", "bad"),
    ],
    cursor: { y: false, points: { show: false }, drag: { setScale: false, dist: 8 } },
    hooks: {
      ready: [
        (plot) =>
          plot.over.addEventListener("click", () => {
            const bar = barAt(plot.cursor.idx);
            if (bar) go({ rev: String(bar.after) });
          }),
      ],
      setSelect: [
        (plot) => {
          const { left, width } = plot.select;
          const [from, to] = [left, left + width].map((x) => String(Math.round(plot.posToVal(x, "x"))));
          plot.setSelect({ left: 0, top: 0, width: 0, height: 0 }, false);
          if (from !== to) go({ from, to });
        },
      ],
      // Behind the bars, because the moment is often next to a deletion.
      drawAxes: [
        (plot) => {
          const { moment, view } = latest.current;
          if (moment < view.from || moment > view.to) return;
          const { ctx, bbox } = plot;
          const [x, unit] = [plot.valToPos(moment, "x", true), devicePixelRatio];
          ctx.fillStyle = colour("accent")();
          ctx.fillRect(x - unit, bbox.top - 6 * unit, 2 * unit, bbox.height + 12 * unit);
          ctx.fillRect(x - 4 * unit, bbox.top - 12 * unit, 8 * unit, 8 * unit);
        },
      ],
    },
  };
  return <Plot label="Keys put and deleted, by revision" data={data} options={options} />;
}
