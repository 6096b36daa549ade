//! Deletes unused objects under the prefixes that this directory owns.
//!
//! An object is garbage when its last lease ends, or when a listing shows it without a lease, as
//! for uploads left by a crash or a timeout. It is deleted after the delete delay, during which
//! another copy of the data directory can place a hold.
//!
//! An object from before this start may be needed by a stopped server whose volume snapshot this
//! directory is. It is kept for the undo period. A *notice* in the bucket records since when it has
//! been unused; otherwise a server that restarts daily would never delete it. An erasure ends
//! that period.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use ::log::Level;
use ferric_bucket::ObjectInfo;
use ferric_runtime::random::{HashMap, HashSet};
use ferric_runtime::time;

use super::client::Session;
use super::owner::holds_folder;
use super::tier::{CloudTier, Failure};
use crate::format::stub::{ObjectName, prefix};
use crate::log::remote_file::RemoteFile;
use crate::store::core::Core;

/// Time between two listings, by the store's clock.
const LIST_INTERVAL_MS: u64 = 3_600_000;
/// Deletions after one check of the epoch and the holds, and notices in one step.
const BATCH: usize = 32;
/// Time between two checks while another copy has a hold.
const HOLD_PAUSE: Duration = Duration::from_secs(2);

struct Garbage {
    /// When it may be deleted, in steady milliseconds.
    due_ms: u64,
    /// Whether it is kept for the undo period, and whether the bucket has its notice.
    is_kept: bool,
    has_notice: bool,
}

#[derive(Default)]
pub(super) struct Collector {
    /// This directory's prefix, and then those that it has taken over.
    prefixes: Vec<u64>,
    garbage: HashMap<ObjectName, Garbage>,
    listed_ms: Option<u64>,
    /// The prefixes on which other copies have holds: when that was seen, and how many.
    held: HashMap<u64, (Instant, u64)>,
    /// The latest erasure, and the objects that it waits for.
    erasure: u64,
    to_erase: HashSet<ObjectName>,
}

fn notices_folder(owner: u64) -> String {
    format!("{}/unused", prefix(owner))
}

fn notice_name(name: ObjectName) -> String {
    name.to_string().replace("/segments/", "/unused/")
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl Collector {
    /// True if objects were deleted.
    pub(super) fn step(
        &mut self,
        core: &Core,
        tier: &CloudTier,
        session: Session<'_>,
        owner: u64,
    ) -> Result<bool, Failure> {
        let prefixes = [vec![owner], tier.former.lock().ids(true)].concat();
        if self.prefixes != prefixes {
            self.garbage.retain(|name, _| prefixes.contains(&name.owner));
            self.to_erase.retain(|name| prefixes.contains(&name.owner));
            (self.prefixes, self.listed_ms, self.held) = (prefixes, None, HashMap::default());
        }
        let now_ms = core.time.steady_ms();
        for name in tier.leases.take_released() {
            if self.prefixes.contains(&name.owner) {
                let has_notice = self.garbage.remove(&name).is_some_and(|it| it.has_notice);
                self.add(tier, name, now_ms, 0).has_notice = has_notice;
            }
        }
        if self.listed_ms.is_none_or(|at| now_ms >= at + LIST_INTERVAL_MS) {
            self.prefixes
                .clone()
                .into_iter()
                .try_for_each(|id| self.list(core, tier, session, id))?;
            self.listed_ms = Some(now_ms);
        }
        self.continue_erasure(core, tier, session, now_ms)?;
        self.garbage.retain(|name, _| !tier.leases.is_used(*name));
        let deleted = self.delete_due(core, tier, session, now_ms);
        tier.counters.garbage_objects.store(self.garbage.len() as u64, Ordering::Relaxed);
        let deleted = deleted?;
        let Some(mut claim) = tier.owner.try_lock() else { return Ok(deleted) };
        claim.release_holds(tier, session)?;
        // An operator who turns the tier off deletes its location, and need not wait for a day.
        let is_done = self.garbage.values().all(|it| it.is_kept) && tier.leases.is_idle();
        if tier.local_limit().is_none() && is_done {
            claim.retire(tier)?;
            tier.id.store(0, Ordering::Relaxed);
            tier.has_history.store(false, Ordering::Relaxed);
        }
        drop(claim);
        self.write_notices(session)?;
        Ok(deleted)
    }

    fn continue_erasure(
        &mut self,
        core: &Core,
        tier: &CloudTier,
        session: Session<'_>,
        now_ms: u64,
    ) -> Result<(), Failure> {
        let requested = tier.requested_erasures.load(Ordering::Acquire);
        if requested != self.erasure {
            for &owner in &self.prefixes {
                let objects = session.list(&ObjectName::folder(owner))?;
                let names = objects.iter().filter_map(|it| ObjectName::parse(owner, &it.name));
                self.to_erase.extend(names);
            }
            self.erasure = requested;
        }
        if self.to_erase.is_empty() {
            tier.finished_erasures.store(requested, Ordering::Release);
            return Ok(());
        }
        // Each time, because a listed object may have been an upload in progress.
        for (_, file) in core.log.segments.with_files() {
            RemoteFile::of(&*file)
                .inspect(|remote| _ = self.to_erase.remove(&remote.header.object));
        }
        let due_ms = now_ms.saturating_add(milliseconds(tier.delete_delay));
        for &name in self.to_erase.iter().filter(|name| !tier.leases.is_used(**name)) {
            let new = Garbage { due_ms, is_kept: false, has_notice: false };
            let garbage = self.garbage.entry(name).or_insert(new);
            garbage.due_ms = garbage.due_ms.min(due_ms);
            garbage.is_kept = false;
        }
        Ok(())
    }

    /// Notes an object that has been unused for `age_ms`, unless it is already known as garbage.
    fn add(
        &mut self,
        tier: &CloudTier,
        name: ObjectName,
        now_ms: u64,
        age_ms: u64,
    ) -> &mut Garbage {
        let is_inherited = name.owner != self.prefixes[0]
            || name.number() <= tier.inherited_objects.load(Ordering::Relaxed);
        let is_kept = is_inherited && tier.undo_period > tier.delete_delay;
        let left_ms =
            if is_kept { milliseconds(tier.undo_period).saturating_sub(age_ms) } else { 0 };
        let due_ms = now_ms.saturating_add(left_ms.max(milliseconds(tier.delete_delay)));
        self.garbage.entry(name).or_insert(Garbage { due_ms, is_kept, has_notice: false })
    }

    /// Finds orphans, and objects that are missing.
    fn list(
        &mut self,
        core: &Core,
        tier: &CloudTier,
        session: Session<'_>,
        owner: u64,
    ) -> Result<(), Failure> {
        let segments = core.log.segments.with_files();
        let objects = session.list(&ObjectName::folder(owner))?;
        let names = objects.iter().filter_map(|it| ObjectName::parse(owner, &it.name));
        let (names, now_ms): (HashSet<ObjectName>, _) = (names.collect(), core.time.steady_ms());
        let unused: HashSet<ObjectName> =
            names.iter().copied().filter(|name| !tier.leases.is_used(*name)).collect();
        let notices = session.list(&notices_folder(owner))?;
        let bucket_ms = if notices.is_empty() { 0 } else { self.claimed_ms(session)? };
        for ObjectInfo { name, modified_ms, .. } in notices {
            match ObjectName::parse(owner, &name.replace("/unused/", "/segments/")) {
                Some(object) if unused.contains(&object) => {
                    let age_ms = bucket_ms.saturating_sub(modified_ms);
                    self.add(tier, object, now_ms, age_ms).has_notice = true;
                }
                _ => session.delete(name)?,
            }
        }
        unused.into_iter().for_each(|name| _ = self.add(tier, name, now_ms, 0));
        for (state, file) in segments {
            let object = RemoteFile::of(&*file).map(|remote| remote.header.object);
            if let Some(name) = object.filter(|it| it.owner == owner && !names.contains(it)) {
                let text = format!("the object {}/{name} is missing", tier.location);
                tier.log_once.log(Level::Error, &text);
                core.suspect(core.log.segments.start(state.number));
            }
        }
        if names.is_empty() && owner != self.prefixes[0] {
            tier.owner.lock().forget_former(tier, owner)?;
        }
        Ok(())
    }

    /// When this process claimed its prefix, by the bucket's clock, which also dates the notices.
    fn claimed_ms(&self, session: Session<'_>) -> Result<u64, Failure> {
        let epochs = session.list(&format!("{}/epochs", prefix(self.prefixes[0])))?;
        Ok(epochs.last().map_or(0, |epoch| epoch.modified_ms))
    }

    fn write_notices(&mut self, session: Session<'_>) -> Result<(), Failure> {
        let lacking = self.garbage.iter_mut().filter(|(_, it)| it.is_kept && !it.has_notice);
        for (name, garbage) in lacking.take(BATCH) {
            session.create(&notice_name(*name), Arc::new([0; 8]))?;
            garbage.has_notice = true;
        }
        Ok(())
    }

    fn delete_due(
        &mut self,
        core: &Core,
        tier: &CloudTier,
        session: Session<'_>,
        now_ms: u64,
    ) -> Result<bool, Failure> {
        let is_held = |id| self.held.get(&id).is_some_and(|(at, _)| time::since(*at) < HOLD_PAUSE);
        let due =
            self.garbage.iter().filter(|(name, it)| it.due_ms <= now_ms && !is_held(name.owner));
        let mut due = due.map(|(name, _)| *name).peekable();
        let Some(owner) = due.peek().map(|name| name.owner) else { return Ok(false) };
        let due: Vec<ObjectName> = due.filter(|name| name.owner == owner).take(BATCH).collect();
        if tier.confirm(session, core.storage.log_id())? != self.prefixes[0]
            || self.has_holds(tier, session, owner)?
        {
            return Ok(false);
        }
        for name in due {
            session.delete(name.to_string())?;
            self.to_erase.remove(&name);
            if self.garbage.remove(&name).is_some_and(|it| it.has_notice) {
                session.delete(notice_name(name))?;
            }
        }
        Ok(true)
    }

    fn has_holds(
        &mut self,
        tier: &CloudTier,
        session: Session<'_>,
        owner: u64,
    ) -> Result<bool, Failure> {
        let mut holds = session.list(&holds_folder(owner))?;
        holds.retain(|hold| !hold.name.ends_with(&format!("/{:016x}", self.prefixes[0])));
        self.held.remove(&owner);
        if let Some(ObjectInfo { name, .. }) = holds.first() {
            let text = format!(
                "unused objects are not deleted while another copy of this data directory copies \
                 them. If that copy is gone, delete {}/{name}",
                tier.location
            );
            tier.log_once.log(Level::Info, &text);
            self.held.insert(owner, (time::now(), holds.len() as u64));
        }
        tier.counters.holds.store(self.held.values().map(|it| it.1).sum(), Ordering::Relaxed);
        Ok(!holds.is_empty())
    }
}
