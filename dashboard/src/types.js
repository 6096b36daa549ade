// For each type, as TYPE names it: what people call it, and how a value is read in pages.
// `read(run, key, cursor)` returns rows, and the cursor of the next page if there is one.

import { pairs } from "./format.js";

const PAGE = 100;

const ranged =
  (name, options, rowsOf) =>
  async (run, key, from = 0) => {
    const rows = rowsOf(await run([name, key, from, from + PAGE - 1, ...options]), from);
    return [rows, rows.length === PAGE && from + PAGE];
  };

const scanned =
  (name, rowsOf) =>
  async (run, key, cursor = 0) => {
    const [next, items] = await run([name, key, cursor, "COUNT", PAGE]);
    return [rowsOf(items), next !== "0" && next];
  };

async function newestEntries(run, key, before = "+") {
  const entries = await run(["XREVRANGE", key, before, "-", "COUNT", PAGE]);
  const rows = entries.map(([id, fields]) => [
    id,
    pairs(fields)
      .map((pair) => pair.join(": "))
      .join("\n"),
  ]);
  return [rows, rows.length === PAGE && `(${rows.at(-1)[0]}`];
}

const summed = (label, [name, ...options], columns = ["Property", "#Value"]) => ({
  label,
  columns,
  read: async (run, key) => [pairs(await run([name, key, ...options]))],
});

export const TYPES = {
  string: { label: "string", length: "STRLEN" },
  "ReJSON-RL": { label: "JSON" },
  list: {
    label: "list",
    length: "LLEN",
    columns: ["Index", "Element"],
    read: ranged("LRANGE", [], (items, from) => items.map((item, at) => [from + at, item])),
  },
  hash: { label: "hash", length: "HLEN", columns: ["Field", "Value"], read: scanned("HSCAN", pairs) },
  set: {
    label: "set",
    length: "SCARD",
    columns: ["Member"],
    read: scanned("SSCAN", (items) => items.map((item) => [item])),
  },
  zset: {
    label: "sorted set",
    length: "ZCARD",
    columns: ["Member", "#Score"],
    read: ranged("ZRANGE", ["WITHSCORES"], pairs),
  },
  stream: { label: "stream", length: "XLEN", columns: ["ID", "Fields"], read: newestEntries },
  "MBbloom--": summed("Bloom filter", ["BF.INFO"]),
  MBbloomCF: summed("cuckoo filter", ["CF.INFO"]),
  "CMSk-TYPE": summed("count-min sketch", ["CMS.INFO"]),
  "TopK-TYPE": summed("Top-K", ["TOPK.LIST", "WITHCOUNT"], ["Item", "#Count"]),
  "TDIS-TYPE": summed("t-digest", ["TDIGEST.INFO"]),
};

export const labelOf = (type) => TYPES[type]?.label ?? "";
