//! The values that examples find at the key `k`: every type, and each of its parts that can grow.

use crate::world::{Storage, World};

/// A kind of value.
pub struct Subject {
    pub name: &'static str,
    /// The sections of examples.txt that it runs.
    pub sections: &'static [&'static str],
    /// What grows, as examples name it.
    pub grows: &'static [&'static str],
    /// The smaller of its two sizes.
    pub size: usize,
    /// The smaller size of a value that is still short at ten times that.
    pub short_size: Option<usize>,
    pub can_have_pages: bool,
    /// A change writes to several chunks, which it allocates or copies. How many is up to chance.
    pub has_scattered_cells: bool,
    /// Creates the value, with this size.
    pub fill: fn(&mut World, usize),
    /// Commands that change the value at `{key}`, and leave its size as it is.
    pub change: &'static [&'static str],
}

const BATCH: usize = 200;

/// The entries, and the pending ones, of a stream in which something else grows.
const FEW_ENTRIES: usize = 40;
const FEW_PENDING: usize = 4;

pub const STRING: Subject = Subject {
    name: "string",
    sections: &["string", "key"],
    grows: &["value", "string"],
    size: 1000,
    short_size: Some(10),
    can_have_pages: false,
    has_scattered_cells: false,
    fill: |world, size| world.run_with("SET k", &[world.member(0).repeat(size)]),
    change: &["SETRANGE {key} 0 {i}"],
};

const LIST: Subject = Subject {
    name: "list",
    sections: &["key", "list"],
    grows: &["value"],
    short_size: Some(5),
    can_have_pages: true,
    fill: |world, size| add(world, "RPUSH k", size, |world, n| vec![world.member(n)]),
    change: &["LSET {key} 1 {i}"],
    ..STRING
};

const HASH: Subject = Subject {
    name: "hash",
    sections: &["key", "hash"],
    fill: |world, size| add(world, "HSET k", size, |world, n| vec![world.member(n), "1".into()]),
    change: &["HINCRBY {key} @0 1"],
    ..LIST
};

const SET: Subject = Subject {
    name: "set",
    sections: &["key", "set"],
    fill: |world, size| add(world, "SADD k", size, |world, n| vec![world.member(n)]),
    change: &["SREM {key} @0", "SADD {key} @0"],
    ..LIST
};

const SORTED_SET: Subject = Subject {
    name: "sorted set",
    sections: &["key", "sorted set"],
    // Its directories have an entry for several hundred members.
    size: 3000,
    fill: |world, size| add(world, "ZADD k", size, |world, n| vec![n.to_string(), world.member(n)]),
    change: &["ZINCRBY {key} -1 @0"],
    ..LIST
};

const STREAM: Subject = Subject {
    name: "stream",
    sections: &["key", "stream", "long stream"],
    short_size: None,
    fill: |world, size| stream(world, size, FEW_PENDING),
    change: &["XCLAIM {key} g c 0 1-1 RETRYCOUNT {i} JUSTID"],
    ..LIST
};

const STREAM_PART: Subject =
    Subject { sections: &["key", "stream"], size: 100, can_have_pages: false, ..STREAM };

const JSON: Subject = Subject {
    name: "JSON object",
    sections: &["key", "json", "json object"],
    grows: &["value"],
    short_size: Some(4),
    fill: |world, size| {
        let members: Vec<_> = (0..size).map(|n| format!(r#""{}":1"#, world.member(n))).collect();
        json(world, &format!("{{{}}}", members.join(",")));
    },
    change: &["JSON.NUMINCRBY {key} $.n 1"],
    ..STRING
};

const SKETCH: Subject = Subject { grows: &["value"], short_size: None, ..STRING };

const CELLS: Subject = Subject { has_scattered_cells: true, ..SKETCH };

pub const SUBJECTS: &[Subject] = &[
    STRING,
    Subject {
        name: "HyperLogLog",
        sections: &["hyperloglog"],
        size: 100,
        short_size: Some(50),
        fill: |world, size| {
            add(world, "PFADD k", size, |_, n| vec![n.to_string()]);
            if world.storage != Storage::Short {
                world.run("PFDEBUG TODENSE k");
            }
        },
        change: &["PFADD {key} changed-{i}"],
        ..STRING
    },
    LIST,
    Subject {
        name: "list of similar payloads",
        sections: &["payloads"],
        short_size: None,
        can_have_pages: false,
        fill: |world, size| {
            add(world, "RPUSH k", size, |_, n| vec![format!("{}{n:07}}}", "x".repeat(1000))]);
        },
        ..LIST
    },
    HASH,
    Subject {
        name: "hash with expiry",
        fill: |world, size| {
            (HASH.fill)(world, size);
            for first in (0..size).step_by(BATCH) {
                let fields: Vec<_> = (first..size).take(BATCH).map(|n| world.member(n)).collect();
                let head = format!("HEXPIRE k {} FIELDS {}", 100_000 + first, fields.len());
                world.run_with(&head, &fields);
            }
        },
        ..HASH
    },
    SET,
    Subject {
        name: "set of integers",
        sections: &["key", "integers"],
        // So that both sizes are hash tables.
        size: 2000,
        can_have_pages: false,
        short_size: Some(40),
        fill: |world, size| add(world, "SADD k", size, |_, n| vec![n.to_string()]),
        change: &["SREM {key} 0", "SADD {key} 0"],
        ..SET
    },
    SORTED_SET,
    Subject {
        name: "sorted set with equal scores",
        sections: &["equal scores"],
        fill: |world, size| {
            add(world, "ZADD k", size, |world, n| vec!["0".into(), world.member(n)]);
        },
        change: &["ZREM {key} @0", "ZADD {key} 0 @0"],
        ..LIST
    },
    Subject {
        name: "places",
        sections: &["geo"],
        // A grid with a kilometre between neighbours.
        fill: |world, size| {
            add(world, "GEOADD k", size, |world, n| {
                let degrees = |steps: usize| format!("{}.{:02}", 10 + steps / 100, steps % 100);
                vec![degrees(n % 100), degrees(n / 100), world.member(n)]
            });
        },
        change: &["ZINCRBY {key} 1 @0"],
        ..LIST
    },
    STREAM,
    Subject {
        name: "stream's pending entries",
        sections: &["key", "stream"],
        grows: &["value", "pending"],
        fill: |world, size| stream(world, size, size),
        ..STREAM
    },
    Subject {
        name: "stream's consumers",
        grows: &["value", "consumers"],
        fill: |world, size| {
            stream(world, FEW_ENTRIES, FEW_PENDING);
            world.run_each(size, |n| format!("XGROUP CREATECONSUMER k g consumer-{n}"));
        },
        ..STREAM_PART
    },
    Subject {
        name: "stream's groups",
        grows: &["value", "groups"],
        fill: |world, size| {
            stream(world, FEW_ENTRIES, FEW_PENDING);
            world.run_each(size, |n| format!("XGROUP CREATE k group-{n} $"));
        },
        ..STREAM_PART
    },
    Subject {
        name: "stream's producers",
        grows: &["value", "producers"],
        fill: |world, size| {
            stream(world, FEW_ENTRIES, FEW_PENDING);
            world.run_each(size, |n| format!("XIDMPRECORD k producer-{n} message 1-1"));
        },
        ..STREAM_PART
    },
    JSON,
    Subject {
        name: "JSON array",
        sections: &["key", "json", "json array"],
        fill: |world, size| {
            let items: Vec<_> = (0..size).map(|n| format!(r#""{}""#, world.member(n))).collect();
            json(world, &format!("[{}]", items.join(",")));
        },
        ..JSON
    },
    Subject {
        name: "Bloom filter",
        sections: &["key", "bloom"],
        fill: |world, size| sketch(world, &format!("BF.RESERVE k 0.01 {size}00"), "BF.MADD k"),
        change: &["BF.ADD {key} changed-{i}"],
        ..CELLS
    },
    Subject {
        name: "cuckoo filter",
        sections: &["key", "cuckoo"],
        fill: |world, size| sketch(world, &format!("CF.RESERVE k {size}00"), "CF.INSERT k ITEMS"),
        change: &["CF.ADD {key} changed-{i}"],
        ..CELLS
    },
    Subject {
        name: "count-min sketch",
        sections: &["key", "count-min"],
        fill: |world, size| {
            world.run(&format!("CMS.INITBYDIM k {size}0 3"));
            add(world, "CMS.INCRBY k", BATCH, |_, n| vec![n.to_string(), "1".into()]);
        },
        change: &["CMS.INCRBY {key} changed 1"],
        ..CELLS
    },
    Subject {
        name: "top-k sketch",
        sections: &["key", "top-k"],
        fill: |world, size| sketch(world, &format!("TOPK.RESERVE k 5 {size}0 3 0.9"), "TOPK.ADD k"),
        change: &["TOPK.ADD {key} changed"],
        ..CELLS
    },
    Subject {
        name: "t-digest",
        sections: &["t-digest"],
        size: 100,
        fill: |world, size| {
            world.run(&format!("TDIGEST.CREATE k COMPRESSION {size}"));
            add(world, "TDIGEST.ADD k", size * 7, |_, n| vec![n.to_string()]);
        },
        change: &["TDIGEST.ADD {key} 1"],
        ..SKETCH
    },
    Subject {
        name: "time series",
        sections: &["key", "time series"],
        // A tenth of it fills one block, so all sizes have as many samples in their growing blocks.
        size: 5120,
        can_have_pages: true,
        fill: |world, size| {
            if world.storage == Storage::Whole {
                // By default, a series gets pages from a few KiB on.
                world.run("CONFIG SET page-size 1048576");
            }
            world.run("TS.CREATE k DUPLICATE_POLICY SUM LABELS name k");
            // These hardly compress, so the smaller size already fills several pages.
            fn value(n: usize) -> String {
                (n as f64).sin().to_string()
            }
            let sample = |_: &World, n: usize| vec!["k".into(), n.to_string(), value(n)];
            add(world, "TS.MADD", size + FEW_ENTRIES, sample);
        },
        change: &["TS.INCRBY {key} 1 TIMESTAMP 99999"],
        ..SKETCH
    },
    Subject {
        name: "vector set",
        sections: &["key", "vector set"],
        // A smaller one is searched without its graph.
        size: 1100,
        fill: |world, size| {
            world.run_each(size, |n| {
                let vector = [7, 11, 13].map(|step| (n * n * step % 1009).to_string()).join(" ");
                format!("VADD k VALUES 3 {vector} e{n} NOQUANT M 4 EF 8 SETATTR {{}}")
            });
        },
        change: &["VSETATTR {key} e0 [{i}]"],
        ..CELLS
    },
    Subject {
        name: "many time series",
        sections: &["labels"],
        size: 100,
        fill: |world, size| {
            world.run("TS.ADD k 1 1 LABELS all yes");
            world.run_each(size, |n| format!("TS.ADD series:{n} 1 1 LABELS all yes number {n}"));
            world.run("TS.QUERYINDEX number=1");
        },
        change: &["TS.INCRBY {key} 1 TIMESTAMP 1"],
        ..SKETCH
    },
    Subject {
        name: "suggestions",
        sections: &["key", "suggestions"],
        size: 200,
        fill: |world, size| {
            let members: Vec<_> = (0..size).map(|n| world.member(n)).collect();
            world.run_each(size, |n| format!("FT.SUGADD k {} 1", members[n]));
        },
        change: &["FT.SUGADD {key} @0 1 INCR"],
        ..SKETCH
    },
    Subject {
        name: "search index",
        sections: &["search"],
        size: 100,
        fill: |world, size| {
            world.run(
                "FT.CREATE index PREFIX 1 doc: SCHEMA n NUMERIC SORTABLE tag TAG text TEXT \
                 v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2",
            );
            world.run_each(size, |n| format!("HSET doc:{n} n {n} tag t{n} text w{n} v abcd"));
            world.run_each(size, |n| format!("FT.DICTADD words w{n}"));
            world.run("FT.SEARCH index w1");
        },
        change: &["HSET doc:0 n {i}"],
        ..SKETCH
    },
];

/// Calls `head` with the arguments of `size` elements, in batches.
fn add(world: &mut World, head: &str, size: usize, element: fn(&World, usize) -> Vec<String>) {
    for first in (0..size).step_by(BATCH) {
        let elements: Vec<_> = (first..size).take(BATCH).flat_map(|n| element(world, n)).collect();
        world.run_with(head, &elements);
    }
}

/// The entries 1-1, 2-1 and so on, of which the first are pending for consumer `c` of group `g`.
fn stream(world: &mut World, entries: usize, pending: usize) {
    let value = world.member(0);
    world.run_each(entries, |n| format!("XADD k {}-1 f {value}", n + 1));
    world.run("XGROUP CREATE k g 0");
    world.run(&format!("XREADGROUP GROUP g c COUNT {pending} STREAMS k >"));
    world.run("XGROUP SETID k g $");
}

fn json(world: &mut World, large: &str) {
    let rest = r#""n":1,"yes":true,"text":"a","list":[1,2,3],"object":{"a":1}"#;
    world.run_with("JSON.SET k $", &[format!(r#"{{{rest},"large":{large}}}"#)]);
}

/// Cells are allocated on first use, so a batch of items follows the creation.
fn sketch(world: &mut World, creation: &str, addition: &str) {
    world.run(creation);
    add(world, addition, BATCH, |_, n| vec![n.to_string()]);
}
