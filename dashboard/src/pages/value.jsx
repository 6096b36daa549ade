import { useEffect, useRef, useState } from "preact/hooks";
import { command } from "../api.js";
import { count, seconds, size } from "../format.js";
import { useLoaded } from "../hooks.js";
import { Checkbox, DatabaseBadge, Facts, Name, Problem } from "../parts/basics.jsx";
import { Document } from "../parts/document.jsx";
import { Elements } from "../parts/elements.jsx";
import { KeyActions } from "../parts/key-actions.jsx";
import { Series } from "../parts/series.jsx";
import { VectorSet } from "../parts/vector-set.jsx";
import { TYPES } from "../types.js";

const AUTO_REFRESH_MS = 2000;
const VIEWERS = { "TSDB-TYPE": Series, vectorset: VectorSet };

/** What a key holds. It is loaded again after each change, and whenever `version` changes. */
export function Value(props) {
  const [changes, setChanges] = useState(0);
  const [view, setView] = useState({ search: "" });
  return <Loaded key={changes} {...props} {...{ view, setView }} onChanged={() => setChanges(changes + 1)} />;
}

function Loaded({ db, name, version, view, setView, onChanged, onMoved }) {
  const run = (words) => command(words, db);
  const [refreshes, setRefreshes] = useState(0);
  const box = useRef();
  const { data, error } = useLoaded(
    // A refresh could remove the row whose dialog is open.
    (last) => (last && box.current?.querySelector("dialog") ? last : describe(run, name)),
    view.refreshes ? AUTO_REFRESH_MS : 0,
    `${version + refreshes} ${view.isWhole}`,
  );
  useEffect(() => {
    box.current.scrollIntoView({ block: "nearest" });
  }, []);
  const Content = VIEWERS[data?.type] ?? (TYPES[data?.type]?.read ? Elements : Document);
  return (
    <section class="card value" aria-label="Value" ref={box}>
      <div class="title">
        <h2 class="key">
          <Name bytes={name} most={300} />
        </h2>
        <DatabaseBadge db={db} />
      </div>
      <div class="actions">
        <button type="button" class="small" onClick={() => setRefreshes(refreshes + 1)}>
          Refresh
        </button>
        <Checkbox
          label="Auto-refresh"
          isOn={view.refreshes}
          onChange={(isOn) => setView({ ...view, refreshes: isOn })}
        />
        {data && <span class="note">As of {data.time.toLocaleTimeString()}</span>}
      </div>
      <Problem error={error ?? (data && !data.type && "This key does not exist.")} />
      {data?.type && (
        <>
          <Facts facts={data.facts} />
          <KeyActions {...{ db, name, onChanged, onMoved }} loaded={data} />
          <Content key={data.type} {...{ db, name, view, setView, onChanged }} loaded={data} />
        </>
      )}
    </section>
  );
}

async function describe(run, name) {
  const [type, ttl, memory] = await Promise.all(
    [
      ["TYPE", name],
      ["PTTL", name],
      ["MEMORY", "USAGE", name],
    ].map(run),
  );
  const time = new Date();
  if (!TYPES[type]) return { time };
  const facts = {
    Type: TYPES[type].label,
    Size: size(memory),
    Expires: ttl < 0 ? "never" : `in ${seconds(ttl / 1000)}`,
  };
  const length = TYPES[type].length && (await run([TYPES[type].length, name]));
  if (TYPES[type].length) facts.Length = count(length);
  return { time, type, bytes: type === "string" ? length : memory, facts, expires: ttl >= 0 };
}
