//! Writes the pages that commands have not: those that need the disk first, and those of values
//! that are not being changed, such as values that fitted while there was more memory. Values
//! that are no longer being changed get a new base, and pages with stale elements are rewritten.

use std::time::{Duration, Instant};

use ferric_runtime::time;

use super::convert::Reason;
use super::worker::{MAX_ATTEMPTS, Retry, limit_undurable, retrying, with_retries};
use super::{Due, Urgency, whole_copy};
use crate::format::error::WriteError;
use crate::keyspace::chains::Chain;
use crate::log::Tier;
use crate::store::access::{Access, Key, Locked};
use crate::store::core::Core;

/// Chains examined per round, and per hold of a shard's lock.
const MAX_SCANNED_CHAINS: usize = 2048;
const CHAINS_PER_LOCK: usize = 256;
/// Time that a round spends on writing pages, so that collecting is not held up.
const MAX_WRITE_TIME: Duration = Duration::from_millis(200);
/// Bytes of pages written per hold of a shard's lock.
const STEP_BYTES: usize = 256 << 10;
/// A value counts as idle once it has not changed for between one and two times this long.
const IDLE_TIME: Duration = Duration::from_secs(3);
/// Scattered values get new bases only while the log has grown by less than this in that time. They
/// may never be loaded, so a busy store leaves them to their eviction.
const MAX_QUIET_BYTES: u64 = 4 << 20;

/// The work that a value needs.
enum Work {
    Convert,
    /// An early conversion, or a whole copy.
    Prepare,
    RemoveWholeCopy,
    WritePages {
        is_idle: bool,
    },
    RewriteBase,
}

/// Walks through all chains of the store.
#[derive(Default)]
pub(super) struct Cursor {
    /// A key space's part of a shard, counted through all shards.
    part: usize,
    handle: usize,
    /// Values whose last change lies before this log position are idle.
    idle_below: u64,
    /// The next such position, and when the log had reached it.
    sample: Option<(u64, Instant)>,
    /// The idle value on which the last round stopped. Its new pages make it look changed.
    interrupted: Option<Due>,
}

impl Cursor {
    /// Continues for one round, or with `all` through every chain. Values that need a conversion
    /// or a whole copy are passed to `convert`. True if work is left.
    pub(super) fn advance(
        &mut self,
        core: &Core,
        all: bool,
        convert: &mut dyn FnMut(Due, Reason),
    ) -> bool {
        let (spaces, began) = (usize::from(core.reserved_space()), time::now());
        if all {
            (self.part, self.handle) = (0, 0);
        }
        if self.sample.is_none_or(|(_, at)| began - at >= IDLE_TIME) {
            let previous = self.sample.replace((core.log.durable(), began));
            self.idle_below = previous.map_or(0, |(position, _)| position);
        }
        // False if the round has to end first.
        let write_pages = |value: &Due, is_idle: bool| {
            while step(core, value, is_idle) {
                let is_over = time::since(began) > MAX_WRITE_TIME;
                if !all && (is_over || core.collections.pages().is_collection_requested()) {
                    return false;
                }
            }
            true
        };
        self.interrupted.take_if(|value| write_pages(value, true));
        if self.interrupted.is_some() {
            return true;
        }
        let (mut scanned, mut parts) = (0, 0);
        while parts < core.keyspace.shards().len() * spaces && (all || scanned < MAX_SCANNED_CHAINS)
        {
            let (number, space) = (self.part / spaces, self.part % spaces);
            let shard = core.keyspace.shards()[number].read();
            let chains = &shard.spaces[space].chains;
            let handles = self.handle..chains.handles().min(self.handle + CHAINS_PER_LOCK);
            let is_last = handles.end == chains.handles();
            // A table has fewer than 2^32 chains.
            let found = handles.clone().filter_map(|handle| chains.get(handle as u32));
            let (id, mut due) = (shard.spaces[space].id, Vec::new());
            for (work, chain) in found.filter_map(|it| Some((self.work_for(core, it)?, it))) {
                due.push((work, Due { space: id, shard: number as u16, name: chain.key.clone() }));
            }
            drop(shard);
            // A value that cannot be written now has another turn later.
            for (work, value) in due {
                match work {
                    Work::Convert => convert(value, Reason::Memory),
                    Work::Prepare => convert(value, Reason::Early),
                    Work::RemoveWholeCopy => _ = whole_copy::remove(core, &value),
                    Work::RewriteBase => _ = shorten_chain(core, &value),
                    Work::WritePages { is_idle } => {
                        if !write_pages(&value, is_idle) {
                            self.interrupted = is_idle.then_some(value);
                            return true;
                        }
                    }
                }
            }
            scanned += handles.len() + 1;
            self.handle = handles.end;
            if is_last {
                (self.part, self.handle) =
                    ((self.part + 1) % (core.keyspace.shards().len() * spaces), 0);
                parts += 1;
            }
        }
        false
    }

    fn work_for(&self, core: &Core, chain: &Chain) -> Option<Work> {
        let object = chain.object.as_deref().filter(|_| !core.is_mirrored(&chain.key))?;
        let is_idle = chain.changed < self.idle_below;
        let is_quiet = core.log.durable() < self.idle_below + MAX_QUIET_BYTES;
        let is_slow = chain.is_root_with_long_chain() || is_quiet && chain.is_scattered();
        let may_rewrite = is_idle && !chain.is_rewriting() && !core.log.admission.is_tight();
        let rewrite = (is_slow && may_rewrite).then_some(Work::RewriteBase);
        let Some(root) = object.paged() else {
            if core.is_conversion_due(chain) {
                return Some(Work::Convert);
            }
            return core.is_early_conversion_due(chain).then_some(Work::Prepare).or(rewrite);
        };
        if object.whole_copy().is_some() && core.is_memory_short(chain) {
            return Some(Work::RemoveWholeCopy);
        }
        if core.is_fragmented(&root.footprint())
            || core.needs_pages(chain)
            || core.is_reclaim_due(root, is_idle)
        {
            return Some(Work::WritePages { is_idle });
        }
        rewrite.or_else(|| core.is_whole_copy_due(chain).then_some(Work::Prepare))
    }
}

fn shorten_chain(core: &Core, value: &Due) -> Result<(), Retry> {
    with_retries(core, |access| match access.acquire_due(value)? {
        Some((mut locked, key)) => Ok(locked.shorten_chain(&key)?),
        None => Ok(()),
    })
}

/// Writes some pages of a value. False if it needs none, or none can be written now.
pub(super) fn step(core: &Core, value: &Due, is_idle: bool) -> bool {
    let reclaim = || reclaim(core, value, is_idle);
    match core.log.admission.is_tight() {
        true => reclaim() || write_back(core, value, Urgency::Due),
        false => write_back(core, value, Urgency::Due) || reclaim(),
    }
}

/// Rewrites some pages without their stale elements. False if that is not due, or not possible now.
/// On a tight disk the value stays queued until it is done, so that writes wait for its space.
pub(super) fn reclaim(core: &Core, value: &Due, is_idle: bool) -> bool {
    let outcome = locked_step(core, value, |locked, key| locked.reclaim(key, is_idle));
    let pages = core.collections.pages();
    match outcome {
        Ok(true) | Err(WriteError::Busy) if core.log.admission.is_tight() => {
            pages.queue_reclaim(value.clone());
        }
        _ => pages.reclaims.remove(value),
    }
    outcome == Ok(true)
}

/// Writes a value's changes back on a writer's thread, until the background can do the rest. If
/// that lacks disk space, so do further changes: see [`Tier::Remove`].
pub(crate) fn help_write_back(core: &Core, value: &Due) {
    while write_back(core, value, Urgency::Overdue) {}
}

/// Moves some of a root to pages. Changes move only if that is at least as urgent as `urgency`.
fn write_back(core: &Core, value: &Due, urgency: Urgency) -> bool {
    let outcome = locked_step(core, value, |locked, key| {
        // A writer's reply must not wait for compaction once its change has been made.
        if urgency == Urgency::Overdue && core.log.admission.is_blocked(Tier::Remove) {
            return Ok(false);
        }
        Ok(locked.spill(key, STEP_BYTES)?
            || locked.urgency(key)? >= urgency && locked.write_back(key, STEP_BYTES, true)?
            || locked.merge_slices(key)?)
    });
    outcome == Ok(true)
}

/// Whether `write` has written anything. After a failure, the value has another turn later.
fn locked_step(
    core: &Core,
    value: &Due,
    write: impl Fn(&mut Locked<'_, '_>, &Key<'_>) -> Result<bool, WriteError>,
) -> Result<bool, WriteError> {
    let step = |access: &mut Access<'_>| match access.acquire_due(value)? {
        Some((mut locked, key)) => write(&mut locked, &key),
        None => Ok(false),
    };
    limit_undurable(core)?;
    retrying(core, MAX_ATTEMPTS, step)
}
