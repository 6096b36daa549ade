//! Random queries give what a plain scan of the keys gives, under writes, expiry, transactions,
//! compaction, crashes and failovers.
//!
//! `FERRIC_TEST_SEED=7 FERRIC_TEST_ROUNDS=10` runs other, and more, histories.

use fastrand::Rng;
use ferric_test_support::seeds;

use super::*;

const STEPS: usize = 250;
const WORDS: [&str; 5] = ["red", "green", "blue", "cyan", "pink"];

/// The indexes, each with the type of its keys.
const INDEXES: [(&str, &str, &str); 2] = [
    ("h", "hash", "ON HASH PREFIX 1 d: SCHEMA tag TAG n NUMERIC body TEXT v"),
    (
        "j",
        "ReJSON-RL",
        "ON JSON PREFIX 1 d: SCHEMA $.tag AS tag TAG $.n AS n NUMERIC $.body AS body TEXT $.v AS v",
    ),
];

/// The fields of a key. The vector is a function of `v`.
struct Fields {
    key: String,
    tag: Option<String>,
    n: Option<i64>,
    body: Option<String>,
    v: Option<f32>,
}

enum Query {
    Tag(&'static str),
    Range(i64, i64),
    Word(&'static str),
    Not(Box<Query>),
    And(Box<[Query; 2]>),
    Or(Box<[Query; 2]>),
}

impl Query {
    fn random(rng: &mut Rng, depth: u32) -> Query {
        let pair = |rng: &mut Rng| Box::new([(); 2].map(|()| Query::random(rng, depth - 1)));
        match rng.u8(..if depth == 0 { 3 } else { 6 }) {
            0 => Query::Tag(word(rng)),
            1 => Query::Range(rng.i64(0..5), rng.i64(4..12)),
            2 => Query::Word(word(rng)),
            3 => Query::Not(Box::new(Query::random(rng, depth - 1))),
            4 => Query::And(pair(rng)),
            _ => Query::Or(pair(rng)),
        }
    }

    fn text(&self) -> String {
        match self {
            Query::Tag(tag) => format!("@tag:{{{tag}}}"),
            Query::Range(min, max) => format!("@n:[{min} {max}]"),
            Query::Word(word) => format!("@body:{word}"),
            Query::Not(query) => format!("-({})", query.text()),
            Query::And(both) => format!("({}) ({})", both[0].text(), both[1].text()),
            Query::Or(both) => format!("({}) | ({})", both[0].text(), both[1].text()),
        }
    }

    fn matches(&self, fields: &Fields) -> bool {
        match self {
            Query::Tag(tag) => fields.tag.as_deref() == Some(tag),
            Query::Range(min, max) => fields.n.is_some_and(|n| (*min..=*max).contains(&n)),
            Query::Word(word) => fields.body.as_ref().is_some_and(|body| body.contains(word)),
            Query::Not(query) => !query.matches(fields),
            Query::And(both) => both.iter().all(|query| query.matches(fields)),
            Query::Or(both) => both.iter().any(|query| query.matches(fields)),
        }
    }
}

fn word(rng: &mut Rng) -> &'static str {
    WORDS[rng.usize(..WORDS.len())]
}

/// Four letters, which are also a 32-bit float.
fn vector(rng: &mut Rng) -> (String, f32) {
    let letters = [rng.lowercase(), rng.lowercase(), rng.lowercase(), 'A'];
    (String::from_iter(letters), f32::from_le_bytes(letters.map(|it| it as u8)))
}

fn random_write(rng: &mut Rng) -> String {
    let key =
        |rng: &mut Rng| format!("{}:{}", if rng.u8(..8) == 0 { "x" } else { "d" }, rng.u8(..24));
    let (key, other, n, (letters, v)) = (key(rng), key(rng), rng.u8(..12), vector(rng));
    let (tag, body) = (word(rng), format!("{},{}", word(rng), word(rng)));
    // Whole seconds, so that a check can tell whether anything has expired while it ran.
    let expiry_ms = (now_ms() / 1000 + rng.u64(1..9)) * 1000;
    let field = ["tag", "n", "body", "v"][rng.usize(..4)];
    match rng.u8(..22) {
        0..5 => format!("HSET {key} tag {tag} n {n} body {body} v {letters}"),
        5..9 => format!(r#"JSON.SET {key} $ {{"tag":"{tag}","n":{n},"body":"{body}","v":[{v}]}}"#),
        9 => format!("HINCRBY {key} n 1"),
        10 => format!("HDEL {key} {field}"),
        11 => format!("JSON.NUMINCRBY {key} $.n 1"),
        12 => format!("JSON.DEL {key} $.{field}"),
        // Large enough to be changed by deltas.
        13 => format!("HSET {key} padding {}", "x".repeat(20_000)),
        14 => format!("PEXPIREAT {key} {expiry_ms}"),
        15 => format!("HPEXPIREAT {key} {expiry_ms} FIELDS 1 {field}"),
        16 => format!("PERSIST {key}"),
        17 => format!("RENAME {key} {other}"),
        18 => format!("COPY {key} {other} REPLACE"),
        19 => format!("MOVE {key} 1"),
        20 => format!("SET {key} text"),
        _ => format!("DEL {key}"),
    }
}

/// Reads the keys of a type without any index.
fn scan(store: &mut Store, key_type: &str) -> Vec<Fields> {
    let mut found = Vec::new();
    for key in items(&store.ask("KEYS d:*")).iter().map(text) {
        if store.say(&format!("TYPE {key}")) != key_type {
            continue;
        }
        let [tag, n, body, v] = ["tag", "n", "body", "v"].map(|field| {
            let value = match key_type {
                "hash" => store.say(&format!("HGET {key} {field}")),
                _ => store.say(&format!("JSON.GET {key} $.{field}")).replace(['[', ']', '"'], ""),
            };
            Some(value).filter(|value| !matches!(&**value, "" | "nil"))
        });
        let v = v.map(|v| match v.as_bytes().try_into() {
            Ok(letters) if key_type == "hash" => f32::from_le_bytes(letters),
            _ => v.parse().expect("a number"),
        });
        found.push(Fields { key, tag, n: n.map(|n| n.parse().expect("a number")), body, v });
    }
    found
}

/// Compares a random query with a scan. If `writes` is not empty, the query follows them in a
/// transaction. Returns the number of hits.
fn check(store: &mut Store, rng: &mut Rng, writes: &[String]) -> usize {
    let (name, key_type, _) = INDEXES[rng.usize(..INDEXES.len())];
    let (filter, nearest) = (Query::random(rng, 2), rng.bool().then(|| vector(rng)));
    let knn = if nearest.is_some() { "=>[KNN 3 @v $v AS distance]" } else { "" };
    let (query, letters) =
        (format!("({}){knn}", filter.text()), nearest.clone().unwrap_or_default().0);
    let options = format!("RETURN 1 n LIMIT 0 99 DIALECT 2 PARAMS 2 v {letters}");
    let args: Vec<&str> =
        ["FT.SEARCH", name, &query].into_iter().chain(options.split(' ')).collect();
    let args: Vec<&[u8]> = args.iter().map(|it| it.as_bytes()).collect();
    let second = || (now_ms() - 1) / 1000;
    let began = second();
    let reply = if writes.is_empty() {
        store.ask_with(&args)
    } else {
        store.say("MULTI");
        writes.iter().for_each(|write| _ = store.say(write));
        store.ask_with(&args);
        items(&store.ask("EXEC"))[writes.len()].clone()
    };
    let mut expected = scan(store, key_type);
    if second() != began {
        return check(store, rng, &[]);
    }
    expected.retain(|fields| filter.matches(fields));
    let mut allowed = expected.len();
    if let Some((_, origin)) = nearest {
        let distance = |fields: &Fields| fields.v.map(|v| (v - origin).abs());
        expected.retain(|fields| fields.v.is_some());
        expected.sort_by(|a, b| distance(a).partial_cmp(&distance(b)).expect("numbers"));
        // Copies have the same vector, and any of them may be chosen.
        let farthest = expected.get(2).or(expected.last()).and_then(distance);
        expected.retain(|fields| distance(fields) <= farthest);
        allowed = expected.len().min(3);
    }
    let row = |it: &Fields| format!("{} {}", it.key, it.n.map_or("".into(), |n| format!("n {n}")));
    let expected: Vec<String> = expected.iter().map(row).collect();
    let rows = items(&reply)[1..].chunks(2).map(|it| format!("{} {}", text(&it[0]), text(&it[1])));
    let rows: std::collections::BTreeSet<String> = rows.collect();
    assert!(
        rows.len() == allowed && rows.iter().all(|row| expected.contains(row)),
        "{name} {query}: {rows:?}, but a scan gives {expected:?}"
    );
    assert_eq!(text(&items(&reply)[0]), allowed.to_string(), "{name} {query}");
    allowed
}

fn create_indexes(group: &mut Group) {
    for (name, _, schema) in INDEXES {
        let vector = "VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2";
        assert_eq!(group.leader.say(&format!("FT._CREATEIFNX {name} {schema} {vector}")), "OK");
    }
    group.commit();
}

/// Returns the number of hits, and of crashes after which the indexes were not rebuilt.
fn run(mut group: Group, rng: &mut Rng) -> (usize, usize) {
    let (mut hits, mut reused) = (0, 0);
    create_indexes(&mut group);
    for _ in 0..STEPS {
        let writes: Vec<String> = (0..rng.u8(1..5)).map(|_| random_write(rng)).collect();
        match rng.u8(..60) {
            0..20 => writes.iter().for_each(|write| _ = group.leader.say(write)),
            20..26 => _ = group.leader.exec(&writes.join("; ")),
            26..32 => hits += check(&mut group.leader, rng, &writes),
            32..46 => hits += check(&mut group.leader, rng, &[]),
            46..52 => thread::sleep(Duration::from_millis(rng.u64(..3000))),
            // Long enough for the indexes to be saved.
            52 => thread::sleep(Duration::from_secs(31)),
            53 => group.compact(),
            54 if rng.bool() => _ = group.leader.say("SWAPDB 0 1"),
            54 => {
                group
                    .leader
                    .say(["FLUSHDB", "FT.DROPINDEX h", "FT.DROPINDEX j DD"][rng.usize(..3)]);
                create_indexes(&mut group);
            }
            _ => {
                // The index gets writes that the crash may take back.
                writes.iter().for_each(|write| _ = group.leader.say(write));
                hits += check(&mut group.leader, rng, &[]);
                let crash = if rng.bool() { Group::crash } else { Group::crash_at_once };
                crash(&mut group, rng.u64(..));
                hits += (0..4).map(|_| check(&mut group.leader, rng, &[])).sum::<usize>();
                reused += usize::from(group.leader.scans() == 0);
            }
        }
        if rng.u8(..4) > 0 {
            group.commit();
        }
    }
    (hits, reused)
}

fn run_seeds(group: impl Fn() -> Group) {
    for seed in seeds(3) {
        println!("seed {seed}");
        let _simulation = Simulation::start(seed);
        let (hits, reused) = run(group(), &mut Rng::with_seed(seed));
        assert!(hits > 50 && reused > 0, "the history is trivial: {hits} hits, {reused} reuses");
    }
}

#[test]
#[ignore = "slow"]
fn queries_match_a_scan_through_crashes() {
    run_seeds(|| Group::single(open));
}

#[test]
#[ignore = "slow"]
fn queries_match_a_scan_through_failovers() {
    run_seeds(Group::replicated);
}
