//! Compaction: copies the needed records of old segments to new ones, and removes the old ones.
//!
//! A record is needed if its key's index entry points to it, or if it is a tombstone that still
//! keeps an older record of its key, in another segment, from coming back when the index is rebuilt
//! from the segments. In such a rebuild, a key's record with the highest sequence number among all
//! segments wins. FORMAT.md has the details.
//!
//! A round reads the hints of some segments ([`hinted`]), or scans those without one ([`reader`]).
//! It checks each record that could be needed against the index ([`decision`]), writes the needed
//! ones to merged segments ([`output`]) and points the index to the copies ([`repoint`]), unless an
//! entry has changed meanwhile. The inputs stay part of the store until a list of segments without
//! them is published; after a crash before that, the compaction has had no effect.

mod base_rewrite;
mod choice;
mod control;
mod decay;
mod decision;
mod erasure;
mod estimate;
mod hinted;
mod lanes;
mod output;
mod reader;
mod remote;
mod repoint;
mod round;
mod scanned_record;
mod scatter;
mod statistics;
mod totals;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use ferric_io::lacks_descriptors;
use ferric_runtime::random::{HashMap, HashSet};
use ferric_runtime::sync::Mutex;
use ferric_runtime::{Backoff, time};

pub(crate) use choice::{Effort, Goal};
pub(crate) use control::{Control, Throttle};
pub use erasure::Boundary;
pub(crate) use erasure::Pass;
pub(crate) use lanes::{charge_threads, max_threads};
pub(crate) use remote::awaits_compaction;
pub(crate) use scatter::{Rewrite, Scatter};
pub(crate) use totals::totals;

use crate::base::probe::mark;
use crate::base::thread_pool::ThreadPool;
use crate::format::address::is_in_log;
use crate::format::record::compressed::Compression;
use crate::log::Files;
use crate::log::counters::Counters;
use crate::log::remote_file::{RemoteFile, is_unavailable, stored_len};
use crate::maintenance::checkpoint::Checkpointer;
use crate::store::core::{Core, LogHolds};
use crate::store::options::Options;
use control::Halted;
use decay::Decay;
use erasure::Suspects;
use estimate::{Estimate, bytes_by_frames, bytes_by_hint};
use reader::ReadFailure;
use round::Round;
use statistics::{Pinned, SegmentInfo, SegmentStats};

/// Compaction ignores its rate limit when sealed segments hold more than this multiple of the live
/// bytes.
const UNTHROTTLED_RATIO: u64 = 3;

/// How long an unreadable segment is left alone.
const BACKOFF: Backoff = Backoff { min: Duration::from_secs(60), max: Duration::from_secs(3600) };

/// In the background, the inputs of a failed round are left alone for this long, unless they lose
/// a quarter of their live bytes or other segments are released.
const POSTPONE_TIME: Duration = Duration::from_secs(10);
/// Maximum hints read for one plan, to find padding in the log.
const MAX_HINTS_PER_PLAN: usize = 16;

/// Why a round failed. Nothing is lost: its inputs stay part of the store.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CompactionError {
    /// Compaction was paused or stopped.
    #[error("compaction was interrupted")]
    Halted,
    /// A segment is corrupt; it is skipped for a while.
    #[error("damaged data in {file} at offset {offset}: {what}")]
    Corrupt {
        /// The segment's file.
        file: String,
        /// The file offset in bytes.
        offset: u64,
        /// A description of the corruption.
        what: &'static str,
    },
    /// A value that has records in a segment could not be rewritten.
    #[error("compaction: a value could not be rewritten")]
    Unwritten,
    /// A remote segment could not be downloaded.
    #[error("compaction needs the cloud tier, which is unavailable")]
    Unavailable,
    /// The live data of a segment, or a value that has records in it, does not fit on the disk.
    #[error("compaction needs more disk space: delete data or enlarge the disk")]
    NoSpace,
    /// A segment could not be read, or a new one not written.
    #[error("compaction: {0}")]
    Io(#[from] std::io::Error),
}

impl From<Halted> for CompactionError {
    fn from(Halted: Halted) -> CompactionError {
        CompactionError::Halted
    }
}

/// Why a round failed, with the details needed to report it.
enum Failure {
    Merge(CompactionError),
    /// The segment with this number cannot be read.
    Read(u64, ReadFailure),
}

impl From<Halted> for Failure {
    fn from(halted: Halted) -> Failure {
        Failure::Merge(halted.into())
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Failure {
        Failure::Merge(error.into())
    }
}

impl From<CompactionError> for Failure {
    fn from(error: CompactionError) -> Failure {
        Failure::Merge(error)
    }
}

/// The result of planning for a [`Goal`].
pub(crate) enum Planned {
    Round(Box<Plan>),
    /// Not all segments have been examined: plan again.
    NotYet,
    Nothing,
}

/// A round that is about to run.
pub(crate) struct Plan {
    /// The inputs, divided into [`lanes`] for at most `threads` threads.
    lanes: Vec<Vec<SegmentInfo>>,
    threads: usize,
    pinned: Pinned,
    /// The round is not limited to the rate, and yields less to commits.
    is_urgent: bool,
    /// Corrupt records that no key needs are dropped. One of them may be a tombstone, so only a
    /// manual compaction does this: it also removes the values that such a tombstone deleted.
    skips_corruption: bool,
    /// An estimated upper bound on the bytes of records to write.
    pub copy_bytes: u64,
}

/// Compacts the segments of one store. Used by one thread, and never during a checkpoint.
pub(crate) struct Compactor {
    core: Arc<Core>,
    files: Arc<Files>,
    route: fn(&[u8], u16) -> u16,
    control: Arc<Control>,
    rate: u64,
    /// Id of the next merged segment. Never reused, even if the segment was discarded.
    next_id: Mutex<u64>,
    /// Segments whose needed records have been copied, and which are still part of the store.
    retired: Vec<u64>,
    /// Unreadable segments, with the time of the last attempt and the failures before it.
    unreadable: HashMap<u64, (Instant, u32)>,
    /// Inputs of failed rounds: when that was, and their live bytes then.
    postponed: HashMap<u64, (Instant, u64)>,
    /// See [`SegmentStats::record_bytes`].
    record_bytes: HashMap<u64, u64>,
    decay: Decay,
    /// Set from the first erasure on.
    suspects: Option<Suspects>,
    /// The threads of the lanes. Between rounds, they seal segments.
    pub pool: ThreadPool,
}

impl Compactor {
    pub(crate) fn new(
        core: Arc<Core>,
        files: Arc<Files>,
        control: Arc<Control>,
        options: &Options,
    ) -> Compactor {
        // Numbers of merged segments are above those of the log.
        let last = core.log.segments.states().pop();
        let last = last.filter(|state| state.number >= files.merged_number(0));
        let next_id = last.map_or(0, |last| last.number + u64::from(last.span));
        Compactor {
            core,
            control,
            route: options.route,
            rate: options.merge_rate,
            next_id: Mutex::new(next_id.saturating_sub(files.merged_number(0))),
            files,
            retired: Vec::new(),
            unreadable: HashMap::default(),
            postponed: HashMap::default(),
            record_bytes: HashMap::default(),
            decay: Decay::default(),
            suspects: None,
            pool: ThreadPool::new("ferric-compact"),
        }
    }

    /// Chooses the inputs of a round, which must run before any other compaction.
    pub(crate) fn plan(&mut self, goal: &Goal<'_>) -> Planned {
        self.plan_within(goal, self.core.log_holds())
    }

    /// Like [`Compactor::plan`], as if there were no pins.
    pub(crate) fn plan_ignoring_pins(&mut self, goal: &Goal<'_>) -> Planned {
        self.plan_within(goal, LogHolds { pinned: u64::MAX, ..self.core.log_holds() })
    }

    fn plan_within(&mut self, goal: &Goal<'_>, holds: LogHolds) -> Planned {
        if self.core.log.failure().is_some() {
            return Planned::Nothing;
        }
        let is_blocked = matches!(goal.effort, Effort::Tight { is_blocked: true, .. });
        // While writes wait for space, only readers that keep up are spared.
        let recent = self.core.log.durable().saturating_sub(self.core.log.segments.size());
        let unread_from = holds.preferred.max(if is_blocked { recent } else { 0 });
        // Parts of a base that is being written belong to no chain yet. This is read before the
        // segment statistics: in the other order, a base completed in between would have parts that
        // neither covers.
        let rewriting_from = self.core.collections.objects().rewriting_from();
        let mut stats = SegmentStats::take(&self.core, &self.retired);
        stats.record_bytes.clone_from(&self.record_bytes);
        let is_tight = matches!(goal.effort, Effort::Tight { .. });
        let mut excluded = self.excluded();
        if matches!(goal.effort, Effort::Patient | Effort::Sparing) {
            excluded.extend(self.decay.worth_waiting_for(&stats.known, time::now()));
        }
        if goal.effort == Effort::Sparing {
            let base_bytes = self.core.collections.objects().heap.changed();
            excluded.extend(choice::not_worth_new_bases(&stats.known, base_bytes));
        }
        excluded.extend(remote::left_in_bucket(&self.core, &stats, goal.effort));
        if matches!(goal.effort, Effort::Demote(_)) {
            excluded.extend(remote::bound_to_log(&self.core));
        }
        let must_stay = |known: &&SegmentInfo| {
            !self.may_go(known, rewriting_from)
                || is_in_log(known.start) && known.summary.end > holds.required.min(holds.pinned)
                || goal.costly.range(known.start..known.summary.end).next().is_some()
                || !goal.effort.is_manual() && self.is_postponed(known)
        };
        excluded.extend(stats.known.iter().filter(must_stay).map(|known| known.number));
        let is_unread = |it: &&SegmentInfo| is_in_log(it.start) && it.summary.end > unread_from;
        let mut spared = excluded.clone();
        spared.extend(stats.known.iter().filter(is_unread).map(|known| known.number));
        let mut inputs = choice::choose(&stats, goal, &spared);
        if inputs.is_empty() && is_blocked && spared.len() > excluded.len() {
            inputs = choice::choose(&stats, goal, &excluded);
        }
        let is_manual = goal.effort.is_manual();
        if inputs.is_empty() && is_manual {
            let is_corrupt = |it: &&SegmentInfo| self.core.is_corrupt_at(it.start);
            let is_usable = |it: &&SegmentInfo| choice::is_usable(&stats, goal, &excluded, it);
            inputs.extend(stats.known.iter().filter(is_usable).find(is_corrupt));
        }
        if inputs.is_empty() {
            let is_counting = is_tight && self.count_records(&stats);
            return if is_counting { Planned::NotYet } else { Planned::Nothing };
        }
        let is_urgent = self.is_urgent(&stats);
        let rate = if is_urgent { 0 } else { self.rate };
        let threads = if is_tight { 1 } else { lanes::threads_for(&self.core, rate) };
        let erased = self.suspects.as_ref().map_or(0, |it| it.pinned_from(&stats, &inputs));
        Planned::Round(Box::new(Plan {
            pinned: Pinned {
                records: stats.pinned_from(&inputs).max(erased),
                chains: stats.chains_pinned_from(&inputs),
            },
            is_urgent,
            skips_corruption: is_manual,
            copy_bytes: inputs.iter().map(|input| Estimate::of(&stats, input).worst_copy).sum(),
            lanes: lanes::divide(&self.core, &stats, &inputs, threads),
            threads,
        }))
    }

    /// Whether neither a value nor another node still needs the segment where it is.
    fn may_go(&self, known: &SegmentInfo, rewriting_from: u64) -> bool {
        let (retained, end) = (self.core.retention.segments(), known.summary.end);
        let is_kept =
            || end >= rewriting_from || self.core.log.follows() && retained.has(known.number);
        let is_held = known.live.shared > 0 && base_rewrite::is_held(&self.core, known);
        !(is_held || is_in_log(known.start) && is_kept())
    }

    fn is_postponed(&self, known: &SegmentInfo) -> bool {
        let failed = self.postponed.get(&known.number);
        failed.is_some_and(|(at, live)| {
            time::since(*at) < POSTPONE_TIME && known.live.bytes >= live / 4 * 3
        })
    }

    /// Measures the padding of some log segments, which size classes do not show. False if all have
    /// been measured.
    fn count_records(&mut self, stats: &SegmentStats) -> bool {
        let is_new =
            |it: &&SegmentInfo| is_in_log(it.start) && !stats.record_bytes.contains_key(&it.number);
        for known in stats.known.iter().filter(is_new).take(MAX_HINTS_PER_PLAN) {
            let place = self.core.log.segments.on_disk(known.start);
            let hinted = place.as_ref().and_then(|it| bytes_by_hint(it, self.files.log_id, known));
            // A full disk has no space for hints, and is where the padding is needed most.
            let bytes = hinted.or_else(|| bytes_by_frames(&place?, self.files.log_id, known));
            let bytes = bytes.unwrap_or_else(|| Estimate::max_record_bytes(known));
            self.record_bytes.insert(known.number, bytes);
            if hinted.is_none() {
                // Reading a whole segment takes long, and this one may already be worth a round.
                break;
            }
        }
        self.record_bytes.len() > stats.record_bytes.len()
    }

    /// Runs a round; at full speed if space `is_tight`.
    ///
    /// # Errors
    /// See [`CompactionError`]; the copies made so far stay, and so do the inputs.
    pub(crate) fn run(
        &mut self,
        Plan { lanes, threads, pinned, is_urgent, skips_corruption, .. }: Plan,
        checkpointer: &Checkpointer,
        is_tight: bool,
    ) -> Result<(), CompactionError> {
        let throttle =
            Throttle::new(&self.control, if is_tight || is_urgent { 0 } else { self.rate });
        let inputs = lanes.concat();
        let omits_hints = is_tight && inputs.iter().any(|it| round::lacks_hint(&self.core, it));
        let begin = |lane| {
            let mut round = Round::new(
                (&self.core, &self.files),
                checkpointer,
                self.route,
                throttle.clone(),
                &self.next_id,
                pinned,
            );
            round.lane = lane;
            round.is_urgent = is_urgent;
            round.skips_corruption = skips_corruption;
            round.omits_hints = omits_hints;
            round
        };
        let copy = |(number, inputs): (usize, &Vec<SegmentInfo>)| {
            if number > 0 {
                mark!("compaction has several lanes");
            }
            let mut lane = begin(number);
            let outcome = lane.copy_inputs(inputs);
            lane.discard();
            outcome.map(|()| lane)
        };
        let mut round = begin(0);
        let outcome = if is_tight { round.rewrite_bases_first(&inputs) } else { Ok(()) };
        let outcome = outcome.and_then(|()| {
            let _memory = charge_threads(&self.core, lanes.len());
            let copied = self.pool.map(threads, lanes.iter().enumerate().collect(), copy);
            copied.into_iter().try_for_each(|lane| lane.map(|lane| round.absorb(lane)))
        });
        let outcome = outcome.and_then(|()| round.finish(&inputs));
        let outcome = outcome.and_then(|()| Ok(round.log_compacted(&inputs)?));
        if !matches!(outcome, Ok(()) | Err(Failure::Merge(CompactionError::Halted))) {
            let failed = inputs.iter().map(|it| (it.number, (time::now(), it.live.bytes)));
            self.postponed.extend(failed);
        }
        self.conclude(outcome, inputs.iter().map(|input| input.number).collect())
    }

    /// Gives a value a new base at full speed; false if it needs none any more.
    ///
    /// # Errors
    /// See [`CompactionError`].
    pub(crate) fn rewrite(&self, rewrite: &Rewrite) -> Result<bool, CompactionError> {
        let mut throttle = Throttle::new(&self.control, 0);
        base_rewrite::rewrite_while(
            &self.core,
            &rewrite.value,
            |chain| rewrite.is_due(chain),
            &mut throttle,
        )
    }

    /// Whether garbage far exceeds the live data and could fill the disk, or the store is above the
    /// cloud tier's limit, where every write has to be copied and a rate would cap the writers.
    fn is_urgent(&self, stats: &SegmentStats) -> bool {
        let (live, all) = stats.live_and_all();
        all > UNTHROTTLED_RATIO * live || self.core.storage.remote().is_over_limit()
    }

    /// Retires all inputs or none: dropping tombstones assumed that all would be retired.
    fn conclude(
        &mut self,
        outcome: Result<(), Failure>,
        inputs: Vec<u64>,
    ) -> Result<(), CompactionError> {
        match outcome {
            Ok(()) => {
                self.retired.extend(inputs);
                Counters::add(&self.core.log.counters.merges, 1);
                Ok(())
            }
            Err(Failure::Merge(error)) => Err(error),
            Err(Failure::Read(number, error)) => Err(self.unreadable(number, error)),
        }
    }

    /// Segments that cannot be inputs now: those with corrupt values, which cannot be copied, and
    /// those that were recently unreadable.
    pub(crate) fn excluded(&self) -> HashSet<u64> {
        let mut numbers = self.core.corrupt_segments();
        let recent = self
            .unreadable
            .iter()
            .filter(|(_, (tried, earlier))| time::since(*tried) < BACKOFF.delay(*earlier));
        numbers.extend(recent.map(|(number, _)| number));
        numbers
    }

    /// Lets the next round try the segments again that could not be read.
    pub(crate) fn retry_unreadable(&mut self) {
        self.unreadable.clear();
    }

    fn back_off(&mut self, number: u64) {
        let earlier = self.unreadable.get(&number).map_or(0, |(_, earlier)| earlier + 1);
        self.unreadable.insert(number, (time::now(), earlier));
        self.core.health.suspect(number);
        self.core.suspect(self.core.log.segments.start(number));
    }

    /// Excludes an unreadable segment for a while, unless it only lacked a descriptor.
    fn unreadable(&mut self, number: u64, failure: ReadFailure) -> CompactionError {
        let file = self.files.path_of(number).display().to_string();
        match failure {
            ReadFailure::Io(error)
                if self.core.storage.remote().offload().is_some() && is_unavailable(&error) =>
            {
                CompactionError::Unavailable
            }
            ReadFailure::Io(error) => {
                if !lacks_descriptors(&error) {
                    self.back_off(number);
                }
                let what = format!("{file}: {error}");
                CompactionError::Io(std::io::Error::new(error.kind(), what))
            }
            ReadFailure::Corruption { offset, what } => {
                self.back_off(number);
                CompactionError::Corrupt { file, offset, what }
            }
        }
    }

    /// The retired segments: all of them, or none while an entry points to one of them. They may be
    /// removed from the store once all writes so far are durable, since overwrites and deletions
    /// made their records obsolete.
    pub(crate) fn retired(&self) -> &[u64] {
        // Records of a flushed key space count as live until they have been subtracted.
        let in_use = SegmentStats::live_in(&self.core, &self.retired) > 0;
        if in_use { &[] } else { &self.retired }
    }

    /// All segments that await removal, also those that an entry still points to.
    pub(crate) fn all_retired(&self) -> &[u64] {
        &self.retired
    }

    /// Size of the objects of the retired segments that are remote.
    pub(crate) fn retired_remote_bytes(&self) -> u64 {
        let files = self.retired.iter().filter_map(|&number| self.core.log.segments.file(number));
        files.filter_map(|file| RemoteFile::of(&*file).map(RemoteFile::object_len)).sum()
    }

    /// Size of the local files of the retired segments.
    pub(crate) fn retired_bytes(&self) -> u64 {
        let len = |&number: &u64| stored_len(&*self.core.log.segments.file(number)?).ok();
        self.retired.iter().filter_map(len).sum()
    }

    /// Forgets the retired segments after they have been removed from the store.
    pub(crate) fn forget_retired(&mut self) {
        for number in self.retired.drain(..) {
            self.record_bytes.remove(&number);
        }
        self.postponed.clear();
    }
}

/// The compression for values written to a merged segment now. There is none if all data fits in
/// memory, where each read would have to decompress.
fn should_compress(core: &Core) -> Compression {
    if core.residency.memory().all_fits.load(Ordering::Relaxed) {
        Compression::None
    } else {
        core.storage.compression()
    }
}

#[cfg(test)]
mod tests;
