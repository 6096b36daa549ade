// What the pages are made of. Text of users only ever becomes a text node.

import { useLayoutEffect, useRef } from "preact/hooks";
import { size } from "../format.js";
import { nameParts } from "../names.js";

/** `db` is the database whose data the card shows, if there is one. */
export const Card = ({ title, db, note, children }) => (
  <section class="card" aria-label={title}>
    <div class="title">
      <h2>{title}</h2>
      {db !== undefined && <DatabaseBadge db={db} />}
    </div>
    {note && <p class="note">{note}</p>}
    {children}
  </section>
);

export const DatabaseBadge = ({ db }) => <span class="badge">Database {db}</span>;

/** A name of at most `most` characters. Escapes are marked, so they differ from a typed backslash. */
export function Name({ bytes, most = 120 }) {
  if (bytes === "") return <span class="escape">""</span>;
  let left = most;
  return nameParts(bytes).map((part, at) => {
    if (left < 0) return null;
    const shown = part.length > left ? `${part.slice(0, left)}…` : part;
    left -= part.length;
    if (at % 2 === 0) return shown;
    return (
      <span key={at} class="escape">
        {shown}
      </span>
    );
  });
}

export const Checkbox = ({ label, isOn, onChange }) => (
  <label class="checkbox">
    <input type="checkbox" checked={isOn} onChange={(event) => onChange(event.currentTarget.checked)} />
    {label}
  </label>
);

export const Problem = ({ error }) =>
  error && (
    <p class="problem" role="alert">
      {error.message ?? error}
    </p>
  );

/** A column whose name begins with # has numbers. */
export function Table({ columns, rows, empty = "Nothing here." }) {
  if (!rows?.length) return <p class="note">{rows ? empty : "Loading…"}</p>;
  const kind = (at) => (columns[at].startsWith("#") ? "number" : undefined);
  return (
    <div class="scrolls">
      <table>
        <thead>
          <tr>
            {columns.map((name, at) => (
              <th key={name} class={kind(at)}>
                {name.replace("#", "")}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((cells, row) => (
            <tr key={row}>
              {cells.map((cell, at) => (
                <td key={columns[at]} class={kind(at)}>
                  {cell}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

/** The rows of `usePages`, and a button for the next ones. */
export const Pages = ({ pages, columns, cells, empty, label = "Load more" }) => (
  <>
    <Problem error={pages.error} />
    {(!pages.error || pages.rows.length > 0) && (
      <Table
        columns={columns}
        rows={pages.isLoading && !pages.rows.length ? null : pages.rows.map(cells)}
        empty={empty}
      />
    )}
    {pages.next && (
      <button type="button" disabled={pages.isLoading} onClick={pages.more}>
        {label}
      </button>
    )}
  </>
);

export const Facts = ({ facts, large }) => (
  <dl class={large ? "facts large" : "facts"}>
    {Object.entries(facts).map(([name, value]) => (
      <div key={name}>
        <dt>{name}</dt>
        <dd>{value}</dd>
      </div>
    ))}
  </dl>
);

/** Bytes by purpose. The bar is full at `total`, or else at the sum of the parts. */
export function Shares({ parts, total = 0 }) {
  const all = Object.entries(parts).map(([name, bytes], at) => ({
    name,
    bytes: Math.max(bytes, 0),
    background: `var(--series-${at})`,
  }));
  const unused = Math.max(total - all.reduce((sum, { bytes }) => sum + bytes, 0), 0);
  return (
    <>
      <div class="bar">
        {all.map(({ name, bytes, background }) => (
          <span key={name} style={{ flexGrow: String(bytes), background }} />
        ))}
        <span class="unused" style={{ flexGrow: String(unused) }} />
      </div>
      <ul class="legend">
        {all.map(({ name, bytes, background }) => (
          <li key={name}>
            <i style={{ background }} />
            {name}
            <b>{size(bytes)}</b>
          </li>
        ))}
      </ul>
    </>
  );
}

/** The address of the key browser, with a key open if one is named. */
export const keysHash = (db, key) => `#keys?${new URLSearchParams(key === undefined ? { db } : { db, key })}`;

export const KeyLink = ({ db, name, label = name }) => (
  <a class="key" href={keysHash(db, name)}>
    <Name bytes={label} />
  </a>
);

/** Reports each valid number as it is typed, so that the page never shows another database than this field. */
export function Database({ db, onChange }) {
  const input = useRef();
  useLayoutEffect(() => {
    if (input.current.valueAsNumber !== db) input.current.value = db;
  }, [db]);
  const report = ({ currentTarget }) => currentTarget.validity.valid && onChange(currentTarget.valueAsNumber);
  return (
    <label>
      Database
      <input name="db" type="number" min="0" required defaultValue={db} ref={input} onInput={report} />
    </label>
  );
}

/** A handler that gives `take` the fields of a form. */
export const submitted = (take) => (event) => {
  event.preventDefault();
  take(Object.fromEntries(new FormData(event.currentTarget)));
};
