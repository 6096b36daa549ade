//! A model of the engine: a list of frames, of which a crash keeps the synced ones and some more.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::path::Path;
use std::rc::Rc;

use fastrand::Rng;
use ferric_cluster::Event;
use ferric_consensus::Frame;
use ferric_engine::io::{Io, OpenMode};
use ferric_engine::replica::{FrameInfo, LogEnd};

use crate::broken::Broken;
use crate::checks::{Outcome, Write};
use crate::disk::{DIR, Disk, Image};
use crate::store::{Engine, HEADER};
use crate::world::MAX_KEYS;

/// The file by which the node knows that there is a store.
pub const MANIFEST: &str = "STORE";
/// The error of a corrupt store that does not open.
pub const CORRUPT: &str = "the store is corrupt";
/// The distance between the addresses of two frames.
pub const STRIDE: u64 = 4096;

/// Four words of header (number, term, commit index, length), and two for each write.
#[derive(Clone)]
struct Entry(Rc<[u8]>);

impl Entry {
    fn new(number: u64, term: u32, commit: u64, writes: &[Write]) -> Entry {
        let len = (HEADER + 16 * writes.len()) as u64;
        let header = [number, term.into(), commit, len, 0, 0, 0, 0];
        let words = header.into_iter().chain(writes.iter().flat_map(|it| [it.id, it.key]));
        Entry(words.flat_map(u64::to_le_bytes).collect())
    }

    fn at(&self) -> FrameInfo {
        let (number, term) = (word(&self.0, 0), word(&self.0, 1) as u32);
        FrameInfo { number, term, address: number * STRIDE, len: self.0.len() as u64 }
    }

    fn writes(&self) -> impl DoubleEndedIterator<Item = Write> {
        writes_of(&self.0)
    }
}

pub fn writes_of(frame: &[u8]) -> impl DoubleEndedIterator<Item = Write> {
    frame[HEADER..].chunks(16).map(|it| Write { id: word(it, 0), key: word(it, 1) })
}

fn word(bytes: &[u8], index: usize) -> u64 {
    u64::from_le_bytes(bytes[8 * index..8 * index + 8].try_into().unwrap())
}

/// The on-disk state of a model store.
#[derive(Clone, Default)]
pub struct Log {
    /// All frames from the first.
    entries: Vec<Entry>,
    /// The number of leading frames that are compacted, so that only their writes remain.
    compacted: usize,
    /// The commit index of the last checkpoint.
    checkpoint: u64,
    pub corruption: Option<Corruption>,
}

#[derive(Clone, Copy)]
pub struct Corruption {
    /// This frame cannot be read.
    pub frame: u64,
    pub is_known: bool,
    pub prevents_opening: bool,
}

impl Log {
    pub fn last_frame(&self) -> u64 {
        self.entries.len() as u64
    }

    /// The number of each write's frame, and its ID.
    pub fn writes(&self) -> impl Iterator<Item = (u64, u64)> {
        let entries = self.entries.iter().zip(1..);
        entries.flat_map(|(entry, number)| entry.writes().map(move |write| (number, write.id)))
    }

    /// Whether both logs have the same frames up to `last`.
    pub fn begins_like(&self, other: &Log, last: u64) -> bool {
        let mut pairs = self.entries.iter().zip(&other.entries).take(last as usize);
        pairs.all(|(own, other)| own.0 == other.0)
    }

    /// The log of a single server.
    pub fn of(writes: impl Iterator<Item = Write>) -> Log {
        let frames = writes.zip(1..).map(|(write, number)| Entry::new(number, 3, 0, &[write]));
        Log { entries: frames.collect(), ..Log::default() }
    }
}

pub struct Model {
    log: Rc<RefCell<Log>>,
    end: LogEnd,
    synced: usize,
    commit: u64,
    keep_from: u64,
    /// The term in which the store accepts writes.
    term: Option<u32>,
    /// The writes of the next frame, if there is going to be one.
    unsealed: Option<Vec<Write>>,
    events: VecDeque<Event>,
    failure: Option<String>,
    broken: Option<Broken>,
    /// The number of fully applied frames. The first half of the next frame is visible too.
    applied: usize,
    /// Whether applying frames takes a step of its own, after they have been synced.
    pub applies_slowly: bool,
    /// The last round of barriers that the node has taken.
    round: u64,
    /// The ID of each barrier, its round, and the frame that it waits for once that is known.
    barriers: Vec<(u64, u64, Option<u64>)>,
    refused_barriers: Vec<u64>,
}

impl Model {
    pub fn open(
        disk: &mut Disk,
        dir: &Path,
        last_frame: Option<u64>,
        broken: Option<Broken>,
    ) -> Outcome<Model> {
        if disk.io.open(&dir.join(MANIFEST), OpenMode::Read).is_err() {
            disk.write(dir, &Model::image(Log::default())).map_err(|error| error.to_string())?;
        }
        // An earlier attempt may have failed halfway.
        disk.io.sync_dir(dir).map_err(|error| error.to_string())?;
        // The node has moved the files of a seed here, unless they have been replaced since.
        let seed = disk.logs.remove(Path::new(DIR)).unwrap_or_default();
        let shared = Rc::clone(disk.logs.entry(dir.to_owned()).or_insert(seed));
        let mut log = shared.borrow_mut();
        if log.corruption.is_some_and(|it| it.prevents_opening) {
            return Err(CORRUPT.into());
        }
        log.entries.truncate(last_frame.map_or(usize::MAX, |last| last as usize));
        let (synced, before) = (log.entries.len(), log.entries[..log.compacted].last());
        let commit = match broken {
            Some(Broken::AllOnDiskIsCommitted) => synced as u64,
            _ => log.entries.last().map_or(0, |last| word(&last.0, 2)).max(log.checkpoint),
        };
        let end = LogEnd {
            before: before.map_or((0, 0), |entry| (entry.at().number, entry.at().term)),
            frames: log.entries[log.compacted..].iter().map(Entry::at).collect(),
            committed: commit,
        };
        drop(log);
        Ok(Model {
            log: shared,
            end,
            synced,
            commit,
            keep_from: 0,
            term: None,
            unsealed: None,
            events: VecDeque::new(),
            failure: None,
            broken,
            applied: synced,
            applies_slowly: false,
            round: 0,
            barriers: Vec::new(),
            refused_barriers: Vec::new(),
        })
    }

    pub fn image(log: Log) -> Image {
        Image { files: vec![(MANIFEST.into(), Vec::new())], log }
    }

    fn len(&self) -> u64 {
        self.log.borrow().entries.len() as u64
    }

    /// The last frame that readers may be shown.
    fn durable(&self) -> u64 {
        let is_whole = self.term.is_some() || self.broken == Some(Broken::FramesAreNotAtomic);
        if is_whole { self.commit } else { self.commit.min(self.applied as u64) }
    }

    fn seal(&mut self, term: u32, writes: &[Write]) {
        let entry = Entry::new(self.len() + 1, term, self.commit, writes);
        self.events.push_back(Event::Sealed(entry.at()));
        self.log.borrow_mut().entries.push(entry);
    }
}

impl Engine for Model {
    fn log_end(&self) -> LogEnd {
        self.end.clone()
    }

    fn next_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    fn receive(&mut self, all: &[u8]) -> Outcome<usize> {
        self.failure.clone().map_or(Ok(()), Err)?;
        let mut frames = all;
        while !frames.is_empty() {
            let (frame, rest) = frames.split_at(word(frames, 3) as usize);
            if word(frame, 0) != self.len() + 1 || self.term.is_some() {
                return Err(format!("frame {} does not follow {}", word(frame, 0), self.len()));
            }
            self.log.borrow_mut().entries.push(Entry(frame.into()));
            frames = rest;
        }
        Ok(all.len())
    }

    fn lead(&mut self, term: u32) -> Outcome {
        self.failure.clone().map_or(Ok(()), Err)?;
        self.term = Some(term);
        self.seal(term, &[]);
        Ok(())
    }

    fn force_frame(&mut self) {
        if self.term.is_some() {
            self.unsealed.get_or_insert_default();
        }
    }

    fn flush(&mut self) -> bool {
        if self.failure.is_some() {
            return false;
        }
        self.applied = self.synced;
        if self.synced < self.len() as usize {
            self.synced = self.len() as usize;
            let last = self.log.borrow().entries[self.synced - 1].at();
            self.events.push_back(Event::Written(last.number, last.term));
        }
        let Some((term, writes)) = self.term.zip(self.unsealed.take()) else {
            return self.applies_slowly && self.term.is_none() && self.applied < self.synced;
        };
        self.seal(term, &writes);
        true
    }

    fn commit(&mut self, number: u64) {
        self.commit = number.max(self.commit);
    }

    fn abandon(&mut self, reason: &str) {
        self.failure.get_or_insert_with(|| reason.to_owned());
    }

    fn failure(&self) -> Option<String> {
        self.failure.clone()
    }

    fn corruption(&self) -> Option<String> {
        self.log.borrow().corruption.filter(|it| it.is_known).map(|_| CORRUPT.into())
    }

    fn keep_from(&mut self, address: u64) {
        self.keep_from = address;
    }

    fn read_frame(&self, frame: &Frame) -> Option<Vec<u8>> {
        let mut log = self.log.borrow_mut();
        if let Some(it) = log.corruption.as_mut().filter(|it| it.frame == frame.id.number) {
            it.is_known = true;
            return None;
        }
        let index = (frame.id.number as usize).checked_sub(log.compacted + 1)?;
        Some(log.entries[log.compacted..].get(index)?.0.to_vec())
    }

    fn write(&mut self, write: Write) -> Option<u64> {
        self.term.filter(|_| self.failure.is_none())?;
        self.unsealed.get_or_insert_default().push(write);
        Some(self.written_position())
    }

    fn read(&self, key: u64) -> Option<(u64, u64)> {
        let is_wanted = |write: &Write| write.key == key;
        if let Some(write) = self.unsealed.iter().flatten().copied().rfind(is_wanted) {
            return Some((write.id, self.written_position()));
        }
        let log = self.log.borrow();
        let find = |entry: &Entry| Some((entry.writes().rfind(is_wanted)?.id, entry.at().number));
        Some(log.entries.iter().rev().find_map(find).unwrap_or_default())
    }

    fn read_all(&self) -> Option<(Vec<u64>, bool)> {
        let (log, mut ids, mut newest) = (self.log.borrow(), vec![0; MAX_KEYS as usize], 0);
        let whole = if self.term.is_some() { log.entries.len() } else { self.applied };
        for (index, entry) in log.entries.iter().enumerate().take(whole + 1) {
            let count = entry.writes().count();
            for write in entry.writes().take(if index < whole { count } else { count / 2 }) {
                (ids[write.key as usize], newest) = (write.id, index as u64 + 1);
            }
        }
        Some((ids, newest <= self.durable()))
    }

    fn scan(&self, _: u64) -> Option<(Vec<u64>, u64)> {
        None
    }

    fn request_barrier(&mut self, id: u64) -> bool {
        self.barriers.push((id, self.round + 1, None));
        self.events.push_back(Event::BarrierWanted);
        true
    }

    fn take_barrier(&mut self) -> Option<u64> {
        self.round = self.barriers.last().map(|it| it.1).filter(|round| *round > self.round)?;
        Some(self.round)
    }

    fn grant_barrier(&mut self, number: u64) {
        let number = if self.broken == Some(Broken::BarrierIsPassedEarly) { 0 } else { number };
        let round = self.barriers.iter_mut().filter(|it| it.1 == self.round);
        round.for_each(|it| it.2 = Some(number));
    }

    fn refuse_barrier(&mut self, round: u64) {
        let refused = self.barriers.extract_if(.., |it| it.1 <= round);
        self.refused_barriers.extend(refused.map(|it| it.0));
    }

    fn take_ended_barriers(&mut self) -> Vec<(u64, bool)> {
        let durable = self.durable();
        let passed = self.barriers.extract_if(.., |it| it.2.is_some_and(|it| it <= durable));
        let refused = self.refused_barriers.drain(..).map(|id| (id, false));
        passed.map(|it| (it.0, true)).chain(refused).collect()
    }

    fn end_of(&self, frame: &FrameInfo) -> u64 {
        frame.number
    }

    fn written_position(&self) -> u64 {
        self.len() + u64::from(self.unsealed.is_some())
    }

    fn is_committed(&self, position: u64) -> bool {
        position <= self.commit
    }

    fn compact(&mut self, rng: &mut Rng) -> Outcome {
        let kept =
            if self.broken == Some(Broken::NothingIsKept) { u64::MAX } else { self.keep_from };
        let mut log = self.log.borrow_mut();
        if let Some(corruption) = &mut log.corruption {
            corruption.is_known = true;
        }
        log.checkpoint = self.commit.min(self.synced as u64);
        let max = log.checkpoint.min((kept / STRIDE).saturating_sub(1)) as usize;
        log.compacted = log.compacted.max(max.saturating_sub(rng.usize(..3)));
        Ok(())
    }

    fn backup(&mut self) -> Outcome<Image> {
        if self.broken == Some(Broken::SnapshotWaitsForCommit) && self.len() > self.commit {
            return Err("frames are not committed".into());
        }
        let mut log = self.log.borrow_mut();
        if let Some(corruption) = &mut log.corruption {
            corruption.is_known = true;
            return Err(CORRUPT.into());
        }
        let mut log = log.clone();
        log.entries.truncate(self.commit as usize);
        Ok(Model::image(log))
    }

    fn writes(&self) -> Outcome<Vec<u64>> {
        Ok(self.log.borrow().entries.iter().flat_map(Entry::writes).map(|it| it.id).collect())
    }

    fn close(&mut self, rng: &mut Rng) {
        self.abandon("the store is closed");
        let survivors = rng.usize(self.synced..=self.len() as usize);
        self.log.borrow_mut().entries.truncate(survivors);
    }
}
