import { useRef, useState } from "preact/hooks";
import { command, pipeline } from "../api.js";
import { compact, count, size } from "../format.js";
import { useLoaded, usePages } from "../hooks.js";
import { Card, Database, KeyLink, Pages, Problem, submitted, Table } from "../parts/basics.jsx";

const SHOWN = 20;
/** Pages of a thousand keys that one click measures. */
const STEPS = 50;

export function TopKeys() {
  const hot = useLoaded(() => command(["FERRICSTORE.HOTKEYS", "COUNT", SHOWN]), 2000);
  const [{ db, time }, setScan] = useState({ db: 0 });
  return (
    <div class="columns">
      <Card title="Hottest keys" note="Estimated by sampling recent commands while this page is open.">
        <Problem error={hot.error} />
        {!hot.error && (
          <Table
            columns={["Key", "#Database", "#Commands per second"]}
            empty="No hot keys yet."
            rows={hot.data?.map(([name, db, rate]) => [<KeyLink key={name} db={db} name={name} />, db, compact(rate)])}
          />
        )}
      </Card>
      <Card title="Largest keys" db={db} note="Measuring reads each key, from disk if it is cold.">
        <form onSubmit={submitted(() => setScan({ db, time: Date.now() }))}>
          <Database db={db} onChange={(other) => setScan({ db: other })} />
          <button type="submit">Measure</button>
        </form>
        {time && <Largest key={time} db={db} />}
      </Card>
    </div>
  );
}

function Largest({ db }) {
  const measured = useRef(0);
  const pages = usePages(async (from, before) => {
    let [cursor, rows] = [from ?? 0, before];
    for (let step = 0; step < STEPS && cursor !== "0"; step++) {
      const [next, names] = await command(["SCAN", cursor, "COUNT", 1000], db);
      const sizes = await pipeline(
        names.map((name) => ["MEMORY", "USAGE", name]),
        db,
      );
      const more = names.map((name, at) => [name, sizes[at]]).filter(([, bytes]) => bytes > 0);
      rows = [...new Map([...rows, ...more])].sort((one, other) => other[1] - one[1]).slice(0, SHOWN);
      measured.current += more.length;
      cursor = next;
    }
    return { rows, next: cursor !== "0" && cursor };
  });
  const cells = ([name, bytes]) => [<KeyLink key={name} db={db} name={name} />, size(bytes)];
  return (
    <>
      {!pages.isLoading && (
        <p class="note">
          Of {pages.next ? "the first" : "all"} {count(measured.current)} keys.
        </p>
      )}
      <Pages pages={pages} columns={["Key", "#Size"]} cells={cells} label="Measure more" />
    </>
  );
}
