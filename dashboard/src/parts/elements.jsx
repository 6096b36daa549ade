// The elements of a collection, or the properties of a sketch.

import { useState } from "preact/hooks";
import { command } from "../api.js";
import { EDITS } from "../edits.js";
import { brief, count, pairs, seconds, text } from "../format.js";
import { useLoaded, usePages } from "../hooks.js";
import { indentJson, isJson } from "../json.js";
import { readPage, TYPES } from "../types.js";
import { Checkbox, Name, Pages, Problem, submitted, Table } from "./basics.jsx";
import { Change } from "./change.jsx";

/** Characters of an element that are shown before "Show all". */
const CELL_CHARACTERS = 2000;

/** `loaded` changes at each refresh. `view` has the search and the format, which outlast an edit. */
export function Elements({ db, name, loaded, view, setView, onChanged }) {
  const { type } = loaded;
  const { columns, searches, hasNames } = TYPES[type];
  const run = (words) => command(words, db);
  const pages = usePages(
    async (cursor, before) => {
      const [rows, next] = await readPage(run, type, name, cursor, view.search);
      // A scan can return an element twice.
      return { rows: [...new Map([...before, ...rows].map((row) => [row[0], row])).values()], next };
    },
    [loaded, view.search],
  );
  const edits = EDITS[type];
  if (!edits) return <Pages pages={pages} columns={columns} cells={(row) => row.map((cell) => brief(cell))} />;

  const label = (row) => (hasNames ? <Name bytes={row[0]} most={CELL_CHARACTERS} /> : row[0]);
  const change = (description, row) => (
    <Change key={description.label} {...{ db, name, onChanged }} {...description}>
      {row && (
        <p class="note">
          {columns[0]}: {label(row)}
        </p>
      )}
    </Change>
  );
  const cell = (row, at) => {
    const isName = at === 0 && hasNames;
    const ttl = at === 0 && row[2] >= 0 && <div class="note">expires in {seconds(row[2] / 1000)}</div>;
    return (
      <>
        <Cell key={row[0]} bytes={String(row[at])} isName={isName} formatsJson={view.formatsJson} />
        {ttl}
      </>
    );
  };
  const cells = (row) => [
    ...columns.map((_column, at) => cell(row, at)),
    <div key="actions" class="row-actions">
      {edits.ofRow(name, row).map((description) => change(description, row))}
    </div>,
  ];
  const noMatch = pages.next ? "No match so far." : "No element matches.";
  return (
    <>
      <form onSubmit={submitted(({ within }) => setView({ ...view, search: within }))}>
        <label class="wide">
          {searches} contains
          <input name="within" defaultValue={view.search} autocomplete="off" autocapitalize="off" />
        </label>
        <button type="submit">Find</button>
      </form>
      <div class="actions">
        {change(edits.add(name))}
        {pages.rows.some((row) => row.some(isJson)) && (
          <Checkbox
            label="Format JSON"
            isOn={view.formatsJson}
            onChange={(formatsJson) => setView({ ...view, formatsJson })}
          />
        )}
        {view.search && pages.isLoading && <span class="note">Searching…</span>}
      </div>
      <Pages pages={pages} columns={[...columns, "Actions"]} cells={cells} empty={view.search ? noMatch : undefined} />
      {type === "stream" && <Groups {...{ run, name, loaded }} />}
    </>
  );
}

function Cell({ bytes, isName, formatsJson }) {
  const [isWhole, setWhole] = useState(false);
  const most = isWhole ? Number.POSITIVE_INFINITY : CELL_CHARACTERS;
  const isFormatted = formatsJson && isJson(bytes);
  const shown = isFormatted ? indentJson(bytes) : bytes;
  return (
    <>
      {isName && !isFormatted ? <Name bytes={bytes} most={most} /> : brief(shown, most)}
      {shown.length > most && text(shown).length > most && (
        <div>
          <button type="button" class="small" onClick={() => setWhole(true)}>
            Show all
          </button>
        </div>
      )}
    </>
  );
}

function Groups({ run, name, loaded }) {
  const { data, error } = useLoaded(() => run(["XINFO", "GROUPS", name]), 0, loaded);
  const groups = data?.map((group) => Object.fromEntries(pairs(group)));
  const rows = groups?.map((group) => [
    <Name key={group.name} bytes={group.name} />,
    count(group.consumers),
    count(group.pending),
    group.lag,
  ]);
  return error ? (
    <Problem error={error} />
  ) : (
    <Table columns={["Consumer group", "#Consumers", "#Pending", "#Lag"]} rows={rows} empty="No consumer groups." />
  );
}
