// A vector set: its format, its elements, and the nearest neighbors of one.

import { useEffect, useMemo, useRef } from "preact/hooks";
import { command, pipeline } from "../api.js";
import { brief, count, pairs, toBytes } from "../format.js";
import { useLoaded, usePages } from "../hooks.js";
import { Facts, Name, Pages, Problem, submitted, Table } from "./basics.jsx";

const PAGE = 100;
const NEIGHBORS = 10;
const SHOWN_DIMENSIONS = 8;
const QUANTIZATIONS = { int8: "8 bits", f32: "none", bin: "1 bit" };

/** `loaded` changes at each refresh. `view` has the search, the chosen element and the filter, which outlast an edit. */
export function VectorSet({ db, name, loaded, view, setView }) {
  const { data, error } = useLoaded(() => command(["VINFO", name], db), 0, loaded);
  const pages = usePages(
    async (cursor, before) => {
      const { rows, next } = await readElements(db, name, toBytes(view.search), cursor);
      return { rows: [...before, ...rows], next };
    },
    [loaded, view.search],
  );
  const described = ([element, attributes]) => [
    <Name key="name" bytes={element} />,
    attributes,
    <button key="choose" type="button" class="small" onClick={() => setView({ ...view, element })}>
      Neighbors
    </button>,
  ];
  return (
    <>
      <Problem error={error} />
      {data && <Format info={Object.fromEntries(pairs(data))} />}
      {view.element !== undefined && (
        <Neighbors key={view.element} {...{ db, name, loaded, view, setView, described }} />
      )}
      <form onSubmit={submitted(({ prefix }) => setView({ ...view, search: prefix }))}>
        <label class="wide">
          Element begins with
          <input name="prefix" defaultValue={view.search} autocomplete="off" autocapitalize="off" />
        </label>
        <button type="submit">Find</button>
      </form>
      <Pages
        pages={pages}
        columns={["Element", "Attributes", "Actions"]}
        cells={described}
        empty="No element matches."
      />
    </>
  );
}

/** A page of the elements that begin with `prefix`. Their attributes are cut here, because each second renders them. */
async function readElements(db, key, prefix, cursor) {
  // UTF-8 has no byte 255, so the last one has a successor.
  const end = prefix ? `(${prefix.slice(0, -1)}${String.fromCharCode(prefix.charCodeAt(prefix.length - 1) + 1)}` : "+";
  const names = await command(["VRANGE", key, cursor ?? (prefix ? `[${prefix}` : "-"), end, PAGE], db);
  const attributes = await pipeline(
    names.map((element) => ["VGETATTR", key, element]),
    db,
  );
  const failure = attributes.find((reply) => reply instanceof Error);
  if (failure) throw failure;
  return {
    rows: names.map((element, at) => [element, brief(attributes[at])]),
    next: names.length === PAGE && `(${names.at(-1)}`,
  };
}

function Format({ info }) {
  const projected = info["projection-input-dim"];
  const facts = {
    Dimensions: `${count(info["vector-dim"])}${projected ? `, reduced from ${count(projected)}` : ""}`,
    Quantization: QUANTIZATIONS[info["quant-type"]],
    "With attributes": count(info["attributes-count"]),
  };
  return <Facts facts={facts} />;
}

async function readNeighbors(db, key, element, filter) {
  // One more, since the element finds itself unless the filter excludes it.
  const options = ["COUNT", NEIGHBORS + 1, "WITHSCORES", "WITHATTRIBS", ...(filter ? ["FILTER", filter] : [])];
  const found = await command(["VSIM", key, "ELE", element, ...options], db);
  const hit = (_, at) => [found[3 * at], found[3 * at + 1], brief(found[3 * at + 2])];
  const hits = Array.from({ length: found.length / 3 }, hit);
  const vector = await command(["VEMB", key, element], db);
  return { vector, hits: hits.filter(([other]) => other !== element).slice(0, NEIGHBORS) };
}

function Neighbors({ db, name, loaded, view, setView, described }) {
  const { element, filter = "" } = view;
  const version = useMemo(() => ({ loaded, filter }), [loaded, filter]);
  const { data, error } = useLoaded(() => readNeighbors(db, name, element, toBytes(filter.trim())), 0, version);
  const box = useRef();
  useEffect(() => {
    box.current.scrollIntoView({ block: "nearest" });
  }, []);
  const rows = data?.hits.map(([other, score, attributes]) =>
    described([other, attributes]).toSpliced(1, 0, Number(score).toFixed(4)),
  );
  const numbers = data?.vector?.slice(0, SHOWN_DIMENSIONS).map((number) => Number(Number(number).toPrecision(3)));
  return (
    <section aria-label="Neighbors" ref={box}>
      <h3>
        Nearest to <Name bytes={element} />
      </h3>
      {numbers && (
        <p class="note">
          Vector: {numbers.join(", ")}
          {data.vector.length > SHOWN_DIMENSIONS && ", …"}
        </p>
      )}
      <form onSubmit={submitted((typed) => setView({ ...view, filter: typed.filter }))}>
        <label class="wide">
          Filter
          <input
            name="filter"
            defaultValue={filter}
            placeholder=".year > 1980"
            autocomplete="off"
            autocapitalize="off"
          />
        </label>
        <button type="submit">Apply</button>
        <button type="button" onClick={() => setView({ ...view, element: undefined })}>
          Close
        </button>
      </form>
      <Problem error={error} />
      {!error && <Table columns={["Neighbor", "#Score", "Attributes", "Actions"]} rows={rows} empty="No neighbors." />}
    </section>
  );
}
