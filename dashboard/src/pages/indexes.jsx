import { useState } from "preact/hooks";
import { command, pipeline, Status } from "../api.js";
import { brief, count, pairs, toBytes } from "../format.js";
import { useLoaded, usePages } from "../hooks.js";
import { Card, Database, KeyLink, Pages, Problem, submitted, Table } from "../parts/basics.jsx";

/** Documents that one click loads, and characters of each field. */
const PAGE = 20;
const CHARACTERS = 120;

const word = (reply) => (reply instanceof Status ? reply.text : reply);
const named = (list) => Object.fromEntries(pairs(list).map(([name, value]) => [word(name), value]));

async function loadIndexes(db) {
  const names = await command(["FT._LIST"], db);
  const infos = await pipeline(
    names.map((name) => ["FT.INFO", name]),
    db,
  );
  return names.map((name, at) => ({ name, info: infos[at] }));
}

function describe({ name, info }) {
  if (info instanceof Error) return [brief(name), info.message, "", "", "", ""];
  const facts = named(info);
  const { key_type, prefixes } = named(facts.index_definition);
  // A field's flags follow its pairs, and have no values.
  const fields = facts.attributes.map((field) => named(field.slice(0, 6)));
  const state = Number(word(facts.indexing)) ? `Building, ${count(100 * word(facts.percent_indexed))} %` : "Ready";
  return [
    brief(name),
    state,
    `${word(key_type)} ${brief(prefixes.map((prefix) => `${word(prefix)}*`).join(" "))}`,
    brief(fields.map(({ attribute, type }) => `${word(attribute)} ${word(type)}`).join(", ")),
    count(word(facts.num_docs)),
    count(word(facts.hash_indexing_failures)),
  ];
}

export function Indexes() {
  const [db, setDb] = useState(0);
  const [shows, setShows] = useState(0);
  const loaded = useLoaded(async () => ({ db, indexes: await loadIndexes(db) }), 2000, `${db} ${shows}`);
  const indexes = loaded.data?.db === db ? loaded.data.indexes : undefined;
  return (
    <>
      <Card title="Search indexes" db={db} note="A key is left out if one of its values does not fit its field.">
        <form onSubmit={submitted(() => setShows(shows + 1))}>
          <Database db={db} onChange={setDb} />
          <button type="submit">Show</button>
        </form>
        <Problem error={loaded.error} />
        {!loaded.error && (
          <Table
            columns={["Name", "State", "Keys", "Fields", "#Documents", "#Left out"]}
            empty="No indexes. FT.CREATE makes one."
            rows={indexes?.map(describe)}
          />
        )}
      </Card>
      {indexes?.length > 0 && <Query key={db} {...{ db, indexes }} />}
    </>
  );
}

function Query({ db, indexes }) {
  const [search, setSearch] = useState();
  const run = ({ at, query }) => setSearch({ name: indexes[at].name, query, time: Date.now() });
  return (
    <Card title="Try a query" db={db} note="For example: @genre:{novel} @year:[1950 2000] desert">
      <form onSubmit={submitted(run)}>
        <label>
          Index
          <select name="at">
            {indexes.map(({ name }, at) => (
              <option key={name} value={at}>
                {brief(name, 60)}
              </option>
            ))}
          </select>
        </label>
        <label class="wide">
          Query
          <input class="key" name="query" placeholder="*" autocomplete="off" autocapitalize="off" />
        </label>
        <button type="submit">Run</button>
      </form>
      {search && <Results key={search.time} db={db} {...search} />}
    </Card>
  );
}

function Results({ db, name, query }) {
  const pages = usePages(async (offset = 0, before) => {
    const words = ["FT.SEARCH", name, toBytes(query.trim() || "*"), "LIMIT", offset, PAGE, "DIALECT", 2];
    const [total, ...found] = await command(words, db);
    const rows = [...before, ...pairs(found)];
    return { rows, total, next: found.length > 0 && rows.length < total && rows.length };
  });
  const cells = ([key, fields]) => [
    <KeyLink key={key} db={db} name={key} />,
    pairs(fields).map(([field, value]) => <div key={field}>{`${brief(field)}: ${brief(value, CHARACTERS)}`}</div>),
  ];
  if (pages.error && pages.rows.length === 0) return <Problem error={pages.error} />;
  return (
    <>
      {pages.total !== undefined && <p class="note">Matches: {count(pages.total)}</p>}
      <Pages pages={pages} columns={["Key", "Fields"]} cells={cells} empty="No document matches." />
    </>
  );
}
