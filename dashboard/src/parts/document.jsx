// A string or a JSON document.

import { useMemo } from "preact/hooks";
import { slowCommand } from "../api.js";
import { EDITS, JSON_FORMAT, MAX_EDITED_BYTES } from "../edits.js";
import { size, text } from "../format.js";
import { useLoaded } from "../hooks.js";
import { indentJson, isJson } from "../json.js";
import { Checkbox, Problem } from "./basics.jsx";
import { Change } from "./change.jsx";

/** Bytes that are loaded at first, and after "Load all". A document cannot be loaded in part. */
const STRING_BYTES = 64 * 1024;
const DOCUMENT_BYTES = 4 * 1024 * 1024;
const MAX_SHOWN_BYTES = 16 * 1024 * 1024;

/** Returns the whole `value`, or else the `beginning` that may be shown. */
async function load({ db, name, loaded: { type, bytes }, view: { isWhole } }) {
  if (type !== "string") {
    if (bytes > (isWhole ? MAX_SHOWN_BYTES : DOCUMENT_BYTES)) return { beginning: "" };
    return { value: (await slowCommand(["JSON.GET", name, ...JSON_FORMAT], db)) ?? "" };
  }
  const most = isWhole ? MAX_SHOWN_BYTES : STRING_BYTES;
  const value = await slowCommand(["GETRANGE", name, 0, most], db);
  // Half a character at the end would have all the rest shown as bytes.
  return value.length <= most ? { value } : { beginning: value.replace(/[\xc0-\xff][\x80-\xbf]{0,3}$/, "") };
}

/** `loaded` changes at each refresh. `view` has the format and the extent, which outlast an edit. */
export function Document(props) {
  const { db, name, loaded, view, setView, onChanged } = props;
  const { data, error } = useLoaded(() => load(props), 0, loaded);
  const { value, beginning } = data ?? {};
  const holdsJson = useMemo(() => loaded.type === "string" && isJson(value), [loaded.type, value]);
  const isFormatted = holdsJson && (view.formatsJson ?? true);
  const shown = useMemo(
    () => text(isFormatted ? indentJson(value) : (value ?? beginning ?? "")),
    [isFormatted, value, beginning],
  );
  if (!data) return <Problem error={error} />;

  const canLoadAll = value === undefined && loaded.bytes <= MAX_SHOWN_BYTES;
  return (
    <>
      <Problem error={error} />
      <div class="actions">
        {value?.length <= MAX_EDITED_BYTES && (
          <Change {...{ db, name, onChanged }} {...EDITS[loaded.type].replace(name, value)} />
        )}
        {canLoadAll && (
          <button
            type="button"
            class="small"
            disabled={view.isWhole}
            onClick={() => setView({ ...view, isWhole: true })}
          >
            Load all
          </button>
        )}
        {holdsJson && (
          <Checkbox
            label="Format JSON"
            isOn={isFormatted}
            onChange={(formatsJson) => setView({ ...view, formatsJson })}
          />
        )}
      </div>
      {value?.length > MAX_EDITED_BYTES && <p class="note">This value is too large to edit here.</p>}
      {value === undefined && (
        <p class="note">
          {beginning ? `Only the first ${size(beginning.length)} are shown.` : "This document is large."}
          {!canLoadAll && " Download it to see all of it."}
        </p>
      )}
      {beginning !== "" && <pre>{value === undefined ? `${shown}…` : shown}</pre>}
    </>
  );
}
