import { useEffect, useRef } from "preact/hooks";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";

const HEIGHT = 190;

// Asked at each drawing, so that a chart follows a change between light and dark.
const colour = (name) => () => getComputedStyle(document.documentElement).getPropertyValue(name);
const clock = (time) => new Date(time * 1000).toTimeString().slice(0, 8);

/**
 * Lines over time: `lines` has the label for each field of the points that is drawn. It shows rates of the last minutes,
 * unless `look` has other options for uPlot's `scales`, `timeAxis`, `valueAxis` and `dots`, and a `time` format.
 */
export function Chart({ points, lines, format, look }) {
  const [box, plot] = [useRef(), useRef()];
  useEffect(() => {
    const axis = { stroke: colour("--muted"), grid: { stroke: colour("--line"), width: 1 }, ticks: { show: false } };
    // The legend has the point below the pointer, else the newest.
    const shown = (write) => (chart, _value, line, at) => {
      const value = chart.data?.[line]?.at(at ?? -1) ?? null;
      return value === null ? "–" : write(value);
    };
    const series = Object.values(lines).map((label, at) => ({
      label,
      value: shown(format),
      width: 2,
      stroke: colour(`--series-${at}`),
      points: look?.dots ?? { show: false },
    }));
    const options = {
      width: box.current.clientWidth,
      height: HEIGHT,
      cursor: { drag: { x: false } },
      scales: look?.scales ?? { y: { range: (_, _least, most) => [0, (most || 1) * 1.1] } },
      series: [{ label: "Time", value: shown(look?.time ?? clock) }, ...series],
      axes: [
        {
          ...axis,
          size: 28,
          space: 90,
          incrs: [1, 2, 5, 10, 30, 60, 120, 600, 3600, 86400],
          values: (_, times) => times.map(clock),
          ...look?.timeAxis,
        },
        { ...axis, size: 60, values: (_, values) => values.map(format), ...look?.valueAxis },
      ],
    };
    plot.current = new uPlot(options, [], box.current);
    const observer = new ResizeObserver(([{ contentRect }]) =>
      plot.current.setSize({ width: contentRect.width, height: HEIGHT }),
    );
    observer.observe(box.current);
    return () => {
      observer.disconnect();
      plot.current.destroy();
    };
  }, [box, plot, lines, format, look]);
  useEffect(() => {
    plot.current.setData(["time", ...Object.keys(lines)].map((field) => points.map((point) => point[field])));
  }, [plot, points, lines]);
  return <div class="chart" ref={box} />;
}
