//! Brings a new index up to date, a step at a time.
//!
//! If the index has been saved, the log says which keys have changed since. Without that part of
//! the log, or without a saved copy, the database is scanned. A scan reads every document again
//! and then removes those that it has not met, so it repairs any index. It spares only the work of
//! linking unchanged vectors. An index with `SKIPINITIALSCAN` reads the log from its
//! [creation].
//!
//! A build that runs out of [room](super::room) frees its memory, counts its documents to tell how
//! much it needs, and starts again when that is available.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use ferric_commands::Fault;
use ferric_engine::feed::{Event, FeedError, Position};
use ferric_engine::{Engine, Lsn};
use ferric_runtime::random::random_u64;
use ferric_runtime::time;

use super::creation;
use super::documents;
use super::documents::kind_of;
use super::index::{BATCH_KEYS, Contents, LiveIndex};
use super::memory::Cause;
use super::room::Room;
use super::saved;
use super::saved::{Head, Written};
use super::{Building, Search, Shortage};

/// Keys of the database that one step of a scan visits.
const SCAN_KEYS: usize = 1024;
/// Bytes of the log that one step reads.
const REPLAY_BYTES: u64 = 4 << 20;
/// The pause before a failed index counts its documents again: at least this long, and
/// `COUNT_PAUSE_FACTOR` times as long as the last count took.
const MIN_COUNT_INTERVAL: Duration = Duration::from_secs(1);
const COUNT_PAUSE_FACTOR: u32 = 50;

/// The progress of a build.
pub(super) struct Build {
    /// The requests for a scan that this build answers.
    scan_requests: u64,
    step: Step,
    /// The count of keys taken from the backlog at which the next step is due, however long that is.
    due_at: u64,
    loaded: Option<Written>,
    /// That has been logged.
    has_lacked_memory: bool,
}

enum Step {
    Load,
    /// Looks for the positions of the saved copy in the log.
    Verify {
        head: Head,
        end: Lsn,
    },
    /// Looks for the mark of the index's creation in the log.
    Seek {
        position: Position,
        end: Lsn,
    },
    /// Reads the log up to `end`. Later changes are in the backlog.
    Replay {
        position: Position,
        end: Lsn,
    },
    BeginScan,
    Scan {
        cursor: u64,
        visited: u64,
    },
    /// Removes the documents that the scan has not met.
    EndScan,
    /// Waits until this many keys have been taken from the backlog, which has the last documents.
    Drain {
        taken: u64,
        /// That number at the last step.
        seen: u64,
    },
    Done,
    Count(Census),
    /// Waits for memory.
    Failed {
        census: Census,
        next_count: Instant,
    },
}

/// A count of the documents of an index that does not fit.
#[derive(Clone, Copy)]
struct Census {
    document_bytes: u64,
    documents: u64,
    cursor: u64,
    began: Instant,
    /// The changes of the index's keys, and the keys of its database, when it began.
    changes: u64,
    keys: u64,
}

impl Census {
    fn begin(engine: &Engine, live: &LiveIndex, document_bytes: u64) -> Result<Census, Fault> {
        let keys = documents::wait_for_writers(engine, live.db)?;
        let changes = live.backlog.lock().changes();
        Ok(Census { document_bytes, documents: 0, cursor: 0, began: time::now(), changes, keys })
    }
}

impl Build {
    pub(super) fn new() -> Build {
        Build {
            scan_requests: 0,
            step: Step::Load,
            due_at: 0,
            loaded: None,
            has_lacked_memory: false,
        }
    }

    /// The file from which the index has been loaded.
    pub(super) fn take_loaded(&mut self) -> Option<Written> {
        self.loaded.take()
    }

    /// Takes the next step, if there is one. Returns whether it has made progress.
    pub(super) fn advance(
        &mut self,
        search: &Search,
        engine: &Engine,
        live: &LiveIndex,
    ) -> Result<bool, Fault> {
        let backlog = live.backlog.lock();
        let scan_requests = backlog.scan_requests();
        if scan_requests != self.scan_requests {
            (self.scan_requests, self.step) = (scan_requests, Step::BeginScan);
        }
        // The keys of earlier steps come first, which bounds the backlog. But writers that keep it
        // long must not stop the build.
        let is_due = backlog.len() <= BATCH_KEYS || backlog.taken() >= self.due_at;
        if is_due {
            self.due_at = backlog.taken() + 2 * SCAN_KEYS as u64;
        }
        drop(backlog);
        if live.is_in_build() && live.bytes() > 0 && Room::is_exhausted(search, engine, live) {
            return self.give_up(engine, live);
        }
        if !is_due {
            return Ok(false);
        }
        let report = |building| live.backlog.lock().report(scan_requests, building);
        self.step = match &mut self.step {
            Step::Done => return Ok(false),
            Step::Load => load(search, engine, live, &mut self.loaded)?,
            // A cluster node learns only from its leader that the end of its log is committed.
            Step::Verify { end, .. } | Step::Seek { end, .. } if engine.durable() < *end => {
                return Ok(false);
            }
            Step::Verify { head, end } => match head.verify(engine) {
                Ok(position) => Step::Replay { position, end: *end },
                Err(why) => {
                    log::info!("search index {} is checked: {why}", live.display_name());
                    Step::BeginScan
                }
            },
            Step::Seek { position, end } => seek(engine, live, position, *end),
            Step::BeginScan => {
                let Some(mut contents) = live.try_write() else { return Ok(false) };
                (contents.scan_version, contents.consistent_at) = (random_u64(), None);
                // Only what clients have written to a cache is worth an eviction.
                let evicts = std::mem::take(&mut contents.was_overrun)
                    && !live.is_in_build()
                    && search.evicts(engine)
                    && !search.memory().is_importing();
                live.set_in_build(&mut contents, engine, !evicts);
                search.count_scan();
                report(Some(Building::Scanning(0.0)));
                Step::Scan { cursor: 0, visited: 0 }
            }
            Step::Replay { position, end } => match replay(engine, live, position) {
                Ok(Replayed::UpTo(reached)) if reached >= *end => drain(live),
                // The rest is not committed yet.
                Ok(Replayed::UpTo(_)) => return Ok(false),
                Ok(Replayed::Part) => return Ok(true),
                Ok(Replayed::Rearranged) => Step::BeginScan,
                Err(error) => {
                    log::info!("search index {} is checked: {error}", live.display_name());
                    Step::BeginScan
                }
            },
            Step::Scan { cursor, visited } => {
                let keys = documents::wait_for_writers(engine, live.db)?.max(1);
                let fraction = (*visited as f64 / keys as f64).min(0.99);
                if !live.is_in_build() && search.memory().headroom(engine, Cause::Writes) == 0 {
                    search.memory().note_overrun(engine);
                    let documents = live.contents.try_read().map(|it| it.index.document_count());
                    let indexed = (documents.unwrap_or(0) as f64 / keys as f64).min(0.99);
                    report(Some(Building::OutOfMemory(fraction.max(indexed))));
                    if !std::mem::replace(&mut self.has_lacked_memory, true) {
                        log::error!("{}", live.lacks_memory());
                    }
                    return Ok(false);
                }
                report(Some(Building::Scanning(fraction)));
                let found = scan(engine, live, cursor, visited)?;
                let mut backlog = live.backlog.lock();
                found.iter().for_each(|key| backlog.add(key));
                if *cursor != 0 {
                    return Ok(true);
                }
                Step::EndScan
            }
            Step::EndScan => {
                let Some(mut contents) = live.try_write() else { return Ok(false) };
                end_scan(engine, live, &mut contents);
                drain(live)
            }
            Step::Drain { taken, seen } => {
                let Some(mut contents) = live.try_write() else { return Ok(false) };
                let backlog = live.backlog.lock();
                if backlog.len() > 0 && backlog.taken() < *taken || contents.needs_scan(engine) {
                    // The round that empties the backlog must not be followed by a pause.
                    return Ok(std::mem::replace(seen, backlog.taken()) != backlog.taken());
                }
                drop(backlog);
                live.was_built.store(true, Relaxed);
                live.set_in_build(&mut contents, engine, false);
                Step::Done
            }
            Step::Count(census) => {
                let found = scan(engine, live, &mut census.cursor, &mut 0)?;
                census.documents += found.len() as u64;
                if census.cursor != 0 {
                    return Ok(true);
                }
                let pause = MIN_COUNT_INTERVAL.max(time::since(census.began) * COUNT_PAUSE_FACTOR);
                Step::Failed { census: *census, next_count: time::now() + pause }
            }
            &mut Step::Failed { census, next_count } => {
                let needed_bytes = census.documents.saturating_mul(census.document_bytes);
                if self.retry(search, engine, live, needed_bytes) || time::now() < next_count {
                    return Ok(false);
                }
                let next = Census::begin(engine, live, census.document_bytes)?;
                if next.changes == census.changes && next.keys >= census.keys {
                    return Ok(false);
                }
                Step::Count(next)
            }
        };
        if matches!(self.step, Step::Done) {
            report(None);
            self.has_lacked_memory = false;
        }
        Ok(true)
    }

    /// Frees the memory of a build that has run out of room. Returns whether it could.
    fn give_up(&mut self, engine: &Engine, live: &LiveIndex) -> Result<bool, Fault> {
        let census = Census::begin(engine, live, 0)?;
        let Some(mut contents) = live.try_write() else { return Ok(false) };
        let document_bytes = live.bytes().div_ceil(contents.index.key_count().max(1) as u64);
        live.backlog.lock().suspend(self.scan_requests);
        live.clear(&mut contents, engine);
        self.step = Step::Count(Census { document_bytes, ..census });
        Ok(true)
    }

    /// Starts again if there is room now, and otherwise reports the failure.
    fn retry(
        &mut self,
        search: &Search,
        engine: &Engine,
        live: &LiveIndex,
        needed_bytes: u64,
    ) -> bool {
        let room = Room::of(search, engine, live);
        let Some(mut contents) = live.try_write() else { return false };
        if needed_bytes < room.final_bytes.max(1) {
            live.displaces_predecessor.store(needed_bytes >= room.current_bytes, Relaxed);
            live.clear(&mut contents, engine);
            live.backlog.lock().request_scan();
            return true;
        }
        // Another build may yet fail and free its memory.
        if search.registry.load().live().any(|other| other.is_in_build() && other.bytes() > 0) {
            return false;
        }
        let shortage = Shortage { needed_bytes, other_bytes: room.other_bytes };
        let message = live.failure(shortage);
        if !std::mem::replace(&mut self.has_lacked_memory, true) {
            log::error!("{message}");
        }
        contents.index.set_failure(&message);
        live.backlog.lock().report(self.scan_requests, Some(Building::Failed(shortage)));
        false
    }
}

fn drain(live: &LiveIndex) -> Step {
    let backlog = live.backlog.lock();
    Step::Drain { taken: backlog.taken() + backlog.len() as u64, seen: u64::MAX }
}

/// Visits the next keys of the database, and returns those of the index.
fn scan(
    engine: &Engine,
    live: &LiveIndex,
    cursor: &mut u64,
    visited: &mut u64,
) -> Result<Vec<Vec<u8>>, Fault> {
    let kind = kind_of(live.definition.key_type());
    let mut found = Vec::new();
    let mut access = documents::enter(engine, 0);
    *cursor = access.scan_names(live.db, *cursor, SCAN_KEYS, &mut |key, meta| {
        *visited += 1;
        if meta.kind == kind && live.definition.covers(key) {
            found.push(key.to_vec());
        }
    })?;
    Ok(found)
}

/// Installs the saved copy, if there is a usable one.
fn load(
    search: &Search,
    engine: &Engine,
    live: &LiveIndex,
    loaded: &mut Option<Written>,
) -> Result<Step, Fault> {
    // A writer that began before the index existed does not add to its backlog.
    documents::wait_for_writers(engine, live.db)?;
    let end = engine.written();
    let copy = saved::load(search.directory(), engine, live);
    // Also if the file is of another release.
    live.was_built.store(!matches!(copy, Ok(None)), Relaxed);
    let copy = match copy {
        Ok(Some(copy)) => copy,
        Ok(None) => {
            let Some(position) = creation::position(engine, live.id)? else {
                return Ok(Step::BeginScan);
            };
            live.contents.write().depends_on = end;
            live.backlog.lock().report(0, Some(Building::Scanning(0.0)));
            return Ok(Step::Seek { position, end });
        }
        Err(error) => {
            let name = live.display_name();
            log::warn!("search index {name} is rebuilt, because its file is unusable: {error}");
            return Ok(Step::BeginScan);
        }
    };
    let mut contents = live.contents.write();
    (contents.index, contents.judged_ms) = (copy.index, copy.head.judged_ms);
    (contents.consistent_at, contents.depends_on) = (None, end);
    *loaded = Some(Written { head: copy.head.clone(), revision: contents.revision });
    live.note_memory(&contents, engine, Cause::Upkeep);
    let mut backlog = live.backlog.lock();
    copy.backlog.iter().for_each(|key| backlog.add(key));
    backlog.report(0, Some(Building::Scanning(0.0)));
    Ok(Step::Verify { head: copy.head, end })
}

fn seek(engine: &Engine, live: &LiveIndex, position: &Position, end: Lsn) -> Step {
    let step = engine.read_changes(position.clone(), None, true).and_then(|mut reader| {
        let is_found = creation::seek(engine, &mut reader, live.id, REPLAY_BYTES)?;
        let position = reader.position().clone();
        Ok(if is_found { Step::Replay { position, end } } else { Step::Seek { position, end } })
    });
    step.unwrap_or_else(|error| {
        log::info!("search index {} also gets the earlier keys: {error}", live.display_name());
        Step::BeginScan
    })
}

enum Replayed {
    Part,
    /// All of the committed log, which ends here.
    UpTo(Lsn),
    /// The database has been flushed or swapped.
    Rearranged,
}

/// Adds the keys that the next part of the log changes to the backlog.
fn replay(
    engine: &Engine,
    live: &LiveIndex,
    position: &mut Position,
) -> Result<Replayed, FeedError> {
    let (mut reader, mut added) = (engine.read_changes(position.clone(), None, true)?, 0);
    let replayed = loop {
        if reader.work() >= REPLAY_BYTES || added >= SCAN_KEYS {
            break Replayed::Part;
        }
        match reader.read()? {
            None => break Replayed::UpTo(reader.end()),
            Some(
                Event::Put { space, key, .. }
                | Event::Changed { space, key, .. }
                | Event::Delete { space, key },
            ) if space == live.db && live.definition.covers(key) => {
                live.backlog.lock().add(key);
                added += 1;
            }
            Some(Event::Flush { space }) if space == live.db => break Replayed::Rearranged,
            Some(Event::Swap { spaces: (a, b) }) if a == live.db || b == live.db => {
                break Replayed::Rearranged;
            }
            Some(_) => {}
        }
    };
    position.clone_from(reader.position());
    Ok(replayed)
}

fn end_scan(engine: &Engine, live: &LiveIndex, contents: &mut Contents) {
    let unmet = contents.index.versions().filter(|(_, version)| *version != contents.scan_version);
    let mut gone: Vec<Box<[u8]>> = unmet.map(|(key, _)| key.into()).collect();
    gone.retain(|key| !live.backlog.lock().contains(key));
    contents.modify(|index| gone.iter().for_each(|key| _ = index.remove(key)));
    // A key may have been missed because of a deletion that is not committed yet.
    (contents.consistent_at, contents.depends_on) = (None, engine.written());
    contents.judged_ms = contents.judged_ms.max(engine.clock_ms());
    live.note_memory(contents, engine, Cause::Upkeep);
}
