import { useState } from "preact/hooks";
import { command, pipeline } from "../api.js";
import { toBytes } from "../format.js";
import { usePages } from "../hooks.js";
import { Card, Database, KeyLink, Pages, submitted } from "../parts/basics.jsx";
import { labelOf, TYPES } from "../types.js";
import { Value } from "./value.jsx";

/** One click looks until it has so many keys, or has asked so often. */
const ENOUGH = 50;
const STEPS = 50;

export function Keys({ query }) {
  const db = Number(query.get("db"));
  const [search, setSearch] = useState({ db, pattern: "", type: "", number: 0 });
  return (
    <div class="columns browser">
      <Card title="Keys">
        <form onSubmit={submitted((fields) => setSearch({ ...fields, number: search.number + 1 }))}>
          <label class="wide">
            Pattern
            <input name="pattern" placeholder="user:*" autocapitalize="off" />
          </label>
          <label>
            Type
            <select name="type">
              <option value="">any</option>
              {Object.keys(TYPES).map((type) => (
                <option key={type} value={type}>
                  {labelOf(type)}
                </option>
              ))}
            </select>
          </label>
          <Database db={db} />
          <button type="submit">Search</button>
        </form>
        <Found key={search.number} {...search} />
      </Card>
      {query.has("key") && <Value key={String(query)} db={db} name={query.get("key")} />}
    </div>
  );
}

function Found({ db, pattern, type }) {
  const filter = ["MATCH", toBytes(pattern || "*"), ...(type ? ["TYPE", type] : [])];
  const pages = usePages(async (from, before) => {
    let [cursor, names] = [from ?? 0, []];
    for (let step = 1; step <= STEPS && cursor !== "0" && names.length < ENOUGH; step++) {
      const [next, more] = await command(["SCAN", cursor, "COUNT", 100 * step, ...filter], db);
      [cursor, names] = [next, [...names, ...more]];
    }
    const types = await pipeline(
      names.sort().map((name) => ["TYPE", name]),
      db,
    );
    return {
      rows: [...new Map([...before, ...names.map((name, at) => [name, types[at]])])],
      next: cursor !== "0" && cursor,
    };
  });
  const cells = ([name, type]) => [<KeyLink key={name} db={db} name={name} />, labelOf(type)];
  return (
    <Pages
      pages={pages}
      columns={["Key", "Type"]}
      cells={cells}
      empty={pages.next ? "None so far." : "No key matches."}
    />
  );
}
