//! The data and commands of the mix.
//!
//! In a template, `K` is a key of the family, `KEYS` all keys of a step, `V` a value of the family's
//! size, and `#` the number of an element, also within a word. No command adds much to the data.

/// Keys of one type and size.
pub(super) struct Family {
    pub name: &'static str,
    /// Its part of all data.
    pub percent: usize,
    /// Of each key; 0 for one key with all of the family's data, which gets pages.
    pub elements: usize,
    pub value_bytes: usize,
    /// Creates a key, unless it is empty.
    pub create: &'static str,
    /// Adds an element.
    pub add: &'static str,
    pub commands: &'static [&'static str],
}

const fn family(
    name: &'static str,
    (percent, elements, value_bytes): (usize, usize, usize),
    (create, add): (&'static str, &'static str),
    commands: &'static [&'static str],
) -> Family {
    Family { name, percent, elements, value_bytes, create, add, commands }
}

const HASH: &[&str] = &["HGETALL K", "HSET K f# V", "HINCRBY K n 1", "HEXPIRE K 9000 FIELDS 1 f#"];
const LIST: &[&str] = &["LRANGE K 0 -1", "LSET K # V", "LMOVE K K LEFT RIGHT", "SORT K ALPHA"];
const SET: &[&str] = &["SMEMBERS K", "SADD K m#", "SREM K m#", "SUNION KEYS", "SRANDMEMBER K -9"];

pub(super) const INDEX: &str = "FT.CREATE docs PREFIX 1 doc: SCHEMA n NUMERIC";

#[rustfmt::skip]
pub(super) const FAMILIES: &[Family] = &[
    family("string", (50, 1, 12_000), ("", "SET K V"),
        &["GET K", "MGET KEYS", "SET K V", "SETRANGE K 5 abc", "EXPIRE K 9000", "GETEX K EX 9000"]),
    family("bitmap", (18, 1, 200_000), ("", "SET K V"),
        &["SETBIT K 77 1", "GETBIT K 9", "BITFIELD K INCRBY u8 0 1", "GET K"]),
    family("key", (1, 1, 3_000), ("", "SET K V"),
        &["DUMP K", "COPY K copy REPLACE", "PERSIST K", "EXISTS KEYS", "SCAN 0", "PUBLISH K V"]),
    family("hash", (3, 10, 4_000), ("", "HSET K f# V"), HASH),
    family("list", (2, 10, 4_000), ("", "RPUSH K V"), LIST),
    family("set", (1, 10, 4_000), ("", "SADD K V"), SET),
    family("zset", (1, 10, 4_000), ("", "ZADD K # V"),
        &["ZRANGE K 0 -1 WITHSCORES", "ZINCRBY K 1 m#", "ZUNIONSTORE union 1 K"]),
    family("stream", (1, 10, 4_000), ("", "XADD K * f V"),
        &["XRANGE K - +", "XADD K MAXLEN 10 * f V", "XREAD STREAMS K 0"]),
    family("geo", (1, 10, 4_000), ("", "GEOADD K # # V"),
        &["GEOSEARCH K FROMLONLAT 5 5 BYRADIUS 900 km ASC", "GEOADD K 1 # m"]),
    family("json", (1, 10, 4_000), (r#"JSON.SET K $ {"n":0}"#, r#"JSON.SET K $.f# "V""#),
        &["JSON.GET K", "JSON.NUMINCRBY K $.n 1", "JSON.MGET KEYS $.f1"]),
    family("hll", (1, 1, 12_000), ("PFADD K a", "PFDEBUG TODENSE K"), &["PFADD K V", "STRLEN K"]),
    family("bloom", (1, 1, 100_000), ("BF.RESERVE K 0.01 75000", "BF.ADD K a"),
        &["BF.ADD K m#", "BF.EXISTS K a"]),
    family("sketch", (1, 1, 100_000), ("CMS.INITBYDIM K 5000 5", "CMS.INCRBY K a 1"),
        &["CMS.INCRBY K a 1", "CMS.QUERY K a"]),
    family("doc", (7, 1, 100_000), ("", "HSET K n 1 body V"), &[
        "HINCRBY K n 1",
        "FT.SEARCH docs * LIMIT 0 300 TIMEOUT 60000",
        "FT.AGGREGATE docs * LOAD 1 body WITHCURSOR MAXIDLE 1000 TIMEOUT 60000",
    ]),
    family("paged-hash", (5, 0, 8_000), ("", "HSET K f# V"), HASH),
    family("paged-list", (6, 0, 8_000), ("", "RPUSH K V"), LIST),
];

impl Family {
    /// The number of its keys, and of the elements of each, in a store of this size.
    pub(super) fn shape(&self, data_bytes: usize) -> (usize, usize) {
        let total = data_bytes / 100 * self.percent / self.value_bytes;
        total.checked_div(self.elements).map_or((1, total), |keys| (keys.max(1), self.elements))
    }
}
