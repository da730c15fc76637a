import { useEffect, useRef } from "preact/hooks";
import uPlot from "uplot";

/** Returns a function, so that a plot takes the colour of the current scheme each time that it is drawn. */
export const colour = (name: string) => (): string => getComputedStyle(document.body).getPropertyValue(`--${name}`);

interface Props {
  readonly label: string;
  readonly data: uPlot.AlignedData;
  /** Read once. */
  readonly options: Omit<uPlot.Options, "width">;
}

export function Plot({ label, data, options }: Props) {
  const element = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(null);
  useEffect(() => {
    const box = element.current!;
    const line = { stroke: colour("line"), width: 1 };
    const axes = [0, 1].map((i) => ({ stroke: colour("faint"), grid: line, ticks: line, ...options.axes?.[i] }));
    const made = new uPlot({ ...options, axes, width: box.clientWidth }, data, box);
    plot.current = made;
    const sizes = new ResizeObserver(() => made.setSize({ width: box.clientWidth, height: options.height }));
    sizes.observe(box);
    const scheme = matchMedia("(prefers-color-scheme: dark)");
    scheme.onchange = () => made.redraw(false, true);
    return () => {
      sizes.disconnect();
      scheme.onchange = null;
      made.destroy();
    };
  }, []);
  useEffect(() => plot.current?.setData(data), [data]);
  return <div class="plot" role="img" aria-label={label} ref={element} />;
}
