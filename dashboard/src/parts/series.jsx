// A time series: its chart, settings, labels and rules.

import { useMemo } from "preact/hooks";
import { command } from "../api.js";
import { brief, count, seconds } from "../format.js";
import { useLoaded } from "../hooks.js";
import { PERIODS_MS, readSeries } from "../series.js";
import { Facts, KeyLink, Name, Problem, Table } from "./basics.jsx";
import { Chart } from "./chart.jsx";

const SAMPLES = { value: "value" };
const EXTREMES = { value: "minimum", most: "maximum" };

/** The start of the year 10000. A series with later timestamps counts something else than milliseconds. */
const MAX_DATE_MS = 253_402_300_800_000;
/** uPlot cannot divide an axis that is much longer. */
const MAX_DRAWN_VALUE = 1e30;

const twoDigits = (number) => String(number).padStart(2, "0");
const duration = (ms) => seconds(Number(ms) / 1000);
const exact = (value) => String(Number(value));

/** A timestamp in the browser's time zone. */
function moment(ms) {
  if (ms >= MAX_DATE_MS) return String(ms);
  const date = new Date(Number(ms));
  const day = [date.getFullYear(), date.getMonth() + 1, date.getDate()].map(twoDigits).join("-");
  const fraction = date.getMilliseconds() ? `.${String(date.getMilliseconds()).padStart(3, "0")}` : "";
  return `${day} ${date.toTimeString().slice(0, 8)}${fraction}`;
}

function tick(value) {
  const rounded = Number(value.toPrecision(7));
  const isPlain = rounded === 0 || (Math.abs(rounded) >= 1e-4 && Math.abs(rounded) < 1e7);
  return isPlain ? String(rounded) : rounded.toExponential();
}

/** Wide enough for its longest label, in pixels. */
const axisWidth = (_chart, labels) => 14 + 7 * Math.max(4, ...(labels ?? []).map((label) => label.length));

/** uPlot's table: from which step in seconds a label applies, and its second line when a year, month, day, hour or minute begins. */
const DATE = "\n{YYYY}-{MM}-{DD}";
const TIME_LABELS = [
  [365 * 86400, "{YYYY}", null, null, null, null, null, null, 1],
  [28 * 86400, "{MMM}", "\n{YYYY}", null, null, null, null, null, 1],
  [86400, "{MMM} {D}", "\n{YYYY}", null, null, null, null, null, 1],
  [60, "{HH}:{mm}", DATE, null, DATE, null, null, null, 1],
  [1, "{HH}:{mm}:{ss}", DATE, null, DATE, null, null, null, 1],
  [0.001, "{mm}:{ss}.{fff}", DATE, null, DATE, null, null, null, 1],
];

const BY_DATE = {
  // uPlot would put a single sample at the edge of a thousand days.
  scales: {
    x: { range: ({ data: [times] }, from, to) => (times?.length === 1 ? [times[0] - 30, times[0] + 30] : [from, to]) },
  },
  dots: {},
  time: (time) => moment(Math.round(time * 1000)),
  timeAxis: { size: 44, space: 80, incrs: undefined, values: TIME_LABELS },
  valueAxis: { size: axisWidth, values: (_chart, values) => values.map(tick) },
};

const BY_OFFSET = {
  ...BY_DATE,
  scales: { x: { time: false } },
  time: (offset) => `+${offset}`,
  timeAxis: { incrs: undefined, values: (_chart, offsets) => offsets.map((offset) => `+${tick(offset)}`) },
};

/** `loaded` changes at each refresh. `view` has the period, which outlasts an edit. */
export function Series({ db, name, loaded, view, setView }) {
  const period = view.period ?? Object.keys(PERIODS_MS)[0];
  const version = useMemo(() => ({ loaded, period }), [loaded, period]);
  const { data, error } = useLoaded(
    () => readSeries((words) => command(words, db), name, PERIODS_MS[period]),
    0,
    version,
  );
  return (
    <>
      <Problem error={error} />
      <div class="actions">
        <label>
          Period, up to the newest sample
          <select value={period} onChange={(event) => setView({ ...view, period: event.currentTarget.value })}>
            {Object.keys(PERIODS_MS).map((label) => (
              <option key={label}>{label}</option>
            ))}
          </select>
        </label>
      </div>
      {data && <Drawing rows={data.rows} bucketMs={data.bucketMs} />}
      {data && <Description db={db} info={data.info} newest={data.newest} />}
    </>
  );
}

function Drawing({ rows, bucketMs }) {
  if (rows.length === 0) return <p class="note">This series has no samples.</p>;
  const hasDates = rows.at(-1)[0] < MAX_DATE_MS;
  const start = BigInt(rows[0][0]);
  // NaN fails the comparison too, and null leaves a gap.
  const drawn = (text) => (Math.abs(Number(text)) <= MAX_DRAWN_VALUE ? Number(text) : null);
  const points = rows.map(([timestamp, value, most]) => ({
    time: hasDates ? timestamp / 1000 : Number(BigInt(timestamp) - start),
    value: drawn(value),
    most: drawn(most),
  }));
  return (
    <>
      <Chart
        points={points}
        lines={bucketMs ? EXTREMES : SAMPLES}
        format={exact}
        look={hasDates ? BY_DATE : BY_OFFSET}
      />
      <p class="note">
        {bucketMs ? `Minimum and maximum of every ${duration(bucketMs)}.` : `Samples in this period: ${rows.length}.`}
        {points.some(({ value }) => value === null) && " NaN and values beyond ±1e30 are not drawn."}
        {!hasDates && ` Times count from ${start}.`}
      </p>
    </>
  );
}

function Description({ db, info, newest }) {
  const ignores = info.ignoreMaxTimeDiff > 0 || Number(info.ignoreMaxValDiff) > 0;
  const facts = {
    Samples: count(info.totalSamples),
    ...(newest.length > 0 && {
      Oldest: moment(info.firstTimestamp),
      Newest: moment(newest[0]),
      "Newest value": exact(newest[1]),
    }),
    Retention: info.retentionTime > 0 ? duration(info.retentionTime) : "unlimited",
    "Duplicate policy": info.duplicatePolicy ?? "block",
    ...(ignores && { Ignores: `±${exact(info.ignoreMaxValDiff)} within ${duration(info.ignoreMaxTimeDiff)}` }),
    ...(info.sourceKey !== null && { "Downsampled from": <KeyLink db={db} name={info.sourceKey} /> }),
  };
  const labels = info.labels.map(([label, value]) => [<Name key={label} bytes={label} />, brief(value)]);
  const rules = info.rules.map(([destination, bucketMs, aggregator, alignment]) => [
    <KeyLink key={destination} db={db} name={destination} />,
    aggregator.toLowerCase(),
    duration(bucketMs),
    String(alignment),
  ]);
  return (
    <>
      <Facts facts={facts} />
      <Table columns={["Label", "Value"]} rows={labels} empty="No labels." />
      <Table columns={["Downsampled to", "Aggregator", "#Bucket", "#Alignment"]} rows={rules} empty="No rules." />
    </>
  );
}
