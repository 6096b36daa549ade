use std::collections::BTreeMap;

use ferric_engine::{PageError, PageId, PageRequest, PageSource, WriteBackRequest};
use proptest::prelude::*;

use super::block::{Encoder, MAX_SAMPLES};
use super::*;

const FAMILY: u64 = 7;

#[derive(Default)]
struct Pages {
    by_number: BTreeMap<u64, Vec<u8>>,
    reads: Vec<u64>,
}

impl PageSource for Pages {
    fn read(&mut self, id: PageId) -> Result<&[u8], PageError> {
        if self.reads.last() != Some(&id.number) {
            self.reads.push(id.number);
        }
        self.by_number.get(&id.number).map(Vec::as_slice).ok_or(PageError::Damaged)
    }

    fn read_ahead(&mut self, _ids: &mut dyn Iterator<Item = PageId>) {}
}

/// A series with its pages, as the engine would keep it.
#[derive(Default)]
struct Stored {
    series: Series,
    pages: Pages,
}

impl Stored {
    fn of(samples: impl IntoIterator<Item = Sample>, page_len: usize) -> Stored {
        let mut stored = Stored::default();
        for sample in samples {
            stored.series.take_step(Step::Put(sample, Relation::New)).unwrap();
            if stored.series.footprint().resident >= 2 * page_len {
                stored.spill(page_len);
            }
        }
        stored
    }

    fn edit<R>(&mut self, edit: impl FnOnce(&mut Editor, &mut Reading<'_>) -> R) -> (R, Vec<u8>) {
        let mut editor = Editor::new(self.series.clone());
        let result = edit(&mut editor, &mut Reading::new(&mut self.pages, usize::MAX));
        let delta = editor.into_delta();
        self.series.apply(&delta).unwrap();
        (result, delta)
    }

    fn request(&self, len: usize) -> PageRequest {
        let id = PageId { family: FAMILY, number: self.pages.by_number.len() as u64 };
        PageRequest { id, len, max_len: usize::MAX }
    }

    fn spill(&mut self, len: usize) {
        let request = self.request(len);
        let page = self.series.spill(request);
        if let Some(page) = page.or_else(|| self.series.merge(request, &mut self.pages).unwrap()) {
            self.series.apply(&page.delta).unwrap();
            self.pages.by_number.insert(request.id.number, page.bytes);
        }
    }

    fn erase(&mut self) {
        for remains in self.series.find_remains(&mut self.pages).unwrap() {
            let mut left = Some(remains);
            while let Some(remains) = left {
                let number = self.pages.by_number.len() as u64;
                let request = WriteBackRequest {
                    family: FAMILY,
                    len: 0,
                    max_patch_len: 0,
                    max_bytes: 0,
                    choice: None,
                    new_number: &mut || Some(number),
                };
                let step = self.series.erase(&remains, request, &mut self.pages).unwrap();
                if let Some(change) = step.change {
                    self.series.apply(&change.delta).unwrap();
                    self.pages.by_number.extend(change.pages);
                }
                left = step.rest;
            }
        }
    }

    /// Reads two rows at a time, as a streamed reply continues.
    fn rows(&mut self, query: &Query) -> Table {
        let mut rows = Rows::new(&self.series, query, None);
        let mut table = Table::default();
        while !rows.is_done() {
            let reading = &mut Reading::new(&mut self.pages, usize::MAX);
            rows.read((&self.series, query), reading, 2, &mut table).unwrap();
        }
        table
    }

    fn samples(&mut self) -> Vec<(u64, u64)> {
        self.rows(&Query::of(Span::ALL)).rows().map(|(time, it)| (time, it[0].to_bits())).collect()
    }
}

fn regular(values: impl IntoIterator<Item = f64>) -> impl Iterator<Item = Sample> {
    let sample = |(value, n): (f64, u64)| Sample { time_ms: 1_700_000_000_000 + n * 10_000, value };
    values.into_iter().zip(0..).map(sample)
}

fn aggregated(aggregators: &[Aggregator], duration_ms: u64, query: Query) -> Query {
    let aggregation = Aggregation {
        aggregators: aggregators.to_vec(),
        buckets: Buckets::new(duration_ms, 3).unwrap(),
        time: BucketTime::Start,
        reports_empty: true,
    };
    Query { aggregation: Some(aggregation), ..query }
}

fn any_value() -> impl Strategy<Value = f64> {
    prop_oneof![
        4 => (-9_999..9_999).prop_map(|n| f64::from(n) / 100.0),
        1 => any::<u64>().prop_map(f64::from_bits),
        1 => any::<f32>().prop_map(f64::from),
        2 => prop::sample::select(&[0.0, -0.0, f64::NAN, f64::INFINITY, f64::MAX, 5e-324][..]),
    ]
}

proptest! {
    #[test]
    fn a_block_restores_the_bits_of_its_samples(
        steps in prop::collection::vec((prop_oneof![Just(10u64), 1..99u64, 1..1u64 << 53], any_value()), 1..300),
    ) {
        let mut time_ms = 0;
        let samples = steps.iter().map(|&(interval, value)| {
            time_ms += interval;
            Sample { time_ms, value }
        });
        let samples: Vec<Sample> = samples.collect();
        let mut grown = Encoder::of(&samples[..1]);
        samples[1..].iter().for_each(|sample| grown.push(*sample));
        let bits = |all: &[Sample]| Vec::from_iter(all.iter().map(|it| (it.time_ms, it.value.to_bits())));
        prop_assert_eq!(bits(&grown.samples()), bits(&samples));
        prop_assert_eq!(bits(&Encoder::of(&samples).samples()), bits(&samples));
    }

    #[test]
    fn changed_images_and_deltas_are_read_without_panic(changes: Vec<(usize, u8)>, delta: Vec<u8>) {
        let mut stored = Stored::of(regular((0..600).map(|n| f64::from(n % 7))), usize::MAX / 2);
        let buckets = Buckets::new(100, 0).unwrap();
        let rule = Downsampling { aggregator: Aggregator::Twa, buckets };
        stored.series.take_step(Step::AddRule(b"other", rule)).unwrap();
        let mut image = stored.series.encode();
        for (at, byte) in changes.into_iter().take(2) {
            let at = at % image.len();
            image[at] = byte;
        }
        if let Ok(mut series) = Series::decode(&image) {
            let query = Query::of(Span::ALL);
            let reading = &mut Reading::new(&mut stored.pages, usize::MAX);
            let mut rows = Rows::new(&series, &query, None);
            let _ = rows.read((&series, &query), reading, 1000, &mut Table::default());
            let _ = series.apply(&delta);
        }
    }
}

#[test]
fn usual_samples_take_at_most_two_bytes() {
    let mut random = fastrand::Rng::with_seed(1);
    let mut level = 2_000;
    let mut bytes_per_sample = |value: &mut dyn FnMut(&mut fastrand::Rng) -> f64| {
        let values: Vec<f64> = (0..5_000).map(|_| value(&mut random)).collect();
        Stored::of(regular(values), 3 << 10).series.stored_bytes() as f64 / 5_000.0
    };
    assert!(bytes_per_sample(&mut |_| 21.5) < 0.25);
    assert!(bytes_per_sample(&mut |it| f64::from(it.u32(..1_000)) / 10.0) < 1.75);
    assert!(bytes_per_sample(&mut |it| it.f64() * 100.0) < 7.4);
    let gauge = &mut |random: &mut fastrand::Rng| {
        level += random.i32(-20..=20);
        if random.u8(..) == 0 { f64::NAN } else { f64::from(level) / 100.0 }
    };
    assert!(bytes_per_sample(gauge) < 1.1);
}

/// One copy gets the edits, and another their deltas. Each has its own pages, and is loaded again
/// at other times.
#[test]
fn edits_match_a_model_wherever_the_samples_are() {
    for seed in 0..12 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut copies = [Stored::default(), Stored::default()];
        let mut model = BTreeMap::<u64, f64>::new();
        let mut retention_ms = 0;
        for step in 0..300 {
            let newest_ms = model.keys().next_back().copied().unwrap_or(0);
            let time_ms = random.u64(..newest_ms + 9);
            let delta = match random.u8(..20) {
                0 => {
                    let span = Span { from_ms: time_ms, to_ms: time_ms + random.u64(..400) };
                    let (count, delta) =
                        copies[0].edit(|it, pages| it.delete(span, pages).unwrap());
                    let removed = model.extract_if(span.from_ms..=span.to_ms, |_, _| true);
                    assert_eq!(count, removed.count() as u64, "seed {seed}, step {step}");
                    delta
                }
                1 => {
                    retention_ms = [0, 0, random.u64(500..9_000)][random.usize(..3)];
                    let settings = Settings { retention_ms, ..Settings::default() };
                    copies[0]
                        .edit(|it, pages| it.define(settings, Labels::default(), pages).unwrap())
                        .1
                }
                choice => {
                    let times = match choice < 10 {
                        true => time_ms..time_ms + 1,
                        false => newest_ms + 1..newest_ms + random.u64(2..200),
                    };
                    let add = |editor: &mut Editor, reading: &mut Reading<'_>| {
                        for time_ms in times.step_by(2) {
                            let sample = Sample { time_ms, value: random.u8(..).into() };
                            let added = editor.add(sample, Some(DuplicatePolicy::Sum), reading);
                            let is_expired =
                                retention_ms != 0 && time_ms + retention_ms < newest_ms;
                            assert_eq!(added == Ok(Addition::Expired), is_expired);
                            *model.entry(time_ms).or_default() += sample.value;
                        }
                        editor.settle(reading).unwrap();
                    };
                    copies[0].edit(add).1
                }
            };
            let newest_ms = model.keys().next_back().copied().unwrap_or(0);
            model.retain(|time_ms, _| retention_ms == 0 || time_ms + retention_ms >= newest_ms);
            copies[1].edit(|it, pages| it.repeat(&delta, pages).unwrap());
            let stored = &mut copies[random.usize(..2)];
            match random.u8(..8) {
                0 => stored.series = Series::decode(&stored.series.encode()).unwrap(),
                1 => stored.erase(),
                2..5 => stored.spill([40, 400, 1_500][random.usize(..3)]),
                _ => {}
            }
            if step % 10 == 9 {
                let expected: Vec<_> =
                    model.iter().map(|(time, it)| (*time, it.to_bits())).collect();
                assert!(stored.samples() == expected, "seed {seed}, step {step}");
                let count = stored.series.count(&mut Reading::new(&mut stored.pages, usize::MAX));
                assert_eq!(count, Ok(model.len() as u64), "seed {seed}, step {step}");
            }
        }
    }
}

#[test]
fn a_page_fits_a_root_whose_blocks_are_divided_otherwise() {
    let mut stored = Stored::of(regular((0..1_500).map(f64::from)), usize::MAX / 2);
    let mut other = Series::default();
    for sample in regular((0..1_500).map(f64::from)).collect::<Vec<_>>().into_iter().rev() {
        other.take_step(Step::Put(sample, Relation::New)).unwrap();
    }
    let expected = stored.samples();
    let page = stored.series.spill(stored.request(100)).unwrap();
    other.apply(&page.delta).unwrap();
    stored.pages.by_number.insert(0, page.bytes);
    stored.series = other;
    assert!(stored.samples() == expected);
}

#[test]
fn a_reverse_query_mirrors_the_forward_one() {
    use Aggregator::*;
    let all = [Min, Max, Sum, Count, First, Last, Range, Twa, CountNan, CountAll];
    let mut random = fastrand::Rng::with_seed(2);
    let times = (0..900).filter(|_| random.u8(..9) == 0).collect::<Vec<u64>>();
    let value = |time_ms| if time_ms % 5 == 0 { f64::NAN } else { (time_ms % 16) as f64 };
    let samples = times.iter().map(|&time_ms| Sample { time_ms, value: value(time_ms) });
    let mut stored = Stored::of(samples, 40);
    for _ in 0..200 {
        let from_ms = random.u64(..900);
        let span = Span { from_ms, to_ms: from_ms + random.u64(..200) };
        let aggregators = [all[random.usize(..all.len())], all[random.usize(..all.len())]];
        let query = aggregated(&aggregators, random.u64(1..50), Query::of(span));
        let mut text = |order| {
            let table = stored.rows(&Query { order, ..query.clone() });
            table.rows().map(|(time, it)| format!("{time} {:.6} {:.6}", it[0], it[1])).collect()
        };
        let forward: Vec<String> = text(Order::Ascending);
        let reverse: Vec<String> = text(Order::Descending);
        assert!(forward.iter().eq(reverse.iter().rev()), "{query:?}\n{forward:?}\n{reverse:?}");
    }
}

#[test]
fn a_query_reads_only_the_pages_that_it_needs() {
    let samples: Vec<Sample> =
        regular((0..40 * MAX_SAMPLES).map(|n| (n * n % 997) as f64)).collect();
    let mut stored = Stored::of(samples.iter().copied(), 1 << 10);
    assert!(stored.pages.by_number.len() > 15);
    let mut pages_for = |query: Query| {
        stored.pages.reads.clear();
        assert!(!stored.rows(&query).is_empty());
        stored.pages.reads.len()
    };
    let middle_ms = samples[samples.len() / 2].time_ms;
    assert_eq!(pages_for(Query::of(Span::at(middle_ms))), 1);
    assert_eq!(pages_for(Query { max_rows: 3, ..Query::of(Span::ALL) }), 1);
    let times_ms = Some([samples[1].time_ms, middle_ms].into());
    assert_eq!(
        pages_for(Query { filter: Filter { times_ms, values: None }, ..Query::of(Span::ALL) }),
        2
    );
    assert_eq!(pages_for(aggregated(&[Aggregator::Max], 1 << 50, Query::of(Span::ALL))), 1);
}

#[test]
fn an_erasure_leaves_no_deleted_or_expired_sample_in_a_page() {
    let samples: Vec<Sample> = regular((0..9 * MAX_SAMPLES).map(|n| n as f64)).collect();
    let mut stored = Stored::of(samples.iter().copied(), 1 << 10);
    stored.edit(|it, pages| it.delete(Span::at(samples[2_500].time_ms), pages).unwrap());
    let settings = Settings { retention_ms: 40_000_000, ..Settings::default() };
    stored.edit(|it, pages| it.define(settings, Labels::default(), pages).unwrap());
    let expected = stored.samples();
    stored.erase();
    assert!(stored.samples() == expected);
    assert_eq!(stored.series.stored_count(), expected.len() as u64);
    assert_eq!(stored.series.find_remains(&mut stored.pages), Ok(Vec::new()));
}

#[test]
fn a_salvage_keeps_the_samples_of_the_other_pages() {
    let mut stored = Stored::of(regular((0..2_000).map(f64::from)), 200);
    let all = stored.samples();
    let pages = stored.pages.by_number.clone().into_iter();
    let mut pages = pages.map(|(number, bytes)| (PageId { family: FAMILY, number }, bytes));
    let in_pages = Series::of_pages(&mut pages).unwrap();
    stored.series.apply(&stored.series.without_pages(&|number| number == 0).unwrap()).unwrap();
    let rest = stored.samples();
    assert!(rest.len() < all.len() && all.ends_with(&rest));
    stored.series = in_pages;
    let rebuilt = stored.samples();
    assert!(rebuilt.len() > 1_000 && all.starts_with(&rebuilt));
}
