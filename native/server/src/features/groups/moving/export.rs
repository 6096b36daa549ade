//! Reads the keys of the moving slots on the source.
//!
//! A scan sends each key as it is at that moment, and the log tells which keys have changed since.
//! Those are sent again whole, which is right in any order and however often it happens. Only a
//! large value is *tracked*: the log's deltas and pages from after its snapshot are passed on. A new
//! session tracks nothing, so it can continue from any checkpoint.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use ferric_commands::slot::{shard_of, slot_of};
use ferric_engine::feed::{FeedError, Position, Stored};
use ferric_engine::{Access, Exported, LargeValue, Lsn};
use ferric_fields::{Reader, Writer};
use ferric_runtime::random::{HashMap, HashSet};
use ferric_runtime::sim::probe::is_broken;
use ferric_runtime::{thread, time};
use ferric_sharding::{Batch, CopyError, Move, SlotSet, Stage};

use super::checkpoint::Checkpoint;
use super::operation::{FlushStep, Name, Operation, decode_rejected};
use super::{check_session, with_patience};
use crate::execution::once::attempt::PREFIX as ONCE_PREFIX;
use crate::features::feed::consumers;
use crate::features::replication::export::summary::key_name;
use crate::features::search::definitions;
use crate::node::context::{Fault, Rerun};
use crate::node::server::Server;
use crate::state::groups::expiry::has_expiry_events;

/// The keys that are scanned, and fetched from disk, together.
const STEP_KEYS: usize = 256;
const PART_BYTES: usize = 256 << 10;
/// One round of reading the log ends after this much of it, or with this many changed keys.
const MAX_ROUND_BYTES: u64 = 64 << 20;
const MAX_ROUND_KEYS: usize = 8192;
/// More pages in a row belong to a new value, which is sent whole.
const MAX_RUN_BYTES: usize = 16 << 20;
/// A batch is sent after this long even if it is short, as when few keys have the moving slots.
const MAX_BATCH_TIME: Duration = Duration::from_millis(100);
/// What a step of the scan counts for at least, against the credit of [`Phase::Scanning`].
const MIN_STEP_BYTES: usize = 4 << 10;
/// A changed value that takes longer to send would not fit into a pause, so it causes none.
const MAX_RESEND_TIME: Duration = Duration::from_secs(1);
const CONVERSION_INTERVAL: Duration = Duration::from_millis(20);

/// Where the queued keys come from. The scan and the log take turns.
#[derive(Clone, Copy)]
enum Phase {
    /// The scan sends as many bytes as the last round of the log has. Otherwise heavy writes would
    /// keep it from ending.
    Scanning { credit_bytes: usize },
    /// A round of the log, which has sent so many bytes.
    SendingChanges { bytes: usize },
}

/// Why a key is sent whole.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reason {
    Scanned,
    Changed,
}

/// A value that is being sent in parts.
struct Large {
    name: Name,
    value: Box<LargeValue>,
    reason: Reason,
    since: Instant,
}

/// What the source knows of its target.
struct Target {
    follows_flushes: bool,
    /// No command reaches the new group of a split, so it gets changes of search indexes from here.
    is_new_group: bool,
    /// It has been told to keep expired keys until their removals arrive.
    awaits_expiry: bool,
    /// The names of the feed's consumers that it has been told of.
    consumers: HashSet<Vec<u8>>,
}

struct Tracked {
    /// The target has the deltas below this address.
    complete_below: Lsn,
    is_root: bool,
}

/// The pages that directly precede the log's position.
#[derive(Default)]
struct PageRun {
    family: u64,
    pages: Vec<(u64, Vec<u8>)>,
    bytes: usize,
}

pub(super) struct Export {
    leadership: u64,
    slots: SlotSet,
    /// Holds once all that is queued has been sent.
    checkpoint: Checkpoint,
    target: Target,
    phase: Phase,
    /// The keys to send whole.
    queue: VecDeque<(Name, Reason)>,
    large: Option<Large>,
    tracked: HashMap<Name, Tracked>,
    run: PageRun,
    /// Operations, of which the first `sent` bytes have left.
    out: Writer,
    sent: usize,
    /// The address that the last checkpoint needs: of those that have left, and of those in `out`.
    held_log: Lsn,
    next_held_log: Lsn,
    /// How much of the log is still to be read.
    unread_bytes: u64,
    /// The limit of the last batch.
    batch_bytes: usize,
}

impl Phase {
    /// The bytes that the scan may send before the next round of the log.
    fn scan_credit(self) -> usize {
        match self {
            Phase::Scanning { credit_bytes: bytes } | Phase::SendingChanges { bytes } => bytes,
        }
    }

    fn note_sent(&mut self, sent: usize) {
        match self {
            Phase::Scanning { credit_bytes } => *credit_bytes = credit_bytes.saturating_sub(sent),
            Phase::SendingChanges { bytes } => *bytes = bytes.saturating_add(sent),
        }
    }
}

impl Large {
    /// Whether it may take too long for a pause.
    fn is_long(&self) -> bool {
        self.value.family != 0
            && (self.reason == Reason::Scanned || time::since(self.since) > MAX_RESEND_TIME)
    }
}

fn log_error(error: FeedError) -> CopyError {
    let reason = format!("cannot follow the source's log: {error}");
    match error {
        FeedError::Missing | FeedError::Diverged | FeedError::Corrupt(_) => {
            CopyError::Outdated(reason)
        }
        FeedError::WouldBlock | FeedError::Io(_) => CopyError::Interrupted(reason),
    }
}

/// Records of `ONCE` do not name their slot, so all of them are copied.
pub(super) fn is_moving(slots: &SlotSet, reserved_space: u16, space: u16, key: &[u8]) -> bool {
    if space == reserved_space {
        key.starts_with(ONCE_PREFIX)
    } else {
        slots.contains(slot_of(key))
    }
}

impl Export {
    pub(super) fn open(
        server: &Server,
        outgoing: &Move,
        stored: &[u8],
        follows_flushes: bool,
    ) -> Result<Export, CopyError> {
        let (engine, leadership) = (server.engine(), server.leadership());
        let timeline = engine.timeline().0;
        let mut stored = Reader(stored);
        if let Some(newest) = stored.bytes().and_then(Position::decode) {
            // The target may have values from a part of the log that this store has lost.
            engine.read_changes(newest, None, true).map_err(log_error)?;
        }
        let stored = stored.0;
        let checkpoint = if stored.is_empty() {
            let position = engine.feed_position(0, true).map_err(log_error)?;
            let unscanned = (0..=engine.reserved_space()).collect();
            Checkpoint { timeline, position, unscanned, cursor: 0, keys: 0, bytes: 0 }
        } else {
            let own = Checkpoint::decode(stored, engine.reserved_space());
            let own = own.filter(|it| it.timeline == timeline);
            own.ok_or_else(|| CopyError::Outdated("the source has been restored".into()))?
        };
        let is_new_group = outgoing.new_group.is_some();
        let mut export = Export {
            leadership,
            slots: outgoing.slots.clone(),
            checkpoint,
            queue: VecDeque::new(),
            large: None,
            target: Target {
                follows_flushes,
                is_new_group,
                awaits_expiry: false,
                consumers: HashSet::default(),
            },
            phase: Phase::Scanning { credit_bytes: 0 },
            tracked: HashMap::default(),
            run: PageRun::default(),
            out: Writer::default(),
            sent: 0,
            held_log: 0,
            next_held_log: 0,
            unread_bytes: 0,
            batch_bytes: 0,
        };
        // Before any key, so that a later session knows from where on the target's keys may change.
        export.write_checkpoint(server)?;
        export.held_log = export.next_held_log;
        if follows_flushes {
            Operation::Flush(FlushStep::Follow).write(&mut export.out);
        }
        export.write_search_indexes(server)?;
        export.write_consumers(server)?;
        Ok(export)
    }

    pub(super) fn held_log(&self) -> Lsn {
        self.held_log
    }

    fn write_search_indexes(&mut self, server: &Server) -> Result<(), String> {
        let indexes = with_patience(server, |access| {
            let key = access.reserved_key(definitions::KEY);
            Ok(access.acquire(&key)?.peek(&key)?.map(|it| it.image().into_owned()))
        })?;
        Operation::SearchIndexes(&indexes.unwrap_or_default()).write(&mut self.out);
        Ok(())
    }

    fn write_consumers(&mut self, server: &Server) -> Result<(), String> {
        let consumers = with_patience(server, |access| match consumers::read_as(access, true) {
            // The consumer commands report it.
            Err(fault) if fault == consumers::UNREADABLE => Ok(Vec::new()),
            consumers => consumers,
        })?;
        for consumer in consumers.iter().filter(|it| !self.target.consumers.contains(&it.name)) {
            Operation::Consumer { name: &consumer.name, user: &consumer.user }.write(&mut self.out);
        }
        self.target.consumers = consumers.into_iter().map(|consumer| consumer.name).collect();
        Ok(())
    }

    fn write_checkpoint(&mut self, server: &Server) -> Result<(), String> {
        let encoded = self.checkpoint.encode(server.engine().reserved_space());
        Operation::Checkpoint(&encoded).write(&mut self.out);
        // Whole segments are kept, so the record need not change with every batch.
        let address = self.checkpoint.position.address();
        self.next_held_log =
            with_patience(server, |it| Ok(it.segment_start(address)))?.unwrap_or(address);
        Ok(())
    }

    fn unsent_bytes(&self) -> usize {
        self.out.0.len() - self.sent
    }

    fn is_scanning(&self) -> bool {
        !self.checkpoint.unscanned.is_empty()
    }

    fn is_clean(&self) -> bool {
        self.queue.is_empty() && self.large.is_none()
    }

    pub(super) fn next_batch(
        &mut self,
        server: &Server,
        max_bytes: usize,
        rejected: &[u8],
    ) -> Result<Batch, CopyError> {
        // Only the copy yields the disk to clients. A move that caught up slowly might never end.
        let max_bytes = match self.is_scanning() {
            true => server.engine().pacer().next_step(max_bytes),
            false => max_bytes,
        };
        self.batch_bytes = max_bytes;
        check_session(server, self.leadership)?;
        // The log is read only as far as it is committed.
        server.wait_for_commit(server.engine().written())?;
        let rejected = decode_rejected(rejected);
        let (names, flushes) = rejected.ok_or_else(|| "the reply is incomplete".to_owned())?;
        for name in names {
            self.tracked.remove(&name);
            self.queue.push_back((name, Reason::Changed));
        }
        for space in flushes.emptied {
            self.scan_again(server, space);
        }
        let has_read_log = self.fill(server, max_bytes)?;
        // A failover must not take back what the target has, because no record would tell of that.
        server.wait_for_commit(server.engine().written())?;
        check_session(server, self.leadership)?;

        // A batch begins with the end of the log, which no value in it is newer than.
        let (mut data, mut newest) = (Writer::default(), Vec::new());
        let end = server.engine().feed_position(0, true).map_err(log_error)?;
        end.encode(&mut newest);
        if !has_read_log {
            // The log has grown since the last round, by much if a large value was sent meanwhile.
            self.unread_bytes = end.unread().saturating_sub(self.checkpoint.position.unread());
        }
        let len = self.unsent_bytes().min(max_bytes + PART_BYTES);
        data.bytes(newest).0.extend_from_slice(&self.out.0[self.sent..][..len]);
        self.sent += len;
        self.checkpoint.bytes += len as u64;
        if self.unsent_bytes() == 0 {
            // The buffer is kept, because faulting in a new one takes longer than filling it.
            self.out.0.clear();
            self.out.0.shrink_to(2 * (max_bytes + PART_BYTES));
            (self.sent, self.held_log) = (0, self.next_held_log);
        } else if self.sent > self.unsent_bytes() {
            self.out.0.drain(..std::mem::take(&mut self.sent));
        }
        let is_long = flushes.is_clearing || self.large.as_ref().is_some_and(Large::is_long);
        let has_uncopied = self.queue.front().is_some_and(|(_, reason)| *reason == Reason::Scanned);
        let stage = if self.is_scanning() || has_uncopied || is_long {
            Stage::Copying
        } else if has_read_log && self.unread_bytes == 0 && self.is_clean() && self.out.0.is_empty()
        {
            Stage::CaughtUp
        } else {
            Stage::CatchingUp(self.unread_bytes + self.unsent_bytes() as u64)
        };
        let Checkpoint { keys, bytes, .. } = self.checkpoint;
        let queued = self.queue.iter().filter(|(_, reason)| *reason == Reason::Scanned).count();
        let keys = keys.saturating_sub(queued as u64);
        Ok(Batch { data: data.finish(), stage, held_log: self.held_log, keys, bytes })
    }

    /// Reads the next batch of the copy before it is asked for.
    pub(super) fn prepare(&mut self, server: &Server) -> Result<(), CopyError> {
        check_session(server, self.leadership)?;
        if self.is_scanning() || self.large.is_some() {
            self.fill(server, self.batch_bytes)?;
        }
        Ok(())
    }

    /// Prepares about `max_bytes` of operations. Returns whether that has included a round of the log.
    fn fill(&mut self, server: &Server, max_bytes: usize) -> Result<bool, CopyError> {
        let sends_expiry = has_expiry_events(server.config().events());
        if std::mem::replace(&mut self.target.awaits_expiry, sends_expiry) != sends_expiry {
            Operation::SendsExpiry(sends_expiry).write(&mut self.out);
        }
        let (began, mut has_read_log) = (time::now(), false);
        while self.unsent_bytes() < max_bytes && time::since(began) < MAX_BATCH_TIME {
            let (before, is_scanning) = (self.unsent_bytes(), self.is_scanning());
            if self.large.is_some() {
                self.send_part(server, max_bytes)?;
            } else if !self.queue.is_empty() {
                self.send_keys(server, max_bytes)?;
            } else if !has_read_log && (self.phase.scan_credit() == 0 || !is_scanning) {
                self.write_checkpoint(server)?;
                self.read_log(server, max_bytes)?;
                has_read_log = true;
                self.phase = Phase::SendingChanges { bytes: 0 };
            } else if is_scanning {
                self.write_checkpoint(server)?;
                self.scan(server)?;
                self.phase = Phase::Scanning { credit_bytes: self.phase.scan_credit() };
                self.phase.note_sent(MIN_STEP_BYTES);
            } else {
                break;
            }
            self.phase.note_sent(self.unsent_bytes() - before);
        }
        if self.is_clean() {
            self.write_checkpoint(server)?;
        }
        Ok(has_read_log)
    }

    /// The target has lost the keys of this database; see [`super::flushes`].
    fn scan_again(&mut self, server: &Server, space: u16) {
        for ((_, key), _) in self.tracked.extract_if(|name, _| name.0 == space) {
            Operation::Forget { space, key: &key }.write(&mut self.out);
        }
        if space < server.databases() {
            self.checkpoint.scan_again(space);
        }
        Operation::Flush(FlushStep::Rescan(space)).write(&mut self.out);
    }

    /// An expired key that has yet to be reported is sent too, because the handover may come first.
    fn include_expired(&self, access: &mut Access<'_>, is_reserved: bool) {
        if self.target.awaits_expiry && !is_broken("a move skips expired keys") {
            access.set_replaying(!is_reserved || !access.is_clock_steady());
        }
    }

    fn scan(&mut self, server: &Server) -> Result<(), String> {
        let Export { checkpoint: Checkpoint { unscanned, cursor, .. }, slots, .. } = &*self;
        let Some(&space) = unscanned.front() else { return Ok(()) };
        let reserved_space = server.engine().reserved_space();
        let (next, names) = with_patience(server, |access| {
            self.include_expired(access, space == reserved_space);
            let mut names = Vec::new();
            let next = access.scan_names(space, *cursor, STEP_KEYS, &mut |key, _| {
                names.extend(
                    is_moving(slots, reserved_space, space, key).then(|| (space, key.into())),
                );
            })?;
            Ok((next, names))
        })?;
        self.checkpoint.keys += if space == reserved_space { 0 } else { names.len() as u64 };
        self.checkpoint.cursor = next;
        if next == 0 {
            self.checkpoint.unscanned.pop_front();
        }
        // The log has already named a tracked key.
        let names = names.into_iter().filter(|name: &Name| !self.tracked.contains_key(name));
        self.queue.extend(names.map(|name| (name, Reason::Scanned)));
        Ok(())
    }

    /// Passes on the changes of tracked values, and queues the other keys that have changed.
    fn read_log(&mut self, server: &Server, max_bytes: usize) -> Result<(), CopyError> {
        let (engine, reserved_space) = (server.engine(), server.engine().reserved_space());
        let reader = engine.read_changes(self.checkpoint.position.clone(), None, true);
        let (mut reader, mut changed) = (reader.map_err(log_error)?, HashSet::default());
        let mut is_at_end = false;
        let mut has_new_indexes = false;
        let mut has_new_consumers = false;
        while reader.work() < MAX_ROUND_BYTES
            && changed.len() < MAX_ROUND_KEYS
            && self.unsent_bytes() < max_bytes
        {
            let Some(record) = reader.read_stored().map_err(log_error)? else {
                is_at_end = true;
                break;
            };
            let (space, key) = match record {
                Stored::Page(id, page) => {
                    self.run.add(id.family, id.number, page);
                    continue;
                }
                Stored::Holder => continue,
                Stored::Flushed { space } if self.target.follows_flushes => {
                    Operation::Flush(FlushStep::Clear(space)).write(&mut self.out);
                    continue;
                }
                Stored::Flushed { .. } | Stored::Swapped => {
                    return Err(CopyError::Outdated("a database was flushed or swapped".into()));
                }
                Stored::Replaced { space, key }
                | Stored::Rebased { space, key }
                | Stored::Deleted { space, key }
                | Stored::Changed { space, key, .. }
                    if is_moving(&self.slots, reserved_space, space, key) =>
                {
                    (space, key)
                }
                _ => {
                    if let Stored::Replaced { space, key } | Stored::Deleted { space, key } = record
                        && space == reserved_space
                    {
                        has_new_indexes |= key == definitions::KEY;
                        has_new_consumers |= key == consumers::KEY;
                    }
                    self.run = PageRun::default();
                    continue;
                }
            };
            let (name, run): (Name, _) = ((space, key.into()), std::mem::take(&mut self.run));
            if space == reserved_space && matches!(record, Stored::Deleted { .. }) {
                Operation::Delete { space, key }.write(&mut self.out);
            } else if !self.pass_on(&name, &record, &run) {
                self.forget(&name);
                self.queue.extend(changed.insert(name.clone()).then_some((name, Reason::Changed)));
            }
        }
        self.checkpoint.position = reader.position().clone();
        let unread_bytes = reader.end().saturating_sub(self.checkpoint.position.unread());
        self.unread_bytes = if is_at_end { 0 } else { unread_bytes.max(1) };
        drop(reader);
        if has_new_indexes && self.target.is_new_group {
            self.write_search_indexes(server)?;
        }
        if has_new_consumers {
            self.write_consumers(server)?;
        }
        Ok(())
    }

    /// Returns whether the target's value stays current without being sent whole.
    fn pass_on(&mut self, name: &Name, record: &Stored<'_>, run: &PageRun) -> bool {
        let Some(tracked) = self.tracked.get_mut(name) else { return false };
        match *record {
            Stored::Rebased { .. } => tracked.is_root,
            Stored::Changed { address, .. } if address < tracked.complete_below => true,
            Stored::Changed { space, key, meta, is_root, ref delta, .. } if run.is_complete() => {
                let pages = run.pages.iter().map(|(number, page)| (*number, &page[..])).collect();
                Operation::Change { space, key, meta, delta, family: run.family, pages }
                    .write(&mut self.out);
                tracked.is_root = is_root;
                true
            }
            _ => false,
        }
    }

    fn forget(&mut self, name: &Name) {
        if self.tracked.remove(name).is_some() {
            Operation::Forget { space: name.0, key: &name.1 }.write(&mut self.out);
        }
    }

    /// Sends queued keys, up to the first large value.
    fn send_keys(&mut self, server: &Server, max_bytes: usize) -> Result<(), String> {
        let is_converting = with_patience(server, |access| {
            for _ in 0..STEP_KEYS {
                if self.large.is_some() || self.unsent_bytes() >= max_bytes {
                    break;
                }
                let outcome = self.send_next_key(server, access);
                if outcome == Err(Fault::Rerun(Rerun::Cold)) {
                    self.read_ahead(server, access, max_bytes);
                }
                if outcome? {
                    return Ok(true);
                }
            }
            Ok(false)
        });
        let is_converting = is_converting.map_err(|reason| match self.queue.front() {
            Some(((space, key), _)) => format!("cannot read {}: {reason}", key_name(*space, key)),
            None => reason,
        })?;
        if is_converting {
            thread::sleep(CONVERSION_INTERVAL);
        }
        Ok(())
    }

    /// Notes up to `bytes` of the cold values in the queue as missing, after the first key.
    fn read_ahead(&self, server: &Server, access: &mut Access<'_>, bytes: usize) {
        access.read_ahead_up_to(bytes, |access| {
            for ((space, name), _) in self.queue.iter().skip(1).take(STEP_KEYS) {
                access.look_for_value(&access.key(*space, shard_of(name, server.shards()), name));
                if access.is_fetch_full() {
                    break;
                }
            }
        });
    }

    /// Returns whether the key has to wait for its pages.
    fn send_next_key(&mut self, server: &Server, access: &mut Access<'_>) -> Result<bool, Fault> {
        let Some(((space, name), _)) = self.queue.front() else { return Ok(false) };
        let (engine, key) =
            (server.engine(), access.key(*space, shard_of(name, server.shards()), name));
        let is_reserved = *space == engine.reserved_space();
        let tuning = &server.config().options().tuning;
        let max_small_bytes = if is_reserved { usize::MAX } else { tuning.max_untracked_bytes };
        self.include_expired(access, is_reserved);
        let exported = engine.export_value(&mut access.acquire(&key)?, &key, max_small_bytes)?;
        if matches!(exported, Exported::Converting) {
            return Ok(true);
        }
        let Some((name, reason)) = self.queue.pop_front() else { return Ok(false) };
        self.forget(&name);
        let (space, key) = (name.0, &*name.1);
        match exported {
            Exported::Small(meta, image) => {
                Operation::Put { space, key, meta, image: &image }.write(&mut self.out);
            }
            // A record of `ONCE` that has expired here may be another request's in the target.
            Exported::Absent if !is_reserved => {
                Operation::Delete { space, key }.write(&mut self.out)
            }
            Exported::Absent | Exported::Converting => {}
            Exported::Large(value) => {
                self.begin_large(name, value, reason, tuning.max_tracked_values)
            }
        }
        Ok(false)
    }

    fn begin_large(
        &mut self,
        name: Name,
        value: Box<LargeValue>,
        reason: Reason,
        max_tracked: usize,
    ) {
        if reason == Reason::Changed
            && self.tracked.len() >= max_tracked
            && let Some(other) =
                self.tracked.iter().min_by_key(|(_, it)| (it.is_root, it.complete_below))
        {
            self.forget(&other.0.clone());
        }
        if self.tracked.len() < max_tracked {
            let LargeValue { complete_below, is_root, .. } = *value;
            self.tracked.insert(name.clone(), Tracked { complete_below, is_root });
        }
        if value.family != 0 {
            Operation::BeginPages { key: &name.1, family: value.family }.write(&mut self.out);
        }
        self.large = Some(Large { name, value, reason, since: time::now() });
    }

    /// Sends pages of the large value, or else a part of its image.
    fn send_part(&mut self, server: &Server, max_bytes: usize) -> Result<(), String> {
        let Some(Large { name, value, .. }) = &mut self.large else { return Ok(()) };
        let (out, end) = (&mut self.out, self.sent + max_bytes);
        let has_all_pages = server.engine().enter(0).export_pages(value, &mut |page| {
            Operation::Page(page).write(out);
            out.0.len() < end
        });
        let unreadable = |error| format!("cannot read {}: {error}", key_name(name.0, &name.1));
        if !has_all_pages.map_err(unreadable)? {
            return Ok(());
        }
        let mut part = Vec::new();
        let has_more = value.image.write(&mut part, PART_BYTES);
        Operation::Part(&part).write(out);
        if !has_more {
            let (space, key) = (name.0, &*name.1);
            Operation::PutLarge { space, key, meta: value.meta }.write(out);
            if !self.tracked.contains_key(name) {
                Operation::Forget { space, key }.write(out);
            }
            self.large = None;
        }
        Ok(())
    }
}

impl PageRun {
    fn add(&mut self, family: u64, number: u64, page: &[u8]) {
        if family != self.family {
            *self = PageRun { family, ..PageRun::default() };
        }
        // The first page is kept whatever its length, since an element is never divided.
        if self.is_complete() && self.bytes > MAX_RUN_BYTES {
            self.pages = Vec::new();
        } else if self.is_complete() {
            self.pages.push((number, page.to_vec()));
        }
        self.bytes += page.len().max(1);
    }

    fn is_complete(&self) -> bool {
        self.bytes == 0 || !self.pages.is_empty()
    }
}
