// For each type, as TYPE names it: what people call it, and how a value is read in pages.
// `read(run, key, cursor, count)` returns rows, and the cursor of the next page if there is one.
// `scan` is the same with a pattern that the server applies, and `find` returns the row of one name.
// `whole` has the command that reads all of a value, and the shape of its JSON file.

import { fromEscaped } from "./escapes.js";
import { pairs, toBytes } from "./format.js";

const PAGE = 100;
/** One click of a search examines this many elements per command, with at most this many commands. */
const SEARCH_PAGE = 1000;
const SEARCH_STEPS = 50;

const ranged =
  (name, options, rowsOf) =>
  async (run, key, from = 0, count = PAGE) => {
    const rows = rowsOf(await run([name, key, from, from + count - 1, ...options]), from);
    return [rows, rows.length === count && from + count];
  };

const scanned =
  (name, rowsOf) =>
  async (run, key, cursor = 0, count = PAGE, pattern = "*") => {
    const [next, items] = await run([name, key, cursor, "COUNT", count, "MATCH", pattern]);
    return [rowsOf(items), next !== "0" && next];
  };

const lookedUp = (name) => async (run, key, wanted) => {
  const value = await run([name, key, wanted]);
  return value === null ? [] : [[wanted, value]];
};

async function newestEntries(run, key, before = "+", count = PAGE) {
  const entries = await run(["XREVRANGE", key, before, "-", "COUNT", count]);
  const rows = entries.map(([id, fields]) => [
    id,
    pairs(fields)
      .map((pair) => pair.join(": "))
      .join("\n"),
  ]);
  return [rows, rows.length === count && `(${rows.at(-1)[0]}`];
}

const scanHash = scanned("HSCAN", pairs);
const scanSet = scanned("SSCAN", (items) => items.map((item) => [item]));
const objects = (first, second) => (items) => pairs(items).map(([one, other]) => ({ [first]: one, [second]: other }));
const asFields = objects("field", "value");

const summed = (label, [name, ...options], columns = ["Property", "#Value"]) => ({
  label,
  columns,
  read: async (run, key) => [pairs(await run([name, key, ...options]))],
});

export const TYPES = {
  string: { label: "string", length: "STRLEN", whole: { words: ["GET"] } },
  "ReJSON-RL": { label: "JSON", whole: { words: ["JSON.GET"] } },
  list: {
    label: "list",
    length: "LLEN",
    columns: ["Index", "Element"],
    searches: "Element",
    read: ranged("LRANGE", [], (items, from) => items.map((item, at) => [from + at, item])),
    whole: { words: ["LRANGE", 0, -1], shape: (items) => items },
  },
  hash: {
    label: "hash",
    length: "HLEN",
    columns: ["Field", "Value"],
    hasNames: true,
    searches: "Field",
    read: scanHash,
    scan: scanHash,
    find: lookedUp("HGET"),
    whole: { words: ["HGETALL"], shape: asFields },
  },
  set: {
    label: "set",
    length: "SCARD",
    columns: ["Member"],
    hasNames: true,
    searches: "Member",
    read: scanSet,
    scan: scanSet,
    find: async (run, key, member) => ((await run(["SISMEMBER", key, member])) ? [[member]] : []),
    whole: { words: ["SMEMBERS"], shape: (items) => items },
  },
  zset: {
    label: "sorted set",
    length: "ZCARD",
    columns: ["Member", "#Score"],
    hasNames: true,
    searches: "Member",
    read: ranged("ZRANGE", ["WITHSCORES"], pairs),
    scan: scanned("ZSCAN", pairs),
    find: lookedUp("ZSCORE"),
    whole: { words: ["ZRANGE", 0, -1, "WITHSCORES"], shape: objects("member", "score") },
  },
  stream: {
    label: "stream",
    length: "XLEN",
    columns: ["ID", "Fields"],
    searches: "Entry",
    read: newestEntries,
    whole: {
      words: ["XRANGE", "-", "+"],
      shape: (entries) => entries.map(([id, fields]) => ({ id, fields: asFields(fields) })),
    },
  },
  "TSDB-TYPE": { label: "time series" },
  vectorset: { label: "vector set", length: "VCARD" },
  "MBbloom--": summed("Bloom filter", ["BF.INFO"]),
  MBbloomCF: summed("cuckoo filter", ["CF.INFO"]),
  "CMSk-TYPE": summed("count-min sketch", ["CMS.INFO"]),
  "TopK-TYPE": summed("Top-K", ["TOPK.LIST", "WITHCOUNT"], ["Item", "#Count"]),
  "TDIS-TYPE": summed("t-digest", ["TDIGEST.INFO"]),
};

export const labelOf = (type) => TYPES[type]?.label ?? "";

/** A page of rows and the next cursor. With a typed `search`, only rows that contain it; `*` in it stands for any text. */
export async function readPage(run, type, key, cursor, search) {
  const [rows, next] = await (search ? searchPage(run, type, key, cursor, search) : TYPES[type].read(run, key, cursor));
  if (type !== "hash" || rows.length === 0) return [rows, next];
  const ttls = await run(["HPTTL", key, "FIELDS", rows.length, ...rows.map(([field]) => field)]);
  return [rows.map((row, at) => [...row, Number(ttls[at])]), next];
}

async function searchPage(run, type, key, from, typed) {
  const { read, scan, find } = TYPES[type];
  const search = toBytes(typed);
  const pattern = `*${search.replace(/[?[\]\\]/g, "\\$&")}*`;
  // A list's index is not part of its element.
  const matches = (row) => contains(type === "list" ? row[1] : row.join("\n"), search);
  // The scan may take many clicks to reach the exact name.
  const names = find && from === undefined ? [...new Set([search, fromEscaped(typed)])] : [];
  const rows = (await Promise.all(names.map((name) => find(run, key, name)))).flat();
  let cursor = from;
  for (let step = 0; step < SEARCH_STEPS && cursor !== false && rows.length < PAGE; step++) {
    const [more, next] = await (scan ?? read)(run, key, cursor, SEARCH_PAGE, pattern);
    rows.push(...(scan ? more : more.filter(matches)));
    cursor = next;
  }
  return [rows, cursor];
}

function contains(bytes, search) {
  let from = 0;
  return search.split("*").every((part) => {
    const at = bytes.indexOf(part, from);
    from = at + part.length;
    return at >= 0;
  });
}
