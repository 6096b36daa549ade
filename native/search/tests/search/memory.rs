//! The estimate of an index's memory, compared with its allocations.

use fastrand::Rng;
use ferric_search::{Index, Source, Stamp};

use crate::support::{blob, definition};

const DOCUMENTS: usize = 3000;

/// What the estimate assumes that the allocator adds to each allocation.
const ALLOCATION_BYTES: i64 = 16;

type Generator<'a> = &'a dyn Fn(&mut Rng) -> Vec<u8>;

#[test]
#[ignore = "slow"]
fn estimate_is_near_the_allocations_and_falls_to_zero() {
    let words = |random: &mut Rng| {
        let word = |_| format!("word{}s ", random.usize(..200) * random.usize(..50));
        (0..30).map(word).collect::<String>().into_bytes()
    };
    let cases: [(&str, Generator<'_>); _] = [
        ("TAG", &|random| format!("{:032x}", random.u128(..)).into()),
        ("TAG", &|random| format!("A{},b{}", random.u8(..9), random.u8(..)).into()),
        ("NUMERIC", &|random| random.f64().to_string().into()),
        ("GEO", &|random| format!("{},{}", random.f64(), random.f64()).into()),
        ("TEXT SORTABLE", &words),
        ("VECTOR HNSW 10 TYPE FLOAT32 DIM 8 DISTANCE_METRIC L2 M 4 EF_CONSTRUCTION 8", &|random| {
            blob(&[(); 8].map(|()| random.f32()))
        }),
    ];
    for (kind, value) in cases {
        let mut index = Index::new(definition(&format!("SCHEMA f {kind}")).unwrap());
        let mut random = Rng::with_seed(1);
        let measured = allocation_counter::measure(|| {
            for key in 0..DOCUMENTS {
                let value = value(&mut random);
                let document = index.definition().extract(Source::Hash(&[(b"f", &value)]));
                let stamp = Stamp { expires_at_ms: Some(random.u64(..)), ..Stamp::default() };
                index.put(format!("key:{key}").as_bytes(), document, stamp);
            }
            index.maintain(usize::MAX);
        });
        let allocated = measured.bytes_current + ALLOCATION_BYTES * measured.count_current;
        let full = index.memory_bytes();
        let ratio = full as f64 / allocated as f64;
        assert!((0.8..1.25).contains(&ratio), "{kind}: {full} for {allocated}");

        let remove =
            |index: &mut Index, key| assert!(index.remove(format!("key:{key}").as_bytes()));
        (1..DOCUMENTS).for_each(|key| remove(&mut index, key));
        assert!(index.memory_bytes() < full / 100, "{kind}: {}", index.memory_bytes());
        remove(&mut index, 0);
        assert_eq!(index.memory_bytes(), 0);
    }
}

#[test]
#[ignore = "slow"]
fn memory_of_a_graph_is_reserved_before_it_is_linked() {
    let schema = "SCHEMA v VECTOR HNSW 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2";
    let documents: Vec<_> = (1..1200).map(|number| format!("{number} v V:{number}")).collect();
    let documents: Vec<_> = documents.iter().map(String::as_str).collect();
    let mut index = crate::support::Fixture::new(schema, &documents).index;
    let reserved = index.reserved_bytes();
    assert!(index.memory_bytes() < reserved * 3 / 4);
    while index.maintain(100) {}
    assert!(index.memory_bytes().abs_diff(reserved) < reserved / 50);
}
