//! A disk with a capacity: writes continue while live data leaves space, a client can always delete
//! its way out of a full disk, and every wait is bounded.
//!
//! `FERRIC_TEST_SEED=7 FERRIC_TEST_ROUNDS=50 cargo test --profile ci --test engine disk_space --
//! --include-ignored` runs other, and more, workloads.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::Duration;

use ferric_engine::io::sim::SimIo;
use ferric_engine::io::{Io, OpenMode};
use ferric_engine::{Access, Clock, Engine, Key, ManualClock, Meta, Op, Options, WriteError};
use ferric_runtime::channel::recv;
use ferric_runtime::sim;
use ferric_test_support::{Deadline, Receive, wait_until};

use crate::common::chains::{self, Change, Lists, Step};
use crate::common::gate::Gate;
use crate::common::model::value;
use crate::common::rng::Rng;
use crate::common::watch::with_lists;
use crate::common::{
    NOW, eventually, first_seed, key, one_processor, options, put, quiet, rounds, run, scan,
    simulated, wait, wait_for_space,
};

const SEGMENT: u64 = 128 << 10;
const CAPACITY: u64 = 96 * SEGMENT;
/// A smaller disk, for tests that only fill it.
const SMALL: u64 = 24 * SEGMENT;

/// The parameters from which a value is generated.
#[derive(Clone, Copy, Debug)]
struct Stored {
    seed: u64,
    len: usize,
    expiry_ms: u64,
}

/// A store on a limited disk, and what it must contain.
struct Store {
    io: SimIo,
    capacity: u64,
    engine: Arc<Engine>,
    clock: Arc<ManualClock>,
    rng: Rng,
    model: BTreeMap<u64, Stored>,
    /// Bytes that the model's values take on disk.
    live: u64,
    /// The lengths of new values are between these.
    lens: (u64, u64),
    /// Collections, and how many of them grow in turn beside the other values.
    lists: Lists,
    list_count: u64,
    turn: u64,
    /// Whether a write that is refused as busy waits and retries.
    waits: bool,
}

fn name(number: u64) -> Vec<u8> {
    // Some keys are long.
    let width = if number.is_multiple_of(50) { 150 } else { 10 };
    format!("k{number:0width$}").into_bytes()
}

/// A record and its entry in the hint.
fn size_on_disk(number: u64, stored: &Stored) -> u64 {
    let key = name(number).len();
    ((32 + key + stored.len).next_multiple_of(8) + key + 12) as u64
}

/// Number of the first list. An earlier number would have a very long key.
const FIRST_LIST: u64 = 10;

/// A list as one record, and its entry in the hint.
fn list_size(list: Option<&(Vec<Vec<u8>>, u64)>) -> u64 {
    list.map_or(0, |(list, _)| 64 + list.iter().map(|string| 4 + string.len() as u64).sum::<u64>())
}

fn open(io: &SimIo, clock: &Arc<ManualClock>, segment_size: u64) -> Arc<Engine> {
    let options = Options {
        segment_size,
        clock: Arc::clone(clock) as _,
        checkpoint_bytes: 8 * segment_size,
        // The clock jumps in these tests, and a refused write must mean that there is no space.
        space_timeout: Duration::MAX,
        ..with_lists(options(Arc::new(io.clone())))
    };
    Engine::open(options).expect("open")
}

impl Store {
    fn new(seed: u64, capacity: u64, lens: (u64, u64)) -> Store {
        Store::with_segments(SEGMENT, seed, capacity, lens)
    }

    fn with_segments(segment_size: u64, seed: u64, capacity: u64, lens: (u64, u64)) -> Store {
        let (io, clock) = (SimIo::new(), Arc::new(ManualClock::new(NOW)));
        io.disk_full_after(capacity);
        let engine = open(&io, &clock, segment_size);
        let (rng, model, lists) = (Rng(seed), BTreeMap::new(), Lists::default());
        Store {
            io,
            capacity,
            engine,
            clock,
            rng,
            model,
            live: 0,
            lens,
            lists,
            list_count: 0,
            turn: 0,
            waits: true,
        }
    }

    /// Runs a command as the executor does, waiting as long as it is refused as busy.
    fn command(
        &self,
        mut command: impl FnMut(&mut Access<'_>) -> Result<(), WriteError>,
    ) -> Result<(), WriteError> {
        let mut outcome = Err(WriteError::Busy);
        let deadline = Deadline::start();
        while outcome == Err(WriteError::Busy) {
            assert!(!deadline.has_passed(), "a write waits for ever: {:?}", self.engine.stats());
            outcome = run(&self.engine, self.clock.now_ms(), &mut command).map(drop);
            if !self.waits {
                break;
            } else if outcome == Err(WriteError::Busy) {
                wait_for_space(&self.engine);
            }
        }
        outcome
    }

    /// Sets or deletes keys in one batch.
    fn write(&mut self, changes: &[(u64, Option<Stored>)]) -> Result<(), WriteError> {
        let names: Vec<Vec<u8>> = changes.iter().map(|(number, _)| name(*number)).collect();
        let values: Vec<Option<Vec<u8>>> =
            changes.iter().map(|(_, new)| new.map(|new| value(new.seed, new.len))).collect();
        self.command(|access| {
            let keys: Vec<Key<'_>> =
                names.iter().map(|it| key(&self.engine, access, 0, it)).collect();
            let op = |at: usize| match (changes[at].1, &values[at]) {
                (Some(Stored { expiry_ms, .. }), Some(value)) => {
                    Op::Put { key: keys[at], meta: Meta { expiry_ms, ..Meta::default() }, value }
                }
                _ => Op::Delete { key: keys[at] },
            };
            access.lock_all(&keys).write(&(0..keys.len()).map(op).collect::<Vec<_>>())
        })?;
        for &(number, new) in changes {
            let old = match new {
                Some(new) => self.model.insert(number, new),
                None => self.model.remove(&number),
            };
            let size = |stored: Option<Stored>| stored.map_or(0, |it| size_on_disk(number, &it));
            self.live = self.live + size(new) - size(old);
        }
        Ok(())
    }

    /// Runs a step that changes the list `key` alone.
    fn change_list(&mut self, key: u64, step: &Step, adds_data: bool) -> Result<(), WriteError> {
        self.command(|access| {
            access.set_adds_data(adds_data);
            chains::execute_in(&self.engine, access, step)
        })?;
        self.live -= list_size(self.lists.0.get(&key));
        self.lists.apply(step);
        self.live += list_size(self.lists.0.get(&key));
        Ok(())
    }

    /// Appends to the list whose turn it is, or replaces one of its elements.
    fn write_list(&mut self, appends: bool) -> Result<(), WriteError> {
        self.turn += 1;
        let key = FIRST_LIST + self.turn % self.list_count;
        let string = value(self.rng.next(), 1_000);
        let step = match self.lists.0.get(&key).map(|(list, _)| list.len()) {
            None => Step::Put { key, list: vec![string], expiry_ms: 0 },
            Some(len) => {
                let place = if appends { len } else { self.rng.below(len as u64) as usize };
                Step::Write { changes: vec![Change { key, place, string }], deletes: Vec::new() }
            }
        };
        self.change_list(key, &step, true)
    }

    fn delete_list(&mut self, key: u64) {
        let step = Step::Write { changes: Vec::new(), deletes: vec![key] };
        let outcome = self.change_list(key, &step, false);
        self.expect("a deletion", outcome);
    }

    /// Appends to the lists in turn until that is refused.
    fn fill_lists(&mut self) {
        while self.write_list(true).is_ok() {
            if self.turn.is_multiple_of(200) {
                self.sync();
            }
        }
        self.sync();
    }

    fn new_value(&mut self, expiry_ms: u64) -> Stored {
        let (min_len, max_len) = self.lens;
        // Short values are the most common.
        let bound = self.rng.below(max_len - min_len + 1) + 1;
        Stored { seed: self.rng.next(), len: (min_len + self.rng.below(bound)) as usize, expiry_ms }
    }

    /// How many keys a batch has, so that it is a few KiB.
    fn batch_len(&mut self) -> u64 {
        1 + self.rng.below(16_000 / (self.lens.0 + self.lens.1 + 100))
    }

    /// Adds a batch of new keys.
    fn add(&mut self, expiry_ms: u64) -> Result<(), WriteError> {
        let first = self.next_number();
        let numbers = first..first + self.batch_len();
        let changes: Vec<_> =
            numbers.map(|number| (number, Some(self.new_value(expiry_ms)))).collect();
        self.write(&changes)
    }

    fn add_one(&mut self) -> Result<(), WriteError> {
        let (number, new) = (self.next_number(), self.new_value(0));
        self.write(&[(number, Some(new))])
    }

    fn next_number(&self) -> u64 {
        self.model.keys().next_back().map_or(0, |last| last + 1)
    }

    /// A batch of different keys that exist.
    fn some_keys(&mut self) -> Vec<u64> {
        let end = self.next_number();
        let picks = (0..self.batch_len()).map(|_| self.rng.below(end)).collect::<Vec<_>>();
        let mut keys: Vec<u64> =
            picks.iter().filter_map(|&from| Some(*self.model.range(from..).next()?.0)).collect();
        keys.sort_unstable();
        keys.dedup();
        keys
    }

    fn delete_some(&mut self) {
        let changes: Vec<_> = self.some_keys().into_iter().map(|number| (number, None)).collect();
        let outcome = self.write(&changes);
        self.expect("a deletion", outcome);
    }

    fn expect(&self, what: &str, outcome: Result<(), WriteError>) {
        let percent = self.live * 100 / self.capacity;
        assert_eq!(outcome, Ok(()), "{what} with {percent} % live data: {:?}", self.engine.stats());
    }

    fn sync(&self) {
        assert!(wait(&self.engine, self.engine.written()), "{:?}", self.engine.wait_failure());
    }

    /// Adds keys until that is refused.
    fn fill(&mut self, expiry_ms: u64) {
        while self.add(expiry_ms).is_ok() {
            if self.rng.one_in(8) {
                self.sync();
            }
        }
        self.sync();
    }

    /// Adds keys until they take `bytes`.
    fn grow_to(&mut self, bytes: u64) {
        while self.live < bytes {
            self.add(0).expect("there is space");
        }
        self.sync();
    }

    /// Waits for the four files of the reserve, and the one for writes in flight.
    fn await_reserve(&self) {
        let is_reserve = |path: &&std::path::PathBuf| path.to_string_lossy().contains("reserve-");
        eventually("the reserve is held", || {
            self.io.file_names().iter().filter(is_reserve).count() >= 5
        });
        self.engine.sweep_now();
    }

    /// Simulates another program taking all free space, without a call that a [`Gate`] would stop.
    fn take_free_space(&mut self) {
        self.capacity = self.io.used();
        self.io.disk_full_after(self.capacity);
    }

    /// Simulates another program that fills the disk with a file.
    fn fill_from_outside(&self) {
        let other = self.io.open(Path::new("/other"), OpenMode::Create).expect("create");
        eventually("the disk is full", || {
            let len = other.len().expect("length") + self.capacity.saturating_sub(self.io.used());
            other.allocate(len).is_ok() && self.io.used() >= self.capacity
        });
        other.sync_data().and_then(|()| self.io.sync_dir(Path::new("/"))).expect("sync");
    }

    fn pass_time(&mut self, ms: u64) {
        let now_ms = self.clock.now_ms() + ms;
        self.clock.set(now_ms);
        let expired = self.model.extract_if(.., |_, it| it.expiry_ms != 0 && it.expiry_ms < now_ms);
        self.live -= expired.map(|(number, it)| size_on_disk(number, &it)).sum::<u64>();
        self.await_expiry();
    }

    fn await_expiry(&self) {
        let keys = (self.model.len() + self.lists.0.len()) as u64;
        let state = || (keys, self.engine.is_clock_steady(), self.engine.stats());
        wait_until!(self.engine.stats().keys == keys, state());
    }

    /// Cuts the power during background work, then reopens and checks the store.
    fn crash(&mut self) {
        self.sync();
        let mut images = self.io.crash_images(self.rng.next(), 4);
        let image = images.swap_remove(self.rng.below(images.len() as u64) as usize);
        drop(self.engine.close());
        image.disk_full_after(self.capacity);
        (self.engine, self.io) = (open(&image, &self.clock, SEGMENT), image);
        // A log whose last segment is empty may not show its time. The store then expires nothing
        // until the clock has run for a while, which this one does only when it is told to.
        self.pass_time(if self.engine.is_clock_steady() { 0 } else { 20_000 });
        self.check();
    }

    fn check(&self) {
        for key in FIRST_LIST..FIRST_LIST + self.list_count {
            let list = chains::get(&self.engine, key).expect("read");
            assert!(list.as_ref() == self.lists.0.get(&key), "list {key} has changed");
        }
        let mut seen = 0;
        scan(&self.engine, 0, self.clock.now_ms(), 1_000, |key, entry| {
            if key.starts_with(b"list") {
                return;
            }
            let number = String::from_utf8_lossy(&key[1..]).parse().expect("a number");
            let stored = self.model.get(&number).expect("a key has come back");
            assert!(entry.value == value(stored.seed, stored.len), "key {number} has changed");
            seen += 1;
        });
        assert!(seen >= self.model.len(), "{seen} of {} keys", self.model.len());
    }

    /// Overwrites, deletes and adds `bytes` with live data at 85 % of the disk.
    fn churn(&mut self, bytes: u64) {
        let mut written = 0;
        while written < bytes {
            // Expiries are far from the times that the clock shows: the index rounds them.
            let expiry_ms = if self.rng.one_in(20) { self.clock.now_ms() + 15_000 } else { 0 };
            let grows = self.live < self.capacity * 85 / 100;
            let outcome = if self.list_count > 0 && !self.rng.one_in(4) {
                written += if grows { 0 } else { 4_000 };
                (0..4).try_for_each(|_| self.write_list(grows))
            } else if grows {
                self.add(expiry_ms)
            } else if self.rng.one_in(4) {
                self.delete_some();
                Ok(())
            } else {
                let keys = self.some_keys();
                let renew = |number| {
                    let stored =
                        Stored { seed: written + number, expiry_ms, ..self.model[&number] };
                    (number, Some(stored))
                };
                let changes: Vec<_> = keys.into_iter().map(renew).collect();
                written +=
                    changes.iter().map(|(n, _)| size_on_disk(*n, &self.model[n])).sum::<u64>();
                self.write(&changes)
            };
            self.expect("a write", outcome);
            match self.rng.below(2_000) {
                0 => self.crash(),
                1 => self.engine.compact_now(Box::new(drop)),
                2 => self.engine.checkpoint(Box::new(drop)),
                3..6 => self.pass_time(10_000),
                6..200 => self.sync(),
                _ => {}
            }
        }
    }

    /// Deletes until live data is at `percent` of the disk; then writes must be accepted.
    fn delete_down_to(&mut self, percent: u64) {
        while self.live > self.capacity * percent / 100 {
            self.delete_some();
            if self.list_count > 0 {
                let key = FIRST_LIST + self.rng.below(self.list_count);
                self.delete_list(key);
            }
            if self.rng.one_in(3) {
                self.sync();
            }
        }
        self.expect_writes();
    }

    fn expect_writes(&mut self) {
        let outcome = self.add(0);
        self.expect("a write after deleting", outcome);
        assert_eq!(self.engine.paused(), None);
    }

    fn flush(&mut self) {
        let outcome = self.command(|access| access.flush(&[0]));
        self.expect("a flush", outcome);
        (self.model, self.live) = (BTreeMap::new(), 0);
    }

    fn close(self) {
        self.check();
        self.engine.close().expect("close");
    }
}

/// Ranges of value lengths: small, several KiB, and mixed.
const LENS: [(u64, u64); 3] = [(60, 300), (2_000, 12_000), (0, 4_000)];

#[test]
#[ignore = "slow"]
fn writes_continue_below_85_percent_and_deleting_frees_a_full_disk() {
    let _simulation = simulated();
    for seed in first_seed()..first_seed() + rounds(4) {
        println!("seed {seed}");
        let mut store = Store::new(seed, CAPACITY, LENS[seed as usize % LENS.len()]);
        store.list_count = if seed.is_multiple_of(4) { 1_000 } else { 0 };
        store.churn(CAPACITY / 4);
        store.fill(0);
        assert!(store.live > CAPACITY * 85 / 100, "refused at {} bytes", store.live);
        if store.rng.one_in(2) {
            store.crash();
        }
        store.delete_down_to(84);
        store.churn(CAPACITY / 10);
        store.crash();
        store.close();
    }
}

#[test]
#[ignore = "slow"]
fn deleting_works_after_another_program_has_filled_the_disk_and_after_a_restart() {
    let _simulation = simulated();
    for seed in first_seed()..first_seed() + rounds(3) {
        println!("seed {seed}");
        let mut store = Store::new(seed, SMALL, LENS[seed as usize % LENS.len()]);
        store.grow_to(SMALL / 2);
        store.await_reserve();
        store.fill_from_outside();
        store.fill(0);
        store.crash();
        store.delete_down_to(20);
        store.close();
    }
}

#[test]
fn writes_that_are_admitted_before_the_disk_fills_leave_the_reserve() {
    let _simulation = simulated();
    // Many short writes, and one that is longer than the whole reserve.
    for len in [4_000, 6 * SEGMENT] {
        let mut store = Store::new(1, CAPACITY, LENS[1]);
        store.grow_to(SMALL / 2);
        store.await_reserve();
        let (gate, written) = (Gate::before(&store.io), store.engine.written());
        (store.lens, store.waits) = ((len, len), false);
        while store.engine.written() == written {
            gate.open();
            store.engine.sweep_now();
            gate.close();
            while store.add_one().is_ok() {}
        }
        store.take_free_space();
        gate.open();
        (store.lens, store.waits) = (LENS[1], true);
        store.fill(0);
        store.crash();
        store.delete_down_to(20);
        store.close();
    }
}

#[test]
#[ignore = "slow"]
fn hints_that_are_due_when_the_disk_fills_leave_the_reserve() {
    let _simulation = simulated();
    fill_the_disk_while_hints_are_due();
}

/// In some orders of the threads, compaction gave the segments the hints that had no space.
#[test]
#[ignore = "slow"]
fn compacting_segments_without_hints_leaves_the_reserve() {
    let _processor = one_processor();
    (1..=5).for_each(|seed| sim::run(seed, fill_the_disk_while_hints_are_due));
}

fn fill_the_disk_while_hints_are_due() {
    let mut store = Store::new(1, CAPACITY, (20, 40));
    store.grow_to(SMALL / 4);
    store.await_reserve();
    // The thread that writes hints stays in this callback while the log grows.
    let ((arrive, arrived), (resume, resumed)) = (channel(), channel::<()>());
    store.engine.checkpoint(Box::new(move |_| _ = (arrive.send(()), recv(&resumed))));
    arrived.receive("the checkpoint");
    store.grow_to(SMALL);
    store.take_free_space();
    drop(resume);
    store.fill(0);
    store.delete_down_to(40);
    store.crash();
    store.close();
}

#[test]
fn a_measurement_counts_a_segment_that_is_being_made_once() {
    let _simulation = simulated();
    let io = SimIo::new();
    io.disk_full_after(CAPACITY);
    let options = Options { segment_size: SEGMENT, ..quiet(Arc::new(io.clone())) };
    let engine = Engine::open(options).expect("open");
    let before = engine.stats().disk_usable_bytes;
    let (measured, (sender, usable)) = (Arc::clone(&engine), channel());
    io.on_call(Box::new(move |_, _| {
        measured.sweep_now();
        sender.send(measured.stats().disk_usable_bytes).expect("the test waits");
    }));
    assert!(wait(&engine, put(&engine, b"first", b"value").expect("put")));
    io.on_call(Box::new(|_, _| {}));
    let usable: Vec<u64> = usable.try_iter().collect();
    assert!(usable.len() > 3, "the first segment has been made");
    assert!(usable.iter().all(|it| it.abs_diff(before) < SEGMENT / 4), "{before}, then {usable:?}");
    engine.close().expect("close");
}

#[test]
fn live_bytes_do_not_depend_on_size_classes() {
    let _simulation = simulated();
    // Records at both ends of the class from 1 to 2 KiB.
    for len in [1_000, 1_980] {
        let mut store = Store::new(1, 1 << 40, (len, len));
        let check = |store: &Store| {
            let records = store.model.keys().map(|&it| 32 + name(it).len() as u64 + len);
            let (records, stats) = (records.sum::<u64>(), store.engine.stats());
            assert!(stats.live_bytes.abs_diff(records) < records / 20, "{records}: {stats:?}");
        };
        store.grow_to(SMALL / 2);
        check(&store);
        (0..100).for_each(|_| store.delete_some());
        check(&store);
        let (sender, receiver) = channel();
        store.engine.compact_now(Box::new(move |outcome| drop(sender.send(outcome))));
        assert_eq!(receiver.receive("the compaction"), Ok(()));
        check(&store);
        store.close();
    }
}

#[test]
#[ignore = "slow"]
fn deleting_leads_out_of_a_full_disk_whose_checkpoint_exceeds_the_reserve() {
    let _simulation = simulated();
    for is_filled_by_others in [false, true] {
        let mut store = Store::new(1, 2 * SMALL, (0, 8));
        store.grow_to(SMALL);
        let checkpoint = |store: &Store| {
            let (sender, receiver) = channel();
            store.engine.checkpoint(Box::new(move |outcome| drop(sender.send(outcome))));
            receiver.receive("the checkpoint")
        };
        assert_eq!(checkpoint(&store), Ok(()));
        if is_filled_by_others {
            store.await_reserve();
            store.take_free_space();
        }
        store.fill(0);
        let stats = store.engine.stats();
        assert!(stats.keys * 16 > stats.disk_reserve_bytes, "{stats:?}");
        assert!(checkpoint(&store).is_err_and(|error| error.contains("not enough disk space")));
        store.crash();
        store.delete_down_to(60);
        store.close();
    }
}

#[test]
#[ignore = "slow"]
fn scattered_deletions_of_tiny_values_lead_out_of_a_full_disk() {
    let _simulation = simulated();
    let mut store = Store::new(1, SMALL, (20, 40));
    store.fill(0);
    store.delete_down_to(55);
    store.close();
}

#[test]
fn a_flush_makes_a_full_disk_writable_at_once() {
    let _simulation = simulated();
    let mut store = Store::new(1, SMALL, LENS[2]);
    store.fill(0);
    assert_eq!(
        (store.engine.paused(), store.add(0)),
        (Some("the disk is full"), Err(WriteError::Full))
    );
    let full = store.engine.stats();
    assert!(full.disk_state == "full" && full.disk_usable_bytes < SMALL / 10, "{full:?}");
    store.flush();
    store.expect_writes();
    store.close();
}

#[test]
fn expired_data_is_reclaimed_on_a_full_disk() {
    let _simulation = simulated();
    let mut store = Store::new(1, SMALL, LENS[0]);
    store.fill(NOW + 5_000);
    store.pass_time(10_000);
    eventually("writes are accepted again", || store.add(0).is_ok());
    store.crash();
    store.close();
}

#[test]
#[ignore = "slow"]
fn a_quota_is_budgeted_like_a_disk() {
    let _simulation = simulated();
    let mut store = Store::new(1, 1 << 40, LENS[1]);
    store.io.set_quota(2 * SMALL);
    store.capacity = 2 * SMALL;
    let is_reserve = |path: &std::path::PathBuf| path.ends_with("reserve-2");
    while store.add(0).is_ok() {
        store.sync();
        // A quota gives no warning, so the reserve must exist before it is reached.
        if (SMALL..SMALL + SEGMENT).contains(&store.live) {
            eventually("the reserve is held", || store.io.file_names().iter().any(is_reserve));
        }
    }
    assert!(store.live > store.capacity * 3 / 4, "refused at {} bytes", store.live);
    store.delete_down_to(50);
    store.close();
}

#[test]
fn waiting_for_a_frame_without_disk_space_times_out() {
    let _simulation = simulated();
    let mut store = Store::new(1, SMALL, LENS[0]);
    store.io.copy_on_write();
    store.add(0).expect("there is space");
    store.sync();
    // The disk fills after the write has been admitted.
    store.io.on_call(Box::new(|io, _| io.disk_full_after(0)));
    store.add(0).expect("admitted");
    let (lsn, (sender, receiver)) = (store.engine.written(), channel());
    let waiter = Box::new(move |outcome| drop(sender.send(outcome)));
    assert!(store.engine.wait_durable(lsn, waiter).is_none());
    eventually("writes are refused", || store.engine.paused().is_some());
    assert_eq!(store.add(0), Err(WriteError::Full));
    eventually("the wait ends", || {
        store.clock.set(store.clock.now_ms() + 1_000);
        store.engine.wait_failure().is_some()
    });
    assert!(receiver.receive("the sync").is_err() && !store.engine.is_durable(lsn));
    assert_eq!(store.engine.failure(), None);

    store.io.on_call(Box::new(|_, _| {}));
    store.io.disk_full_after(SMALL);
    eventually("the frame is written", || {
        store.engine.is_durable(lsn) && store.engine.wait_failure().is_none()
    });
    eventually("writes are accepted again", || store.add(0).is_ok());
    store.crash();
    store.close();
}

#[test]
#[ignore = "slow"]
fn a_large_value_that_fills_the_disk_can_be_trimmed() {
    let _simulation = simulated();
    // The smallest segments that a server chooses. Shorter ones cannot hold a part of a large
    // value, so each rewrite would grow it by half.
    let store = Store::with_segments(1 << 20, 1, 24 << 20, LENS[0]);
    let change = |place: usize, len: usize| {
        let changes = vec![Change { key: 0, place, string: value(place as u64, len) }];
        let step = Step::Write { changes, deletes: Vec::new() };
        store.command(|access| {
            access.set_adds_data(len > 0);
            chains::execute_in(&store.engine, access, &step)
        })
    };
    let list = Step::Put { key: 0, list: vec![vec![1; 1_000]], expiry_ms: 0 };
    chains::execute(&store.engine, &list).expect("put");
    let count = (0..).take_while(|&place| change(place, 8_000).is_ok()).count();
    assert!(count as u64 * 8_000 > store.capacity / 5, "only {count} elements");
    // Each in a frame of its own: together they take more than deletions have in reserve.
    for place in 1..count {
        store.expect("a trim", change(place, 0));
        store.sync();
    }
    store.expect("a write after trimming", change(1, 100_000));
    store.engine.close().expect("close");
}

#[test]
#[ignore = "slow"]
fn deleting_collections_that_were_written_in_turn_leads_out_of_a_full_disk() {
    let _simulation = simulated();
    // Lists that fit into one record, and lists of several parts.
    for (list_count, percent, fifths) in [(500, 70, 1), (10, 30, 3)] {
        let mut store = Store { list_count, ..Store::new(1, 2 * SMALL, LENS[0]) };
        store.fill_lists();
        assert!(store.live > store.capacity * percent / 100, "refused at {} bytes", store.live);
        let doomed = (FIRST_LIST..FIRST_LIST + list_count).filter(|key| key % 5 < fifths);
        doomed.for_each(|key| store.delete_list(key));
        store.expect_writes();
        store.crash();
        store.close();
    }
}

#[test]
#[ignore = "slow"]
fn trimming_many_small_collections_leads_out_of_a_full_disk() {
    let _simulation = simulated();
    let mut store = Store { list_count: 300, ..Store::new(1, SMALL, LENS[0]) };
    store.fill_lists();
    for key in FIRST_LIST..FIRST_LIST + store.list_count {
        for place in 0..2 {
            let changes = vec![Change { key, place, string: Vec::new() }];
            let outcome = store.change_list(key, &Step::Write { changes, deletes: vec![] }, false);
            store.expect("a trim", outcome);
        }
    }
    while store.live < SMALL * 3 / 5 {
        store.expect_writes();
    }
    store.close();
}

#[test]
fn manual_compaction_ends_under_writes_and_releases_space_as_it_goes() {
    let _simulation = simulated();
    let mut store = Store::new(1, 1 << 40, (4_000, 4_000));
    store.engine.close().expect("close");
    let quiet = Options { merge_rate: 0, ..quiet(Arc::new(store.io.clone())) };
    store.engine = Engine::open(quiet).expect("open without background compaction");
    store.grow_to(CAPACITY / 2);
    (0..100).for_each(|_| store.delete_some());
    store.sync();
    let before = store.io.used();
    let (sender, receiver) = channel();
    let (peak_sender, peaks) = channel();
    store.io.on_call(Box::new(move |io, _| peak_sender.send(io.used()).unwrap_or(())));
    store.engine.compact_now(Box::new(move |outcome| drop(sender.send(outcome))));
    // Each round's output gets garbage before the next begins, as far as this thread keeps up.
    let mut outcome = None;
    while outcome.is_none() {
        let merges = store.engine.stats().merges;
        assert!(merges < 100, "it does not end");
        (0..3).for_each(|_| store.delete_some());
        eventually("a round ends", || {
            outcome = receiver.try_recv().ok();
            outcome.is_some() || store.engine.stats().merges > merges
        });
    }
    assert_eq!(outcome, Some(Ok(())));
    let peak = peaks.try_iter().max().expect("it has written");
    assert!(peak < before + 12 * SEGMENT, "{before} bytes before, {peak} at most");
    assert!(store.io.used() < before);
    store.close();
}

#[test]
fn a_new_store_on_a_small_disk_has_small_segments() {
    let _simulation = simulated();
    let io = SimIo::new();
    io.disk_full_after(500 << 20);
    let engine = Engine::open(Options::new("/store", Arc::new(io.clone()))).expect("open");
    assert!(engine.stats().disk_reserve_bytes < 10 << 20);
    engine.close().expect("close");
}

#[test]
fn a_flush_frees_space_after_another_program_has_taken_the_reserve_again_and_again() {
    let _simulation = simulated();
    let mut store = Store::new(1, SMALL, LENS[1]);
    store.grow_to(SMALL / 2);
    store.await_reserve();
    let io = store.io.clone();
    // The other program takes all space that the store releases before the store can use it.
    let is_given_up = |path: &std::path::PathBuf| {
        let name = path.to_string_lossy();
        name.contains("reserve-") && !name.ends_with("reserve-last")
    };
    store.sync();
    store.engine.close().expect("close");
    io.file_names().into_iter().filter(is_given_up).for_each(|it| io.remove(&it).expect("gone"));
    store.take_free_space();
    store.engine = open(&io, &store.clock, SEGMENT);
    store.fill(0);
    store.check();
    store.flush();
    store.expect_writes();
    store.close();
}
