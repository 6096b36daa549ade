import { useEffect, useRef, useState } from "preact/hooks";
import { execute, Status } from "../api.js";
import { splitLine } from "../escapes.js";
import { brief } from "../format.js";
import { Card, Database, submitted } from "../parts/basics.jsx";

/** Bounds on what the page keeps: commands, elements of one array, characters of one reply. */
const HISTORY = 100;
const ELEMENTS = 1000;
const CHARACTERS = 200_000;

/** A reply as redis-cli prints it. */
function format(reply) {
  if (reply === null) return "(nil)";
  if (reply instanceof Status) return reply.text;
  if (typeof reply === "string") {
    const shown = brief(reply.replaceAll("\r\n", "\n"), CHARACTERS);
    return shown.includes("\n") ? shown : `"${shown}"`;
  }
  if (!Array.isArray(reply)) return `(integer) ${reply}`;
  if (reply.length === 0) return "(empty array)";
  const lines = reply.slice(0, ELEMENTS).map((element, at) => {
    const number = `${at + 1}) `;
    return number + format(element).replaceAll("\n", `\n${" ".repeat(number.length)}`);
  });
  if (reply.length > ELEMENTS) lines.push(`… ${reply.length - ELEMENTS} more`);
  const all = lines.join("\n");
  return all.length > CHARACTERS ? `${all.slice(0, CHARACTERS)}…` : all;
}

async function run(line, db) {
  try {
    const words = splitLine(line);
    const scope = { FLUSHALL: "all databases", FLUSHDB: `database ${db}` }[words[0].toUpperCase()];
    if (scope && !confirm(`${words[0]} deletes all keys of ${scope}. Run it?`)) return { output: "(cancelled)" };
    return { output: format(await execute(words, db)) };
  } catch (error) {
    return { output: `(error) ${error.message}`, failed: true };
  }
}

export function Console() {
  const [entries, setEntries] = useState([]);
  const [db, setDb] = useState(0);
  const [input, transcript] = [useRef(), useRef()];
  const recalled = useRef(0);
  const lastRun = useRef(Promise.resolve());
  useEffect(() => {
    if (entries.length > 0) transcript.current.scrollTop = transcript.current.scrollHeight;
  }, [entries, transcript]);

  function submit({ line }) {
    if (!line.trim()) return;
    [input.current.value, recalled.current] = ["", 0];
    const entry = { id: (entries.at(-1)?.id ?? 0) + 1, line, db, output: "…" };
    setEntries((all) => [...all.slice(1 - HISTORY), entry]);
    // Commands run in the order in which they were typed.
    lastRun.current = lastRun.current.then(async () => {
      const result = await run(line, db);
      setEntries((all) => all.map((other) => (other === entry ? { ...entry, ...result } : other)));
    });
  }

  function recall(event) {
    const step = { ArrowUp: 1, ArrowDown: -1 }[event.key];
    if (!step) return;
    event.preventDefault();
    recalled.current = Math.min(Math.max(recalled.current + step, 0), entries.length);
    input.current.value = entries[entries.length - recalled.current]?.line ?? "";
  }

  return (
    <Card
      title="Console"
      db={db}
      note="Runs one command at a time as the logged-in user. Transactions and subscriptions need redis-cli."
    >
      <div class="transcript" role="log" ref={transcript}>
        {entries.map(({ id, line, db, output, failed }) => (
          <pre key={id}>
            <b>{`${db}> ${line}\n`}</b>
            <span class={failed ? "bad" : undefined}>{output}</span>
          </pre>
        ))}
      </div>
      <form onSubmit={submitted(submit)}>
        <label class="wide">
          Command
          <input
            class="key"
            name="line"
            ref={input}
            placeholder="GET greeting"
            autocomplete="off"
            autocapitalize="off"
            spellcheck={false}
            onKeyDown={recall}
          />
        </label>
        <Database db={db} onChange={setDb} />
        <button type="submit">Run</button>
      </form>
    </Card>
  );
}
