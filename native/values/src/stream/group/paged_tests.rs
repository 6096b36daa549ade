//! A group with pages against one without. A replica applies the same deltas as the one with pages,
//! but is decoded from its image at other times.

use std::collections::HashSet;

use ferric_engine::{Object, Paged, WriteBackRequest};

use super::{Group, Located, PendingRange};
use crate::Collection;
use crate::map::tests::TestPages;
use crate::rng::SampleRng;
use crate::stream::{Delta, Id, Stream};

/// An entry's ID, owner, time and delivery count.
type Row = (Id, Option<Vec<u8>>, u64, u64);

#[derive(Default)]
struct Streams {
    plain: Stream,
    paged: Stream,
    replica: Stream,
    pages: TestPages,
    last_number: u64,
}

fn group(stream: &Stream) -> &Group {
    stream.group(b"g").expect("the group")
}

fn row(group: &Group, Located { pending, .. }: Located) -> Row {
    let owner = group.consumer(pending.owner).map(|consumer| consumer.name.to_vec());
    (pending.id, owner, pending.time_ms(), pending.deliveries)
}

fn listed(group: &Group, range: PendingRange, pages: &mut TestPages) -> Vec<Row> {
    let mut cursor = group.cursor(range);
    std::iter::from_fn(|| cursor.next(pages).expect("readable")).map(|it| row(group, it)).collect()
}

fn idle(group: &Group, min_idle_ms: u64, max: usize, pages: &mut TestPages) -> Vec<Row> {
    let mut idle = group.idle_entries(1000, min_idle_ms, |_| Ok::<_, ()>(())).expect("no limit");
    let entries = std::iter::from_fn(|| idle.next(pages).expect("readable"));
    entries.take(max).map(|it| row(group, it)).collect()
}

impl Streams {
    fn new() -> Streams {
        let mut streams = Streams::default();
        streams.change(&[], |delta| delta.set_group_position(Id::MIN, 0));
        streams
    }

    /// Makes a change that concerns `ids`, as a command would.
    fn change(&mut self, ids: &[Id], make: impl FnOnce(&mut Delta)) {
        let mut delta = Delta::default();
        delta.group(b"g");
        make(&mut delta);
        self.plain.apply(delta.as_bytes()).expect("valid");
        if let Some(group) = self.paged.group(b"g") {
            let fetched = group.fetch(ids, &mut self.pages).expect("readable");
            ids.iter().for_each(|id| fetched.unpage(*id, &mut delta));
        }
        self.apply(delta.as_bytes());
    }

    fn deliver(&mut self, consumer: &[u8], time_ms: u64, ids: &[Id]) {
        self.change(ids, |delta| {
            delta.consumer(consumer, 0, 0);
            delta.deliver(time_ms, time_ms % 3, ids);
        });
    }

    fn apply(&mut self, delta: &[u8]) {
        self.paged.apply(delta).expect("valid");
        self.replica.apply(delta).expect("valid");
    }

    /// Takes a step, unless nothing is dirty.
    fn write_back(&mut self, len: usize, choice: Option<u64>) -> bool {
        let new_number = &mut || {
            self.last_number += 1;
            Some(self.last_number)
        };
        let request = WriteBackRequest {
            family: 7,
            len,
            max_patch_len: len,
            max_bytes: 1 << 20,
            choice,
            new_number,
        };
        let built = self.paged.write_back(request, &mut self.pages).expect("readable");
        assert!(choice.is_some() || built.is_some() == (self.paged.dirty().total > 0));
        let Some(built) = built else { return false };
        self.pages.pages.extend(built.pages);
        self.apply(&built.delta);
        let mut named = Vec::new();
        self.paged.page_numbers(&mut named);
        let named: HashSet<u64> = named.into_iter().collect();
        self.pages.pages.retain(|number, _| named.contains(number));
        let bytes: usize = self.pages.pages.values().map(Vec::len).sum();
        assert_eq!(self.paged.footprint().paged, bytes as u64);
        true
    }

    fn check(&mut self, rng: &mut SampleRng) {
        let (from, to) = (Id::new(rng.bits() % 150, 0), Id::new(100 + rng.bits() % 200, 0));
        let (name, min_idle_ms) = ([rng.bits() as u8 % 5], rng.bits() % 1000);
        let pages = &mut self.pages;
        let mut describe = |group: &Group| {
            let range = PendingRange { from, to, owner: group.number(&name), ..PendingRange::ALL };
            let mut old = listed(group, PendingRange { max_time_ms: 200, ..range }, pages);
            old.retain(|row| row.2 <= 200);
            let counts = group.consumers().map(|consumer| consumer.pending_count());
            (
                [listed(group, PendingRange::ALL, pages), listed(group, range, pages), old],
                idle(group, min_idle_ms, usize::MAX, pages),
                (group.first_pending(pages), group.last_pending(pages)),
                (group.pending_count(), group.released_count(), counts.collect::<Vec<_>>()),
            )
        };
        let expected = describe(group(&self.plain));
        assert_eq!(describe(group(&self.paged)), expected);
        assert_eq!(describe(group(&self.replica)), expected);
    }

    /// A group with the entries 1 to `count` in pages, delivered in that order to 4 consumers.
    fn filled(count: u64) -> Streams {
        let mut streams = Streams::new();
        for start in (1..=count).step_by(50) {
            let ids: Vec<Id> = (start..start + 50).map(|ms| Id::new(ms, 0)).collect();
            streams.deliver(&[(start / 50 % 4) as u8], start / 50, &ids);
        }
        while streams.write_back(3 << 10, None) {}
        streams
    }

    fn pages_read<R>(&mut self, read: impl FnOnce(&Group, &mut TestPages) -> R) -> usize {
        self.pages.read.clear();
        read(group(&self.paged), &mut self.pages);
        self.pages.read.len()
    }
}

#[test]
#[ignore = "slow"]
fn pages_change_nothing_that_can_be_read() {
    for seed in 0..12 {
        let (mut streams, mut rng) = (Streams::new(), SampleRng::new(seed));
        for _ in 0..400 {
            let (start, stride) = (1 + rng.bits() % 250, rng.bits() % 4);
            let ids: Vec<Id> =
                (0..rng.bits() % 30).map(|n| Id::new(start + n * stride, 0)).collect();
            let consumer = [rng.bits() as u8 % 5];
            match rng.bits() % 20 {
                0..5 => streams.deliver(&consumer, rng.bits() % 1000, &ids),
                5..9 => streams.change(&ids, |delta| delta.acknowledge(&ids)),
                9..11 => streams.change(&ids, |delta| delta.release(2, &ids)),
                11 => streams.change(&[], |delta| delta.drop_consumer(&consumer)),
                12 => streams.replica = Stream::decode(&streams.replica.encode()).expect("valid"),
                13 => streams.paged = Stream::decode(&streams.paged.encode()).expect("valid"),
                14 => _ = streams.write_back(100, Some(rng.bits())),
                15..18 => _ = streams.write_back([32, 200, 4000][seed as usize % 3], None),
                _ => streams.check(&mut rng),
            }
        }
        while streams.write_back(200, None) {}
        streams.check(&mut rng);
    }
}

#[test]
fn release_order_is_the_same_on_a_node_that_has_reloaded_the_stream() {
    let mut streams = Streams::new();
    let ids: Vec<Id> = (1..=20).rev().map(|ms| Id::new(ms, 0)).collect();
    streams.change(&ids, |delta| delta.release(1, &ids));
    streams.change(&ids, |delta| delta.acknowledge(&ids));
    streams.replica = Stream::decode(&streams.replica.encode()).expect("valid");
    streams.change(&ids, |delta| delta.release(1, &ids));
    assert!(streams.write_back(100, None));
    streams.change(&ids[..3], |delta| delta.release(1, &ids[..3]));
    streams.check(&mut SampleRng::new(0));
}

#[test]
fn a_large_group_has_a_small_root_and_reads_few_pages() {
    let mut streams = Streams::filled(20_000);
    assert!(streams.paged.heap_bytes() < streams.plain.heap_bytes() / 50);
    assert!(streams.paged.encode().len() < streams.plain.encode().len() / 20);
    let id = Id::new(12_345, 0);
    assert_eq!(streams.pages_read(|group, pages| group.fetch(&[id], pages).is_ok()), 1);
    let new = Id::new(20_001, 0);
    assert_eq!(streams.pages_read(|group, pages| group.fetch(&[new], pages).is_ok()), 0);
    assert_eq!(streams.pages_read(|group, pages| group.first_pending(pages)), 1);
    assert_eq!(streams.pages_read(|group, pages| group.last_pending(pages)), 1);
    assert_eq!(streams.pages_read(|group, pages| idle(group, 0, 10, pages)), 1);
    assert_eq!(streams.pages_read(|group, pages| idle(group, 1001, 10, pages)), 0);
}

#[test]
fn sparse_pages_are_combined() {
    let mut streams = Streams::filled(5000);
    let before = streams.pages.pages.len();
    let ids: Vec<Id> = (1..=5000).filter(|ms| ms % 100 != 0).map(|ms| Id::new(ms, 0)).collect();
    streams.change(&ids, |delta| delta.acknowledge(&ids));
    while streams.write_back(3 << 10, None) {}
    assert!(before > 20 && streams.pages.pages.len() == 1);
    streams.check(&mut SampleRng::new(0));
}

#[test]
fn a_salvage_drops_only_the_entries_of_lost_pages() {
    let mut streams = Streams::filled(1000);
    let delta = streams.paged.without_pages(&|number| number == 2).expect("a delta");
    streams.pages.pages.remove(&2);
    streams.apply(&delta);
    let group = group(&streams.paged);
    let left = listed(group, PendingRange::ALL, &mut streams.pages).len();
    assert_eq!((left, group.pending_count()), (1000 - 192, 1000 - 192));
    assert_eq!(group.consumers().map(|it| it.pending_count()).sum::<usize>(), left);
}

#[test]
fn a_corrupt_root_is_decoded_without_panic() {
    let image = Streams::filled(400).paged.encode();
    for at in 0..image.len() {
        assert!(Stream::decode(&image[..at]).is_err());
        for byte in [0, 1, 0x7f, 0xff] {
            let mut corrupt = image.clone();
            corrupt[at] = byte;
            let _ = Stream::decode(&corrupt);
        }
    }
}
