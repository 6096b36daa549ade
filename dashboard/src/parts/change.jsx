// A button that asks for values or a confirmation in a dialog, then changes the store.

import { useEffect, useRef, useState } from "preact/hooks";
import { command, edit, execute } from "../api.js";
import { fromEscaped, isPlainText, toEscaped } from "../escapes.js";
import { text, toBytes } from "../format.js";
import { isPlainName, toEscapedName } from "../names.js";
import { DatabaseBadge, Name, Problem, submitted } from "./basics.jsx";

/** The reply for a hash field that does not exist. */
const NO_SUCH_FIELD = -2;

/** A button for a `Dialog`, which keeps the properties that it was opened with although the page refreshes. */
export function Change(props) {
  const [opened, setOpened] = useState();
  return (
    <>
      <button type="button" class="small" onClick={() => setOpened(props)}>
        {props.label}
      </button>
      {opened && <Dialog {...opened} close={() => setOpened(undefined)} />}
    </>
  );
}

/**
 * `fields` maps each label to its initial bytes, which `editsName` marks as a name. `request` takes the entered bytes
 * and returns either the arguments of `edit` or `{words, ifZero, ifMissing, addsTo}`. `ifZero` and `ifMissing` are
 * the errors for a reply of 0 and for a missing hash field. `addsTo` is a key that must still exist.
 */
export function Dialog(props) {
  const { db, name, label, title, question, fields = {}, editsName, request, onChanged, close, children } = props;
  const [isPlain, escaped] = editsName ? [isPlainName, toEscapedName] : [isPlainText, toEscaped];
  const isMultiline = (old) => !editsName && old.includes("\n");
  const [{ error, isSending }, setState] = useState({});
  const dialog = useRef();
  useEffect(() => {
    dialog.current.showModal();
    dialog.current.querySelector("textarea")?.focus();
  }, []);

  async function send(typed) {
    if (isSending) return;
    setState({ isSending: true });
    try {
      const values = Object.entries(fields).map(([field, old]) => (isPlain(old) ? toBytes : fromEscaped)(typed[field]));
      const change = request(...values);
      // Adding would create the key again, without its TTL.
      if (change.addsTo !== undefined && (await command(["TYPE", change.addsTo], db)) === "none")
        throw new Error("This key no longer exists.");
      const reply = await (change.words ? execute(change.words, db) : edit(change, db));
      if (reply === 0 && change.ifZero) throw new Error(change.ifZero);
      if (reply?.[0] === NO_SUCH_FIELD && change.ifMissing) throw new Error(change.ifMissing);
      close();
      onChanged(...values);
    } catch (error) {
      setState({ error });
    }
  }

  return (
    <dialog class="card" ref={dialog} onClose={close} onKeyDownCapture={ignoreHeldEnter} aria-label={label}>
      <form onSubmit={submitted(send)}>
        <div class="title">
          <h2>{question ?? title ?? label}</h2>
          <DatabaseBadge db={db} />
        </div>
        {name !== undefined && (
          <p class="note">
            Key:{" "}
            <span class="key">
              <Name bytes={name} most={300} />
            </span>
          </p>
        )}
        {children}
        {Object.entries(fields).map(([field, old]) => (
          <label key={field}>
            {isPlain(old) ? field : `${field} (write bytes as \\xHH and a backslash as \\\\)`}
            <textarea
              name={field}
              rows={Math.min(old.split("\n").length + (old.length >> 6), 16)}
              spellcheck={false}
              autocapitalize="off"
              defaultValue={isPlain(old) ? text(old) : escaped(old)}
              onKeyDown={(event) => submitOnEnter(event, isMultiline(old))}
            />
          </label>
        ))}
        {Object.keys(fields).length > 0 && (
          <p class="note">
            {Object.values(fields).some(isMultiline)
              ? "Ctrl+Enter saves."
              : "Enter saves. Shift+Enter starts a new line."}
          </p>
        )}
        <Problem error={error} />
        <div>
          <button type="submit" disabled={isSending}>
            {question ? label : "Save"}
          </button>{" "}
          <button type="button" onClick={close}>
            Cancel
          </button>
        </div>
      </form>
    </dialog>
  );
}

/** The key that opened a dialog must not confirm it too. */
function ignoreHeldEnter(event) {
  if (event.key !== "Enter" || !event.repeat) return;
  event.preventDefault();
  event.stopPropagation();
}

/** In a value that already has several lines, Enter adds another. Before an empty field, it moves there. */
function submitOnEnter(event, isMultiline) {
  if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
  if (isMultiline && !event.ctrlKey && !event.metaKey) return;
  event.preventDefault();
  const { form } = event.currentTarget;
  const fields = [...form.querySelectorAll("textarea")];
  const empty = fields.slice(fields.indexOf(event.currentTarget) + 1).find((field) => field.value === "");
  if (empty) empty.focus();
  else form.requestSubmit();
}
