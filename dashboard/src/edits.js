// The changes that the key browser offers for each type, as properties of <Change>.
// A change that overwrites data first checks that the data is still what the page shows.

export const JSON_FORMAT = ["INDENT", "  ", "NEWLINE", "\n", "SPACE", " "];

/** An edit sends the old and the new value in one request, which the server limits to 4 MiB. */
export const MAX_EDITED_BYTES = 1024 * 1024;

/** For each type: the fields of its first element, and the command that adds one. */
export const ADDITIONS = {
  string: [["Value"], (key, value) => ["SET", key, value]],
  "ReJSON-RL": [["Document"], (key, document) => ["JSON.SET", key, "$", document]],
  list: [["Element"], (key, element) => ["RPUSH", key, element]],
  hash: [["Field", "Value"], (key, field, value) => ["HSETNX", key, field, value]],
  set: [["Member"], (key, member) => ["SADD", key, member]],
  zset: [["Member", "Score"], (key, member, score) => ["ZADD", key, "NX", score.trim(), member]],
  stream: [["Field", "Value"], (key, field, value) => ["XADD", key, "*", field, value]],
};

const add = (type) => (key) => {
  const [names, command] = ADDITIONS[type];
  return {
    label: "Add",
    fields: Object.fromEntries(names.map((name) => [name, ""])),
    request: (...values) => ({
      words: command(key, ...values),
      addsTo: key,
      ifZero: `This ${names[0].toLowerCase()} already exists.`,
    }),
  };
};

const replace = (name, key, read, expected, write) => ({
  label: "Edit",
  fields: { [name]: expected },
  request: (value) => ({ key, read, expected, writes: [write(value)] }),
});

const remove = (request) => ({ label: "Remove", question: "Remove this element?", request });

/** The typed TTL. Zero or less would delete the data. */
export function ttlSeconds(typed) {
  if (!/^[1-9]\d*$/.test(typed.trim())) throw new Error("The TTL must be a whole number of seconds, at least 1.");
  return typed.trim();
}

const FIELD_TTL = "Seconds (empty for no TTL)";

const expireField = (key, field, ttlMs) => ({
  label: "TTL",
  title: "Set the field's TTL",
  fields: { [FIELD_TTL]: ttlMs < 0 ? "" : String(Math.ceil(ttlMs / 1000)) },
  request: (typed) => ({
    words: [...(typed.trim() ? ["HEXPIRE", key, ttlSeconds(typed)] : ["HPERSIST", key]), "FIELDS", 1, field],
    ifMissing: "This field no longer exists.",
  }),
});

/** Redis cannot remove by index, so the element is replaced by a unique marker, which is removed. */
function removeAt(key, index, expected) {
  const marker = `removed-${crypto.getRandomValues(new Uint32Array(4)).join("-")}`;
  const writes = [
    ["LSET", key, index, marker],
    ["LREM", key, 1, marker],
  ];
  return { key, read: ["LINDEX", key, index], expected, writes };
}

/** A value that is too large to send back is removed unchecked. */
function removeField(key, field, expected) {
  const words = ["HDEL", key, field];
  return expected.length > MAX_EDITED_BYTES
    ? { words }
    : { key, read: ["HGET", key, field], expected, writes: [words] };
}

export const EDITS = {
  string: {
    replace: (key, old) => replace("Value", key, ["GET", key], old, (value) => ["SET", key, value, "KEEPTTL"]),
  },
  "ReJSON-RL": {
    replace: (key, old) =>
      replace("Document", key, ["JSON.GET", key, ...JSON_FORMAT], old, (value) => ["JSON.SET", key, "$", value]),
  },
  list: {
    add: add("list"),
    ofRow: (key, [index, old]) => [
      replace("Element", key, ["LINDEX", key, index], old, (value) => ["LSET", key, index, value]),
      remove(() => removeAt(key, index, old)),
    ],
  },
  hash: {
    add: add("hash"),
    ofRow: (key, [field, old, ttlMs]) => [
      replace("Value", key, ["HGET", key, field], old, (value) => [
        "HSETEX",
        key,
        "KEEPTTL",
        "FIELDS",
        1,
        field,
        value,
      ]),
      expireField(key, field, ttlMs),
      remove(() => removeField(key, field, old)),
    ],
  },
  set: {
    add: add("set"),
    ofRow: (key, [member]) => [remove(() => ({ words: ["SREM", key, member] }))],
  },
  zset: {
    add: add("zset"),
    ofRow: (key, [member, old]) => [
      replace("Score", key, ["ZSCORE", key, member], old, (score) => ["ZADD", key, score.trim(), member]),
      remove(() => ({ words: ["ZREM", key, member] })),
    ],
  },
  stream: {
    add: add("stream"),
    ofRow: (key, [id]) => [remove(() => ({ words: ["XDEL", key, id] }))],
  },
};
