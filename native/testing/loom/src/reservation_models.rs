//! Models of writers at the log tail running concurrently with the committer.
//!
//! A record is one or more cells. loom fails a model when two threads access a cell without
//! synchronization, so it is enough for each thread to make all the accesses that it is allowed to.

use std::ops::Range;
use std::sync::Arc;

use loom::cell::UnsafeCell;
use loom::sync::Mutex;
use loom::thread;

use crate::explore;
use crate::log::handover::Handover;
use crate::log::reservation::{End, Reservation};

/// Cells in the whole log. A frame begins with one cell that belongs to no record.
const CELLS: usize = 20;
/// Maximum cells that a writer reserves without the lock.
const SHORT: u64 = 2;

/// The part of the log that the tail needs.
struct Log {
    reservation: Reservation<SHORT>,
    /// The tail lock, with the end of the log. Its `next` is valid while the reservation is held.
    tail: Mutex<End>,
    cells: [UnsafeCell<u32>; CELLS],
    handover: Handover,
}

// SAFETY: loom checks every access to the cells for races.
unsafe impl Sync for Log {}

impl Log {
    /// An empty log for two writers, whose first segment has `segment` cells.
    fn new(segment: u64) -> Log {
        let end = End { next: 1, frame_start: 0, segment_end: segment };
        Log {
            reservation: Reservation::new(2, end, false),
            tail: Mutex::new(end),
            cells: std::array::from_fn(|_| UnsafeCell::new(0)),
            handover: Handover::default(),
        }
    }

    fn fill(&self, cells: Range<u64>, value: u32) {
        for cell in cells {
            // SAFETY: loom would notice another access.
            self.cells[cell as usize].with_mut(|cell| unsafe { *cell = value });
        }
    }

    fn read(&self, cells: Range<u64>) -> Vec<u32> {
        // SAFETY: as above.
        cells.map(|cell| self.cells[cell as usize].with(|cell| unsafe { *cell })).collect()
    }

    /// Changes the end with the lock held.
    fn hold<T>(&self, change: impl FnOnce(&mut End) -> T) -> T {
        let mut end = self.tail.lock().expect("no model panics here");
        if let Some(next) = self.reservation.hold() {
            end.next = next;
        }
        let result = change(&mut end);
        self.reservation.resume(*end, false);
        result
    }

    /// Appends a record of `len` cells. If the open segment is full, starts a new one that spans
    /// all remaining cells.
    fn append(&self, writer: usize, len: u64, value: u32) -> u64 {
        let claim = self.reservation.take(writer, len, u64::MAX).unwrap_or_else(|| {
            self.hold(|end| {
                if end.next + len > end.segment_end {
                    let start = end.segment_end;
                    *end = End { next: start + 1, frame_start: start, segment_end: CELLS as u64 };
                }
                end.next += len;
                self.reservation.take_held(writer, end.next - len, len)
            })
        });
        self.fill(claim.address..claim.address + len, value);
        claim.address
    }

    /// Overwrites a record of `len` cells, and extends it by `more`. Returns false if it has been
    /// sealed, or must grow but is not the last one.
    fn update(&self, writer: usize, address: u64, (len, more): (u64, u64), value: u32) -> bool {
        let end = address + len;
        let Some(claim) = self.reservation.reopen(writer, address) else { return false };
        if more > 0 && !self.reservation.extend(&claim, end, more, u64::MAX) {
            return false;
        }
        self.fill(address..end + more, value);
        true
    }

    /// Seals the open frame as the committer does, and returns its contents, which no writer
    /// changes any more.
    fn take(&self) -> Vec<u32> {
        let frame = self.hold(|end| {
            let frame = end.frame_start + 1..end.next;
            (end.frame_start, end.next) = (frame.end, frame.end + 1);
            frame
        });
        self.reservation.wait_for_writers(frame.end);
        self.read(frame)
    }

    fn has_work(&self) -> bool {
        let end = self.tail.lock().expect("no model panics here");
        self.reservation.next().unwrap_or(end.next) > end.frame_start + 1
    }
}

/// Runs `write` for writers 0 and 1 on their own threads, concurrently with `take`.
fn run_concurrently<T: 'static>(
    preemptions: usize,
    segment: u64,
    write: fn(&Log, usize) -> T,
    take: fn(&Log) -> Vec<u32>,
    then: fn(&Log, Vec<u32>, [T; 2]),
) {
    explore(preemptions, move || {
        let log = Arc::new(Log::new(segment));
        let threads = [0, 1].map(|writer| {
            let log = Arc::clone(&log);
            thread::spawn(move || write(&log, writer))
        });
        let taken = take(&log);
        let written = threads.map(|thread| thread.join().expect("the writer has not failed"));
        then(&log, taken, written);
    });
}

/// Each record appears exactly once, and complete, in its frame.
pub fn a_frame_is_taken_when_its_records_are_there() {
    run_concurrently(
        3,
        CELLS as u64,
        |log, writer| log.append(writer, 2, writer as u32 + 1),
        Log::take,
        |log, mut taken, _| {
            taken.extend(log.take());
            assert!(taken == [1, 1, 2, 2] || taken == [2, 2, 1, 1], "{taken:?}");
        },
    );
}

/// An overwrite is either visible in the sealed frame, or fails because it came too late.
pub fn a_sealed_record_is_not_overwritten() {
    explore(3, || {
        let log = Arc::new(Log::new(CELLS as u64));
        let address = log.append(0, 1, 1);
        let writer = {
            let log = Arc::clone(&log);
            thread::spawn(move || [2, 3].map(|value| log.update(0, address, (1, 0), value)))
        };
        let taken = log.take();
        let updated = writer.join().expect("the writer has not failed");
        let last = if updated[1] { 3 } else { 1 + u32::from(updated[0]) };
        assert_eq!((&*taken, log.read(1..2)), (&[last][..], vec![last]), "{updated:?}");
    });
}

/// A record grows only if no other record follows it and its frame is open.
pub fn only_the_last_record_becomes_longer() {
    explore(3, || {
        let log = Arc::new(Log::new(CELLS as u64));
        let address = log.append(0, 1, 1);
        let threads = [0, 1].map(|writer| {
            let log = Arc::clone(&log);
            thread::spawn(move || match writer {
                0 => log.update(0, address, (1, 1), 2),
                _ => log.append(1, 1, 3) > address,
            })
        });
        let mut taken = log.take();
        let [longer, _] = threads.map(|thread| thread.join().expect("no writer has failed"));
        taken.extend(log.take());
        assert_eq!(taken, if longer { [2, 2, 3].to_vec() } else { [1, 3].to_vec() });
    });
}

/// No record crosses the end of its segment, even during a segment switch, and none is lost between
/// the two.
pub fn records_stay_in_their_segment() {
    run_concurrently(
        3,
        // Two cells before the segment boundary.
        2 + 2 * SHORT,
        |log, writer| [1, 2, 1].map(|len| (log.append(writer, len, 1), len)),
        |_| Vec::new(),
        |log, _, written| {
            let mut written = written.concat();
            written.sort_unstable();
            let end = log.hold(|end| *end);
            let mut next = 1;
            for (address, len) in written {
                if address != next {
                    assert_eq!(address, 2 + 2 * SHORT + 1, "it begins the second segment");
                }
                next = address + len;
                assert!(next <= end.frame_start || address > end.frame_start);
            }
            assert_eq!(next, end.next);
        },
    );
}

/// The committer sleeps when there is no work, and is woken for each record that arrives later.
pub fn every_record_wakes_the_committer() {
    run_concurrently(
        2,
        CELLS as u64,
        |log, writer| {
            log.append(writer, 1, 1);
            log.handover.wake();
        },
        |log| {
            log.handover.begin();
            let mut taken = Vec::new();
            while taken.len() < 2 {
                log.handover.wait(|| log.has_work(), || None);
                taken.extend(log.take());
            }
            taken
        },
        |_, taken, _| assert_eq!(taken, [1, 1]),
    );
}
