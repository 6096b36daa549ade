// The last minutes of the server's counters, as rates and percentiles.

import * as api from "./api.js";

const POINTS = 300;

/** The newest figures, and a point more than `before` has. */
export async function nextHistory(before) {
  const figures = await api.figures();
  const old = before?.figures;
  // Counters begin anew with a restart and with CONFIG RESETSTAT.
  if (!old || old.uptime_ms >= figures.uptime_ms || old.commands_total > figures.commands_total)
    return { figures, points: [] };
  const [reads, writes] = [since(old.reads, figures.reads), since(old.writes, figures.writes)];
  const point = {
    time: Date.now() / 1000,
    rate: ((figures.commands_total - old.commands_total) * 1000) / (figures.uptime_ms - old.uptime_ms),
    readP50: reads.p50,
    readP99: reads.p99,
    writeP50: writes.p50,
    writeP99: writes.p99,
  };
  return { figures, points: [...before.points.slice(1 - POINTS), point] };
}

/** The percentiles of the requests between two figures. */
function since(old, { latency }) {
  const calls = latency.map(([, calls], at) => calls - old.latency[at][1]);
  return { p50: percentile(latency, calls, 0.5), p99: percentile(latency, calls, 0.99) };
}

/** The upper bound of the bucket in which this share of the calls is reached. The last one has none. */
function percentile(buckets, calls, share) {
  let left = share * calls.reduce((sum, more) => sum + more, 0);
  if (left === 0) return null;
  for (const [at, [bound]] of buckets.entries()) {
    left -= calls[at];
    if (left <= 0 || at === buckets.length - 2) return bound;
  }
}
