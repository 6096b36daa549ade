// Key names grouped by prefix. A level is built only when it is opened.

import { useState } from "preact/hooks";
import { count } from "../format.js";
import { KeyLink, Name } from "./basics.jsx";

const PAGE = 100;
const byName = new Intl.Collator("en", { numeric: true }).compare;

/** The `names` all begin with the same `skip` bytes. */
export function PrefixTree({ db, names, separator, skip = 0 }) {
  const [shown, setShown] = useState(PAGE);
  const [folders, keys] = [new Map(), []];
  for (const name of names) {
    const end = name.indexOf(separator, skip);
    if (end < 0) {
      keys.push(name);
      continue;
    }
    const prefix = name.slice(skip, end + separator.length);
    if (!folders.has(prefix)) folders.set(prefix, []);
    folders.get(prefix).push(name);
  }
  const prefixes = [...folders.keys()].sort(byName).slice(0, shown);
  const hidden = folders.size + keys.length - shown;
  return (
    <ul class="tree">
      {prefixes.map((prefix) => (
        <Folder key={prefix} {...{ db, prefix, separator }} names={folders.get(prefix)} skip={skip + prefix.length} />
      ))}
      {keys
        .sort(byName)
        .slice(0, shown - prefixes.length)
        .map((name) => (
          <li key={name}>
            <KeyLink db={db} name={name} label={name.slice(skip)} />
          </li>
        ))}
      {hidden > 0 && (
        <li>
          <button type="button" class="small" onClick={() => setShown(shown + PAGE)}>
            Show more ({count(hidden)})
          </button>
        </li>
      )}
    </ul>
  );
}

function Folder({ prefix, ...level }) {
  const [isOpen, setOpen] = useState(false);
  return (
    <li>
      <details onToggle={(event) => setOpen(event.currentTarget.open)}>
        <summary>
          <span class="key">
            <Name bytes={prefix} />
          </span>{" "}
          <span class="note">{count(level.names.length)}</span>
        </summary>
        {isOpen && <PrefixTree {...level} />}
      </details>
    </li>
  );
}
