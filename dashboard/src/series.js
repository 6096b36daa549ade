// Reads a time series for its chart. The replies have a bounded size, however many samples it has.

import { pairs } from "./format.js";

/** A period with more samples than this is divided into at most this many buckets. */
const MAX_POINTS = 500n;
const SECOND_MS = 1000n;
const MINUTE_MS = 60n * SECOND_MS;
const HOUR_MS = 60n * MINUTE_MS;
const DAY_MS = 24n * HOUR_MS;
const BUCKET_UNITS_MS = [DAY_MS, HOUR_MS, MINUTE_MS, SECOND_MS, 1n];

/** The periods that end with the newest sample. */
export const PERIODS_MS = {
  "All samples": undefined,
  "Last 30 days": 30n * DAY_MS,
  "Last 7 days": 7n * DAY_MS,
  "Last day": DAY_MS,
  "Last hour": HOUR_MS,
  "Last 5 minutes": 5n * MINUTE_MS,
};

/**
 * Returns the fields of `TS.INFO`, the `newest` sample, and the `rows` of a period. A row is a sample, or with
 * `bucketMs` a bucket's start, minimum and maximum. Timestamps can exceed 2^53, so the arithmetic uses BigInt.
 */
export async function readSeries(run, key, periodMs) {
  const [fields, newest] = await Promise.all([run(["TS.INFO", key]), run(["TS.GET", key])]);
  const info = Object.fromEntries(pairs(fields));
  const first = BigInt(info.firstTimestamp);
  const last = BigInt(info.lastTimestamp);
  const from = periodMs && last - periodMs > first ? last - periodMs : first;
  const range = ["TS.RANGE", key, from, last];
  const samples = await run([...range, "COUNT", MAX_POINTS + 1n]);
  if (samples.length <= MAX_POINTS) return { info, newest, rows: samples };

  // The server answers these two aggregators from summaries, whereas an average would read every sample.
  const bucketMs = bucketLength(last - from + 1n);
  return { info, newest, bucketMs, rows: await run([...range, "AGGREGATION", "min,max", bucketMs]) };
}

/** A whole number of the largest unit that fits. One bucket is spare, because the first may begin before the period. */
function bucketLength(spanMs) {
  const leastMs = divideUp(spanMs, MAX_POINTS - 1n);
  const unitMs = BUCKET_UNITS_MS.find((unit) => unit <= leastMs);
  return divideUp(leastMs, unitMs) * unitMs;
}

const divideUp = (dividend, divisor) => (dividend + divisor - 1n) / divisor;
