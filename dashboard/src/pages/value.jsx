import { useEffect, useRef } from "preact/hooks";
import { command } from "../api.js";
import { brief, count, pairs, seconds, size, text } from "../format.js";
import { useLoaded, usePages } from "../hooks.js";
import { Facts, Pages, Problem, Table } from "../parts/basics.jsx";
import { TYPES } from "../types.js";

/** Bytes of a string that are shown, and the size of a document above which it is not fetched. */
const STRING = 64 * 1024;
const DOCUMENT = 4 * 1024 * 1024;

/** What a key holds. */
export function Value({ db, name }) {
  const run = (words) => command(words, db);
  const { data, error } = useLoaded(() => describe(run, name));
  const box = useRef();
  useEffect(() => {
    box.current.scrollIntoView({ block: "nearest" });
  }, []);
  return (
    <section class="card value" aria-label="Value" ref={box}>
      <h2 class="key">{brief(name)}</h2>
      <Problem error={error} />
      {data && <Facts facts={data.facts} />}
      {data &&
        (TYPES[data.type].read ? (
          <Elements {...{ run, name, ...TYPES[data.type] }} />
        ) : (
          <Whole {...{ run, name, ...data }} />
        ))}
      {data?.type === "stream" && <Groups run={run} name={name} />}
    </section>
  );
}

async function describe(run, name) {
  const [type, ttl, bytes] = await Promise.all(
    [
      ["TYPE", name],
      ["PTTL", name],
      ["MEMORY", "USAGE", name],
    ].map(run),
  );
  if (!TYPES[type]) throw new Error("There is no such key.");
  const facts = {
    Type: TYPES[type].label,
    Size: size(bytes),
    Expires: ttl < 0 ? "never" : `in ${seconds(ttl / 1000)}`,
  };
  if (TYPES[type].length) facts.Length = count(await run([TYPES[type].length, name]));
  return { type, bytes, facts };
}

function Whole({ run, name, type, bytes }) {
  const { data, error } = useLoaded(async () => {
    if (type === "string") {
      const begin = await run(["GETRANGE", name, 0, STRING]);
      // Half a character at the end would have all the rest shown as bytes.
      return begin.length > STRING ? `${text(begin.replace(/[\xc0-\xff][\x80-\xbf]{0,3}$/, ""))}…` : text(begin);
    }
    if (bytes > DOCUMENT)
      throw new Error("The document is too large to be shown. JSON.GET with a path reads parts of it.");
    return text((await run(["JSON.GET", name, "INDENT", "  ", "NEWLINE", "\n", "SPACE", " "])) ?? "");
  });
  return error ? <Problem error={error} /> : <pre>{data}</pre>;
}

function Elements({ run, name, read, columns }) {
  const pages = usePages(async (cursor, before) => {
    const [rows, next] = await read(run, name, cursor);
    return { rows: [...before, ...rows.map((row) => row.map((cell) => brief(cell, 2000)))], next };
  });
  return <Pages pages={pages} columns={columns} cells={(row) => row} />;
}

function Groups({ run, name }) {
  const { data, error } = useLoaded(() => run(["XINFO", "GROUPS", name]));
  const groups = data?.map((group) => Object.fromEntries(pairs(group)));
  const rows = groups?.map((group) => [brief(group.name), group.consumers, group.pending, group.lag]);
  return error ? (
    <Problem error={error} />
  ) : (
    <Table columns={["Consumer group", "#Consumers", "#Pending", "#Lag"]} rows={rows} empty="No consumer groups." />
  );
}
