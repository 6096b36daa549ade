use std::collections::{HashMap, HashSet};

use proptest::prelude::*;

use super::*;

fn key(number: u32) -> Vec<u8> {
    format!("member:{number:08}").into_bytes()
}

fn filled(range: std::ops::Range<u32>) -> Table {
    let mut table = Table::new();
    range.for_each(|number| assert!(table.insert(&key(number), b"payload")));
    table
}

/// The keys that a full scan returns. `between` may change the table between two calls.
fn scanned(table: &mut Table, count: usize, mut between: impl FnMut(&mut Table)) -> Vec<Vec<u8>> {
    let (mut seen, mut cursor) = (Vec::new(), 0);
    loop {
        cursor = table.scan(cursor, count, &mut |key, _| seen.push(key.to_vec()));
        if cursor == 0 {
            return seen;
        }
        between(table);
    }
}

/// Checks the table's running totals against a recount.
fn check_sums(table: &Table) {
    assert_eq!(table.iter().count(), table.len());
    assert_eq!(table.iter().map(|(k, p)| k.len() + p.len()).sum::<usize>(), table.content);
    assert_eq!(table.iter().map(|(k, p)| weight(k, p)).sum::<usize>(), table.weight);
    let heap: usize = (0..table.chunks()).map(|index| table.chunk(index).heap_bytes()).sum();
    assert_eq!(heap, table.heap);
    let longest = (0..table.chunks()).map(|index| table.chunk(index).len()).max().expect("one");
    assert_eq!(table.lengths.bound(), (longest + 1).next_power_of_two());
    assert_eq!(table.chunks(), table.weight.div_ceil(CHUNK_WEIGHT).max(1));
}

#[derive(Debug, Clone)]
enum Step {
    Insert(u16, Vec<u8>),
    Remove(u16),
    Clone,
}

fn step() -> impl Strategy<Value = Step> {
    let payload = prop_oneof![
        8 => proptest::collection::vec(any::<u8>(), 0..20),
        1 => proptest::collection::vec(any::<u8>(), 400..700),
    ];
    prop_oneof![
        8 => (0..400u16, payload).prop_map(|(key, payload)| Step::Insert(key, payload)),
        5 => (0..400u16).prop_map(Step::Remove),
        1 => Just(Step::Clone),
    ]
}

/// Keys of all lengths, some of them too long for a chunk's buffer.
fn odd_key(number: u16) -> Vec<u8> {
    let mut key = number.to_le_bytes().to_vec();
    let unit = if number.is_multiple_of(50) { 80 } else { 1 };
    key.resize(2 + usize::from(number % 11) * unit, b'k');
    key
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]

    #[test]
    #[ignore = "slow"]
    fn behaves_like_a_map(steps in proptest::collection::vec(step(), 1..2000)) {
        let (mut table, mut model) = (Table::new(), HashMap::new());
        let mut frozen = Vec::new();
        for step in steps {
            match step {
                Step::Insert(number, payload) => {
                    let key = odd_key(number);
                    let new = table.insert(&key, &payload);
                    prop_assert_eq!(new, model.insert(key, payload).is_none());
                }
                Step::Remove(number) => {
                    let key = odd_key(number);
                    prop_assert_eq!(table.remove(&key), model.remove(&key).is_some());
                }
                Step::Clone => frozen.push((table.clone(), model.clone())),
            }
        }
        frozen.push((table, model));
        for (table, model) in &frozen {
            check_sums(table);
            for number in 0..400 {
                let key = odd_key(number);
                prop_assert_eq!(table.get(&key), model.get(&key).map(Vec::as_slice));
                prop_assert_eq!(table.contains(&key), model.contains_key(&key));
            }
            prop_assert_eq!(scanned(&mut table.clone(), 7, |_| {}).len(), model.len());
        }
    }
}

#[test]
#[ignore = "slow"]
fn grows_and_shrinks_a_chunk_at_a_time() {
    let mut table = filled(0..50_000);
    check_sums(&table);
    assert!(table.chunks() > 500, "{}", table.chunks());
    let (largest, overhead) = (
        (0..table.chunks()).map(|index| table.chunk(index).heap_bytes()).max(),
        (table.heap_bytes() - table.content_bytes()) as f64 / table.len() as f64,
    );
    assert!(largest.is_some_and(|bytes| bytes < 8192), "{largest:?}");
    assert!(overhead < 9.0, "{overhead} bytes an entry");
    (0..50_000).for_each(|number| assert!(table.remove(&key(number))));
    check_sums(&table);
    assert_eq!((table.chunks(), table.heap_bytes() < 1000), (1, true));
}

#[test]
#[ignore = "slow"]
fn a_chunk_may_outgrow_short_offsets() {
    let mut chunk = Chunk::default();
    let entries: Vec<_> = (0..3_000).map(key).collect();
    entries.iter().for_each(|key| chunk.push(Hash::of(key).tag(), key, b"some payload"));
    assert!(chunk.heap_bytes() > 1 << 16);
    let find = |chunk: &Chunk, key: &Vec<u8>| chunk.find(Hash::of(key).tag(), key).map(|it| it.0);
    for key in entries.iter().skip(100) {
        let at = find(&chunk, key).expect("pushed");
        chunk.remove(at);
        assert_eq!(find(&chunk, key), None);
    }
    assert!(entries.iter().take(100).all(|key| find(&chunk, key).is_some()));
    assert!(chunk.heap_bytes() < 8192);
}

#[test]
fn scans_return_stable_entries_once_despite_resizing() {
    let mut table = filled(0..3000);
    let mut next = 3000;
    // Grows to ten times its size while it is scanned, then shrinks.
    let seen = scanned(&mut table, 10, |table| {
        for _ in 0..if next < 30_000 { 100 } else { 0 } {
            table.insert(&key(next), b"");
            next += 1;
        }
    });
    let unique: HashSet<_> = seen.iter().collect();
    assert_eq!(unique.len(), seen.len());
    assert!((0..3000).all(|number| unique.contains(&key(number))));
    let seen = scanned(&mut table, 10, |table| {
        (0..200).for_each(|_| {
            if next > 3000 {
                next -= 1;
                table.remove(&key(next));
            }
        });
    });
    let unique: HashSet<_> = seen.iter().collect();
    assert_eq!(unique.len(), seen.len());
    assert!((0..3000).all(|number| unique.contains(&key(number))));
}

#[test]
fn scans_visit_about_as_many_as_asked_for_and_take_any_cursor() {
    let table = filled(0..1000);
    let mut visited = 0;
    let next = table.scan(0, 10, &mut |_, _| visited += 1);
    assert_eq!(visited, 10);
    assert!(next > 0 && next < END);
    for cursor in [1, next + 1, END - 1, END, u64::MAX] {
        let mut count = 0;
        table.scan(cursor, usize::MAX, &mut |_, _| count += 1);
        assert!(count <= 1000);
    }
    assert_eq!(Table::new().scan(0, 10, &mut |_, _| unreachable!()), 0);
}

#[test]
#[ignore = "slow"]
fn every_entry_is_drawn_about_equally_often() {
    for len in [1, 2, 10, 90, 300] {
        let table = filled(0..len);
        let (mut rng, mut counts) = (SampleRng::new(len.into()), HashMap::new());
        let draws = 200 * len;
        for _ in 0..draws {
            let (key, _) = table.random(&mut rng).expect("not empty");
            *counts.entry(key).or_insert(0u32) += 1;
        }
        let square = |count: u32| (f64::from(count) - 200.0).powi(2) / 200.0;
        let chi: f64 = counts.values().map(|&count| square(count)).sum();
        // Mean len - 1, standard deviation the root of twice that: six of them.
        let mean = f64::from(len - 1);
        assert_eq!(counts.len(), len as usize);
        assert!(chi <= mean + 6.0 * (2.0 * mean).sqrt(), "{len} entries: {chi}");
    }
    assert!(Table::new().random(&mut SampleRng::new(1)).is_none());
}

#[test]
fn draws_are_uniform_in_a_table_that_holds_part_of_a_scan() {
    let mut thinned = filled(0..20_000);
    let keys = scanned(&mut thinned, 500, |_| ());
    let (removed, left) = keys.split_at(keys.len() - 1_000);
    removed.iter().for_each(|key| assert!(thinned.remove(key)));
    let mut copied = Table::new();
    left.iter().for_each(|key| assert!(copied.insert(key, b"payload")));
    check_sums(&thinned);
    let mut rngs = [SampleRng::new(1), SampleRng::new(1)];
    let mut counts = HashMap::new();
    for _ in 0..10 * left.len() {
        let drawn = thinned.random(&mut rngs[0]).expect("not empty");
        assert_eq!(copied.random(&mut rngs[1]), Some(drawn));
        *counts.entry(drawn.0).or_insert(0u32) += 1;
    }
    ferric_test_support::assert_uniform("draws", counts.into_values(), left.len());
}

#[test]
fn the_ranks_by_hash_are_those_of_the_sorted_entries() {
    for len in [1, 63, 64, 65, 700] {
        let keys: Vec<_> = (0..len).map(key).collect();
        let tags: Vec<u8> = keys.iter().map(|key| Table::tag(key)).collect();
        let mut sorted: Vec<usize> = (0..keys.len()).collect();
        sorted.sort_by_key(|&at| Table::order(&keys[at]));
        let ranked = (0..keys.len()).map(|rank| nth_by_hash(&tags, rank, |at| &keys[at]));
        assert_eq!(ranked.collect::<Vec<_>>(), sorted);
    }
}

#[test]
fn which_entry_is_drawn_does_not_depend_on_history() {
    let straight = filled(0..2000);
    let mut winding = filled(1000..4000);
    (0..1000).rev().for_each(|number| assert!(winding.insert(&key(number), b"other")));
    (2000..4000).for_each(|number| assert!(winding.remove(&key(number))));
    (0..1000).for_each(|number| assert!(!winding.insert(&key(number), b"payload")));
    let draws = |table: &Table| -> Vec<Vec<u8>> {
        let mut rng = SampleRng::new(9);
        (0..200).filter_map(|_| table.random(&mut rng).map(|(key, _)| key.to_vec())).collect()
    };
    assert_eq!(draws(&straight), draws(&winding));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn a_loaded_table_is_like_one_that_has_grown(
        lens in proptest::collection::vec(0..600usize, 1..150),
        step in 1..40usize,
    ) {
        let entries: Vec<_> = (0..).map(key).zip(lens).collect();
        let mut loader = Loader::new(entries.iter().map(|(key, len)| (&key[..], *len)));
        let mut grown = Table::new();
        for (key, len) in &entries {
            prop_assert!(loader.add(key, &vec![1; *len]).is_ok());
            grown.insert(key, &vec![1; *len]);
        }
        prop_assert!(loader.add(&key(0), b"").is_err());
        let table = loader.finish();
        check_sums(&table);
        for index in 0..grown.chunks() {
            let chunk = table.chunk(index);
            let by_rank = (0..chunk.len()).map(|rank| chunk.entry(chunk.nth(rank)));
            prop_assert!(by_rank.eq(grown.ordered_entries_of(index)));
        }
        let mut keys = table.iter().map(|(key, _)| key);
        let mut cursor = 0;
        for _ in 0..table.len().div_ceil(step) {
            cursor = table.walk(cursor, step, &mut |key| assert_eq!(Some(key), keys.next()));
        }
        prop_assert_eq!((cursor, keys.next()), (0, None));
    }

    #[test]
    fn a_scan_of_a_list_takes_the_lowest_positions_with_their_ties(
        mut positions in proptest::collection::vec(0..20u64, 0..40),
        cursor in 0..10u64,
        count in 1..20usize,
    ) {
        let mut visited = Vec::new();
        let entries = positions.iter().map(|&at| (at, at));
        let next = scan_list(entries, cursor, &mut { count }, &mut |at| visited.push(at));
        positions.retain(|at| *at >= cursor);
        positions.sort_unstable();
        let last = positions.get(count - 1).unwrap_or(&u64::MAX);
        let (taken, rest) = positions.split_at(positions.partition_point(|at| at <= last));
        prop_assert_eq!((&visited[..], next), (taken, rest.first().copied()));
    }
}
