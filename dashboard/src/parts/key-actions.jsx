// Actions on a key as a whole: creating, renaming, downloading and deleting it, and its TTL.

import { useState } from "preact/hooks";
import { download } from "../download.js";
import { ADDITIONS, ttlSeconds } from "../edits.js";
import { labelOf, TYPES } from "../types.js";
import { Problem } from "./basics.jsx";
import { Change, Dialog } from "./change.jsx";

const GONE = "This key no longer exists.";

/** `onMoved` is given the key's new name, or nothing if it was deleted. */
export function KeyActions({ db, name, loaded, onChanged, onMoved }) {
  const [{ error, isDownloading }, setState] = useState({});
  function save() {
    setState({ isDownloading: true });
    download({ db, name, ...loaded }).then(
      () => setState({}),
      (error) => setState({ error }),
    );
  }
  return (
    <>
      <div class="actions">
        <Change
          {...{ db, name }}
          onChanged={onMoved}
          label="Rename"
          fields={{ "New name": name }}
          editsName
          request={(to) => ({ words: ["RENAMENX", name, keyName(to)], ifZero: "A key with this name already exists." })}
        />
        <Change
          {...{ db, name, onChanged }}
          label="Set TTL"
          fields={{ Seconds: "" }}
          request={(typed) => ({ words: ["EXPIRE", name, ttlSeconds(typed)], ifZero: GONE })}
        />
        {loaded.expires && (
          <Change
            {...{ db, name, onChanged }}
            label="Remove TTL"
            question="Keep this key forever?"
            request={() => ({ words: ["PERSIST", name] })}
          />
        )}
        {TYPES[loaded.type].whole && (
          <button type="button" class="small" disabled={isDownloading} onClick={save}>
            {isDownloading ? "Downloading…" : "Download"}
          </button>
        )}
        <Change
          {...{ db, name }}
          onChanged={onMoved}
          label="Delete key"
          question="Delete this key?"
          request={() => ({ words: ["DEL", name] })}
        />
      </div>
      <Problem error={error} />
    </>
  );
}

/** Redis allows an empty name, but in a form it is almost always Enter pressed too early. */
function keyName(typed) {
  if (typed === "") throw new Error("The key needs a name.");
  return typed;
}

export function NewKey({ db, onCreated }) {
  const [isOpen, setOpen] = useState(false);
  return (
    <div class="actions">
      <button type="button" class="small" onClick={() => setOpen(true)}>
        New key
      </button>
      {isOpen && <NewKeyDialog {...{ db, onCreated }} close={() => setOpen(false)} />}
    </div>
  );
}

function NewKeyDialog({ db, onCreated, close }) {
  const [type, setType] = useState("string");
  const [names, command] = ADDITIONS[type];
  return (
    <Dialog
      {...{ db, close }}
      onChanged={onCreated}
      label="New key"
      fields={Object.fromEntries(["Key", ...names].map((name) => [name, ""]))}
      request={(key, ...values) => ({
        key: keyName(key),
        read: ["TYPE", key],
        expected: "none",
        writes: [command(key, ...values)],
      })}
    >
      <label>
        Type
        <select value={type} onChange={(event) => setType(event.currentTarget.value)}>
          {Object.keys(ADDITIONS).map((own) => (
            <option key={own} value={own}>
              {labelOf(own)}
            </option>
          ))}
        </select>
      </label>
    </Dialog>
  );
}
