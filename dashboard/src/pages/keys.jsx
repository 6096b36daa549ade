import { useState } from "preact/hooks";
import { command, pipeline } from "../api.js";
import { fromEscaped } from "../escapes.js";
import { toBytes } from "../format.js";
import { usePages } from "../hooks.js";
import { Card, Database, KeyLink, keysHash, Pages, Problem, submitted } from "../parts/basics.jsx";
import { NewKey } from "../parts/key-actions.jsx";
import { PrefixTree } from "../parts/prefix-tree.jsx";
import { labelOf, TYPES } from "../types.js";
import { Value } from "./value.jsx";

/** One click scans until it has found this many keys, or has sent STEPS commands. */
const ENOUGH = { list: 50, tree: 10_000 };
const STEPS = 50;
const GLOB = /[*?[]/;

/** The address holds the database and the open key, so the list and the value cannot differ in their database. */
export function Keys({ query }) {
  const db = Number(query.get("db"));
  const [search, setSearch] = useState({ pattern: "", type: "", view: "list", separator: ":", number: 0 });
  const [clicks, setClicks] = useState(0);
  const open = (key) => {
    // The reply may come after the user has gone elsewhere.
    const [page, current] = location.hash.split("?");
    if (page === "#keys" && String(new URLSearchParams(current)) === String(query)) location.hash = keysHash(db, key);
    setSearch((last) => ({ ...last, number: last.number + 1 }));
  };
  // A click on the open key's link changes no address.
  const reopen = ({ target }) => target.closest("a")?.href === location.href && setClicks(clicks + 1);
  const select = (other) => {
    location.hash = keysHash(other);
  };
  return (
    <div class="columns browser" onClickCapture={reopen}>
      <Card title="Keys" db={db}>
        <form onSubmit={submitted(({ db: _, ...fields }) => setSearch({ ...fields, number: search.number + 1 }))}>
          <label class="wide">
            Name or pattern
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
          <Database db={db} onChange={select} />
          <label>
            View
            <select name="view">
              <option>list</option>
              <option>tree</option>
            </select>
          </label>
          <label>
            Separator
            <input class="narrow" name="separator" defaultValue=":" required />
          </label>
          <button type="submit">Search</button>
        </form>
        <NewKey key={db} db={db} onCreated={open} />
        <Found key={`${db} ${search.number}`} db={db} {...search} />
      </Card>
      {query.has("key") && (
        <Value key={String(query)} db={db} name={query.get("key")} version={search.number + clicks} onMoved={open} />
      )}
    </div>
  );
}

/** The keys whose name is the typed text: as it is, without spaces around it, or read as the escapes that we show. */
async function namedKeys(db, typed, type) {
  const names = [...new Set([toBytes(typed), toBytes(typed.trim()), fromEscaped(typed)])].filter(Boolean);
  const types = await pipeline(
    names.map((name) => ["TYPE", name]),
    db,
  );
  if (types[0] instanceof Error && !GLOB.test(typed)) throw types[0];
  const isWanted = (found) => TYPES[found] && (!type || found === type);
  return names.map((name, at) => [name, types[at]]).filter(([, found]) => isWanted(found));
}

function Found({ db, pattern, type, view, separator }) {
  const filter = ["MATCH", toBytes(pattern || "*"), ...(type ? ["TYPE", type] : [])];
  const isName = pattern !== "" && !GLOB.test(pattern);
  const pages = usePages(async (from, before) => {
    const named = from === undefined ? await namedKeys(db, pattern, type) : [];
    if (isName) return { rows: named };
    let [cursor, names] = [from ?? 0, []];
    for (let step = 1; step <= STEPS && cursor !== "0" && names.length < ENOUGH[view]; step++) {
      const [next, more] = await command(["SCAN", cursor, "COUNT", 100 * step, ...filter], db);
      [cursor, names] = [next, [...names, ...more]];
    }
    const listed = view === "list" ? names.sort() : [];
    const types = await pipeline(
      listed.map((name) => ["TYPE", name]),
      db,
    );
    return {
      rows: [...new Map([...named, ...before, ...names.map((name, at) => [name, types[at]])])],
      next: cursor !== "0" && cursor,
    };
  });
  if (view === "tree" && !isName && pages.rows.length > 0)
    return (
      <>
        <Problem error={pages.error} />
        <PrefixTree db={db} names={pages.rows.map(([name]) => name)} separator={toBytes(separator)} />
        {pages.next && (
          <button type="button" disabled={pages.isLoading} onClick={pages.more}>
            Counts are partial: scan more
          </button>
        )}
      </>
    );
  const noMatch = pages.next ? "No match so far." : "No key matches.";
  const cells = ([name, type]) => [<KeyLink key={name} db={db} name={name} />, labelOf(type)];
  return (
    <Pages
      pages={pages}
      columns={["Key", "Type"]}
      cells={cells}
      empty={isName ? "No key has this name. Add * to search for its beginning." : noMatch}
    />
  );
}
