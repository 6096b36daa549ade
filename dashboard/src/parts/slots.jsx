// The 16,384 slots from left to right: who owns them, which are moving, and what they hold.

import { useState } from "preact/hooks";
import * as api from "../api.js";
import { count, size } from "../format.js";
import { Card, Problem, Table } from "./basics.jsx";

const SLOTS = 16384;
const SLOTS_PER_BAR = 64;
const COLORS = 5;
const TOP_SLOTS = 10;
const MEASURES = [
  ["keys", "Keys", count],
  ["bytes", "Bytes", size],
  ["load", "Commands a second", count],
];

/** The first and last slot of each range in a text such as "0-99,5000". */
const ranges = (text) =>
  text
    .split(",")
    .filter(Boolean)
    .map((range) => range.split("-").map(Number))
    .map(([first, last = first]) => [first, last]);

export function Slots({ groups }) {
  const [{ rows, error, isMeasuring }, setState] = useState({});
  const colors = new Map(groups.map(({ id }, at) => [id, `var(--series-${at % COLORS})`]));
  const moves = groups.filter(({ move }) => move);
  function measure() {
    setState({ rows, isMeasuring: true });
    api.slots().then(
      (rows) => setState({ rows }),
      (error) => setState({ rows, error }),
    );
  }
  return (
    <Card title="Slots" note="The slots run from 0 on the left to 16,383. Measuring reads all keys.">
      <Strip label="Owners" height={16}>
        {groups.map(({ id, slots }) => (
          <Ranges key={id} slots={slots} color={colors.get(id)} title={`Group ${id}`} />
        ))}
      </Strip>
      {moves.length > 0 && (
        <Strip label="Moves" height={8}>
          {moves.map(({ id, move }) => (
            <Ranges key={id} slots={move.slots} color={colors.get(move.to)} title={`Moving to group ${move.to}`} />
          ))}
        </Strip>
      )}
      <ul class="legend">
        {groups.map(({ id, move }) => (
          <li key={id}>
            <i style={{ background: colors.get(id) }} />
            Group {id}
            {move && `, moving ${move.slots} to group ${move.to}`}
          </li>
        ))}
      </ul>
      {rows && MEASURES.map((measure) => <Bars key={measure[0]} measure={measure} rows={rows} colors={colors} />)}
      {rows && <TopSlots rows={rows} />}
      <Problem error={error} />
      <button type="button" disabled={isMeasuring} onClick={measure}>
        {isMeasuring ? "Measuring…" : "Measure the slots"}
      </button>
    </Card>
  );
}

const Strip = ({ label, height, children }) => (
  <svg
    class="slots"
    role="img"
    aria-label={label}
    height={height}
    viewBox={`0 0 ${SLOTS} 1`}
    preserveAspectRatio="none"
  >
    {children}
  </svg>
);

/** The outline keeps a single slot visible. */
const Ranges = ({ slots, color, title }) =>
  ranges(slots).map(([first, last]) => (
    <rect key={first} x={first} width={last - first + 1} height="1" fill={color} stroke={color}>
      <title>{`${title}: ${first}-${last}`}</title>
    </rect>
  ));

/** A bar has the sum of its slots, and the color of the largest one's group. */
function Bars({ measure: [field, label, format], rows, colors }) {
  const bars = new Map();
  for (const row of rows.filter((row) => row[field] > 0).sort((a, b) => b[field] - a[field])) {
    const first = row.slot - (row.slot % SLOTS_PER_BAR);
    if (!bars.has(first)) bars.set(first, { first, group: row.group, sum: 0 });
    bars.get(first).sum += row[field];
  }
  const highest = Math.max(0, ...Array.from(bars.values(), ({ sum }) => sum));
  return (
    <>
      <p class="note">{`${label}: up to ${format(highest)} in ${SLOTS_PER_BAR} slots`}</p>
      <Strip label={label} height={48}>
        {Array.from(bars.values(), ({ first, group, sum }) => (
          <rect key={first} x={first} y={1 - sum / highest} width={SLOTS_PER_BAR} height="1" fill={colors.get(group)}>
            <title>{`Slots ${first}-${first + SLOTS_PER_BAR - 1}: ${format(sum)}`}</title>
          </rect>
        ))}
      </Strip>
    </>
  );
}

/** The largest slots and the busiest ones. */
function TopSlots({ rows }) {
  const top = (field) =>
    rows
      .filter((row) => row[field] > 0)
      .sort((a, b) => b[field] - a[field])
      .slice(0, TOP_SLOTS / 2);
  const cells = (row) => [row.slot, row.group, ...MEASURES.map(([field, , format]) => format(row[field]))];
  return (
    <Table
      columns={["Slot", "Group", ...MEASURES.map(([, label]) => `#${label}`)]}
      rows={Array.from(new Set([...top("bytes"), ...top("load")]), cells)}
      empty="No slot is in use."
    />
  );
}
