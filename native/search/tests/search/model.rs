//! Random queries under random changes, compared with a plain scan.
//!
//! The same documents are also split between two indexes, whose merged hits must be the same.

use std::collections::BTreeMap;

use fastrand::Rng;
use ferric_search::{Context, Reply, Stamp};
use ferric_test_support::seeds;

use crate::support::{CONTEXT, Fixture, arguments, slices};

const SCHEMA: &str = "SCHEMA g TAG INDEXMISSING n NUMERIC t TEXT l GEO u NUMERIC \
    u AS w TEXT NOINDEX v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2";
const TAGS: [&str; 6] = ["ab", "abc", "bc", "c-d", "x", "xab"];

/// Words with their stems.
const WORDS: [(&str, &str); 7] = [
    ("walk", "walk"),
    ("walks", "walk"),
    ("walking", "walk"),
    ("talk", "talk"),
    ("talked", "talk"),
    ("cat", "cat"),
    ("cats", "cat"),
];

/// Kilometers in a degree of a great circle.
const DEGREE_KM: f64 = 111.226;

struct Model {
    tags: Option<Vec<&'static str>>,
    number: Option<i32>,
    words: Vec<(&'static str, &'static str)>,
    /// On the equator.
    longitude: Option<i32>,
    /// Unique, with five digits, so that it sorts alike as number and as text.
    serial: u32,
    vector: Option<[f32; 2]>,
    expires_at_ms: Option<u64>,
}

impl Model {
    fn random(random: &mut Rng, step: u32) -> Model {
        Model {
            tags: maybe(random, |random| {
                (0..random.u8(1..4)).map(|_| pick(random, &TAGS)).collect()
            }),
            number: maybe(random, |random| random.i32(-9..9)),
            words: (0..random.u8(..6)).map(|_| pick(random, &WORDS)).collect(),
            longitude: maybe(random, |random| random.i32(-9..9)),
            serial: random.u32(10..99) * 1000 + step,
            // The fraction is unique, so no two distances from a whole point are equal.
            vector: maybe(random, |random| [random.u8(..3).into(), step as f32 / 1024.0]),
            expires_at_ms: (random.u8(..4) == 0).then(|| u64::from(step) + random.u64(..50)),
        }
    }

    fn fields(&self) -> String {
        let words: Vec<_> = self.words.iter().map(|(word, _)| *word).collect();
        let fields = [
            Some(format!("u {} t `{}`", self.serial, words.join(" the, ").to_uppercase())),
            self.tags.as_ref().map(|tags| format!("g `{}`", tags.join(", "))),
            self.number.map(|number| format!("n {number}")),
            self.longitude.map(|longitude| format!("l {longitude},0")),
            self.vector.map(|[x, y]| format!("v V:{x},{y}")),
        ];
        fields.into_iter().flatten().collect::<Vec<_>>().join(" ")
    }

    fn has_tag(&self, accepts: impl Fn(&str) -> bool) -> bool {
        self.tags.iter().flatten().any(|tag| accepts(tag))
    }

    /// From the origin.
    fn distance(&self) -> Option<f64> {
        self.vector.map(|[x, y]| f64::from(x * x + y * y))
    }
}

fn maybe<T>(random: &mut Rng, value: impl FnOnce(&mut Rng) -> T) -> Option<T> {
    (random.u8(..5) > 0).then(|| value(random))
}

fn pick<T: Copy>(random: &mut Rng, items: &[T]) -> T {
    items[random.usize(..items.len())]
}

type Condition = (String, Box<dyn Fn(&Model) -> bool>);

fn condition(text: String, holds: impl Fn(&Model) -> bool + 'static) -> Condition {
    (text, Box::new(holds))
}

/// A negated word stands only for itself, and not for its other forms.
fn random_leaf(random: &mut Rng, stems: bool) -> Condition {
    let (tag, other_tag) = (pick(random, &TAGS), pick(random, &TAGS));
    let ((word, stem), (next, _)) = (pick(random, &WORDS), pick(random, &WORDS));
    let (a, b, slop) = (random.i32(-10..10), random.i32(0..10), random.usize(..3));
    let escaped = tag.replace('-', "\\-");
    match random.u8(..14) {
        0 => condition(format!("@g:{{{escaped}|{other_tag}}}"), move |m| {
            m.has_tag(|t| t == tag || t == other_tag)
        }),
        1 => condition(format!("@g:{{{escaped}*}}"), move |m| m.has_tag(|t| t.starts_with(tag))),
        2 => condition(format!("@g:{{*{escaped}}}"), move |m| m.has_tag(|t| t.ends_with(tag))),
        3 => condition("ismissing(@g)".into(), |m| m.tags.is_none()),
        4 => {
            condition(format!("@n:[{a} {b}]"), move |m| m.number.is_some_and(|n| a <= n && n <= b))
        }
        5 => {
            condition(format!("@n:[({a} ({b}]"), move |m| m.number.is_some_and(|n| a < n && n < b))
        }
        6 => condition(word.into(), move |m| {
            m.words.iter().any(|w| if stems { w.1 == stem } else { w.0 == word })
        }),
        7 => {
            condition(format!("@t:{word}*"), move |m| m.words.iter().any(|w| w.0.starts_with(word)))
        }
        8 => condition("*alke*".into(), |m| m.words.iter().any(|w| w.0.contains("alke"))),
        9 => condition(format!("\"{word} {next}\""), move |m| {
            m.words.windows(2).any(|pair| pair[0].0 == word && pair[1].0 == next)
        }),
        10 => condition(format!("(cat walk)=>{{$slop:{slop}}}"), move |m| {
            let form = move |at: usize| if stems { m.words[at].1 } else { m.words[at].0 };
            let at = |stem| (0..m.words.len()).filter(move |at| form(*at) == stem);
            at("cat").any(|cat| at("walk").any(|walk| cat.abs_diff(walk) <= slop + 1))
        }),
        11 => condition(format!("@l:[{a} 0 {} km]", (f64::from(b) + 0.5) * DEGREE_KM), move |m| {
            m.longitude.is_some_and(|longitude| (longitude - a).abs() <= b)
        }),
        12 => condition(format!("@v:[VECTOR_RANGE {b} $q]"), move |m| {
            m.distance().is_some_and(|distance| distance <= b.into())
        }),
        _ => {
            condition("%balk%".into(), |m| m.words.iter().any(|w| ["walk", "talk"].contains(&w.0)))
        }
    }
}

fn random_condition(random: &mut Rng, depth: u8, stems: bool) -> Condition {
    if depth == 0 {
        return random_leaf(random, stems);
    }
    let operator = random.u8(..4);
    let (a, holds_a) = random_condition(random, depth - 1, stems && operator < 3);
    let other_depth = random.u8(..depth);
    let (b, holds_b) = random_condition(random, other_depth, stems);
    match operator {
        0 => condition(format!("(({a}) ({b}))"), move |m| holds_a(m) && holds_b(m)),
        1 => condition(format!("({a} | {b})"), move |m| holds_a(m) || holds_b(m)),
        2 => condition(format!("({a} ~{b})"), holds_a),
        _ => condition(format!("-({a})"), move |m| !holds_a(m)),
    }
}

struct Run {
    random: Rng,
    model: BTreeMap<usize, Model>,
    whole: Fixture,
    halves: [Fixture; 2],
}

impl Run {
    fn change(&mut self, step: u32) {
        let key = self.random.usize(..60);
        let indexes = [&mut self.whole, &mut self.halves[key % 2]];
        match self.random.u8(..20) {
            0 => indexes.into_iter().for_each(Fixture::reload),
            1 => {
                self.model.remove(&key);
                for index in indexes {
                    index.put(&format!("{key} g x n invalid"), Stamp::default());
                }
            }
            2..6 => {
                self.model.remove(&key);
                indexes
                    .into_iter()
                    .for_each(|index| _ = index.index.remove(key.to_string().as_bytes()));
            }
            _ => {
                let model = Model::random(&mut self.random, step);
                let stamp = Stamp { expires_at_ms: model.expires_at_ms, ..Stamp::default() };
                for index in indexes {
                    index.put(&format!("{key} {}", model.fields()), stamp);
                }
                self.model.insert(key, model);
            }
        }
    }

    /// Returns the number of matches.
    fn check_query(&mut self, now_ms: u64) -> usize {
        let random = &mut self.random;
        let depth = random.u8(..4);
        let is_nearest = random.u8(..3) == 0;
        let (mut query, holds) = random_condition(random, depth, !is_nearest);
        let hides = random.u8(..4) == 0;
        let mut expected: Vec<_> = (self.model.iter())
            .filter(|(key, _)| !hides || *key % 10 != 3)
            .filter(|(_, model)| model.expires_at_ms.is_none_or(|time| now_ms < time))
            .filter(|(_, model)| holds(model))
            .collect();
        if is_nearest {
            let count = random.usize(..8);
            query = format!("{query}=>[KNN {count} @v $q]");
            expected.retain(|(_, model)| model.vector.is_some());
            expected.sort_by_key(|(_, model)| model.distance().map(f64::to_bits));
            expected.truncate(count);
        }
        let (field, direction) = (pick(random, &["u", "w"]), pick(random, &["ASC", "DESC"]));
        expected.sort_by_key(|(_, model)| {
            i64::from(model.serial) * if direction == "ASC" { 1 } else { -1 }
        });
        let (offset, count) = (random.usize(..3), pick(random, &[0, 2, 5, 99]));
        let page = expected.iter().skip(offset).take(count).map(|(key, _)| format!(" {key}"));
        let reply = format!("[:{}{}]", expected.len(), page.collect::<String>());

        let line = format!(
            "`{query}` NOCONTENT SORTBY {field} {direction} LIMIT {offset} {count} \
             DIALECT 2 PARAMS 2 q V:0,0"
        );
        let visible: &dyn Fn(&[u8]) -> bool = &|key| !key.ends_with(b"3");
        let context = Context { now_ms, visible: hides.then_some(visible), ..CONTEXT };
        let request = self.whole.request(&line).expect(&line);
        assert_eq!(self.whole.show(self.whole.reply(&request, &context)), reply, "{line}");
        let parts = self.halves.each_ref().map(|half| half.part(&request, &context));
        let merged = Reply::from_parts(&slices(&arguments(&line)), &slices(&parts), &context);
        assert_eq!(self.whole.show(merged), reply, "parts of {line}");

        let ranked = self.whole.request(&format!("`{query}` DIALECT 2 PARAMS 2 q V:0,0"));
        let hits = self.whole.reply(&ranked.expect(&line), &context).expect(&line);
        assert_eq!(hits.total(), expected.len(), "{line}");
        assert!(hits.hits().iter().all(|hit| hit.score.is_finite() && hit.score >= 0.0), "{line}");
        expected.len()
    }
}

#[test]
#[ignore = "slow"]
fn random_queries_match_a_plain_scan() {
    const STEPS: u32 = 500;
    for seed in seeds(8) {
        println!("seed {seed}");
        let mut run = Run {
            random: Rng::with_seed(seed),
            model: BTreeMap::new(),
            whole: Fixture::new(SCHEMA, &[]),
            halves: [(); 2].map(|()| Fixture::new(SCHEMA, &[])),
        };
        let mut matches = 0;
        for step in 0..STEPS {
            run.change(step);
            matches += run.check_query(step.into());
        }
        assert!(matches > STEPS as usize, "the queries match too little to show anything");
    }
}

#[test]
fn wide_numeric_range_matches_a_plain_scan() {
    let mut random = Rng::with_seed(1);
    let numbers: Vec<i32> = (0..9000).map(|_| random.i32(-500..500)).collect();
    let mut index = Fixture::new("SCHEMA n NUMERIC", &[]);
    for (key, number) in numbers.iter().enumerate() {
        index.put(&format!("{key} n {number}"), Stamp::default());
    }
    for max in [-480, -400, 0, 500] {
        let expected = (0..numbers.len()).filter(|key| numbers[*key] <= max);
        let expected: Vec<_> = expected.map(|key| key.to_string()).collect();
        assert!(index.keys(&format!("`@n:[-inf {max}]` LIMIT 0 9000")) == expected, "up to {max}");
    }
}
