//! Deletes the objects under this copy's prefix that nothing needs.
//!
//! An object is garbage when its last lease ends, or when a listing shows it without one, as it
//! does the uploads that a crash or a timeout has left. It is deleted after the delete delay, in
//! which another copy of the data directory can place a hold.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::client::Session;
use super::leases::ObjectName;
use super::owner::holds_folder;
use super::remote_file::RemoteFile;
use super::tier::{CloudTier, Failure};
use crate::core::Core;

/// Time between two listings, by the store's clock.
const LIST_INTERVAL_MS: u64 = 3_600_000;
/// Deletions after one check of the epoch and the holds.
const BATCH: usize = 32;
/// Time between two checks while another copy has a hold.
const HOLD_PAUSE: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Collector {
    owner: u64,
    /// Since when each has been unused, in steady milliseconds.
    garbage: HashMap<ObjectName, u64>,
    listed_ms: Option<u64>,
    held_at: Option<Instant>,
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
        if self.owner != owner {
            *self = Collector { owner, ..Collector::default() };
        }
        if self.listed_ms.is_none_or(|at| core.time.steady_ms() >= at + LIST_INTERVAL_MS) {
            self.list(core, tier, session)?;
        }
        let (released, now_ms) = (tier.leases.take_released(), core.time.steady_ms());
        let own = released.into_iter().filter(|name| name.owner == owner);
        self.garbage.extend(own.map(|name| (name, now_ms)));
        self.garbage.retain(|name, _| !tier.leases.is_used(*name));
        let deleted = self.delete_due(core, tier, session, now_ms);
        tier.counters.garbage_objects.store(self.garbage.len() as u64, Ordering::Relaxed);
        let deleted = deleted?;
        let Some(mut claim) = tier.owner.try_lock() else { return Ok(deleted) };
        claim.release_holds(tier, session)?;
        if tier.local_limit().is_none() && self.garbage.is_empty() && tier.leases.is_idle() {
            claim.retire(tier)?;
            tier.id.store(0, Ordering::Relaxed);
            tier.has_history.store(false, Ordering::Relaxed);
        }
        Ok(deleted)
    }

    /// Finds orphans, and objects that are missing.
    fn list(&mut self, core: &Core, tier: &CloudTier, session: Session<'_>) -> Result<(), Failure> {
        let segments = core.log.segments.with_files();
        let objects = session.list(&ObjectName::folder(self.owner))?;
        let names = objects.iter().filter_map(|it| ObjectName::parse(self.owner, &it.name));
        let (names, now_ms): (HashSet<ObjectName>, _) = (names.collect(), core.time.steady_ms());
        for name in names.iter().filter(|name| !tier.leases.is_used(**name)) {
            self.garbage.entry(*name).or_insert(now_ms);
        }
        self.listed_ms = Some(now_ms);
        for (state, file) in segments {
            let object = RemoteFile::of(&*file).map(|remote| remote.header.object);
            if let Some(name) = object.filter(|it| it.owner == self.owner && !names.contains(it)) {
                let text = format!("the object {}/{name} is missing", tier.location);
                tier.notices.push_once(true, &text);
                core.suspect(core.log.segments.start(state.number));
            }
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
        let delay_ms = u64::try_from(tier.delete_delay.as_millis()).unwrap_or(u64::MAX);
        let due = self.garbage.iter().filter(|(_, at)| now_ms.saturating_sub(**at) >= delay_ms);
        let due: Vec<ObjectName> = due.map(|(name, _)| *name).take(BATCH).collect();
        if due.is_empty()
            || self.held_at.is_some_and(|at| at.elapsed() < HOLD_PAUSE)
            || tier.confirm(session, core.log_id)? != self.owner
        {
            return Ok(false);
        }
        let holds = session.list(&holds_folder(self.owner))?;
        tier.counters.holds.store(holds.len() as u64, Ordering::Relaxed);
        self.held_at = holds.first().map(|hold| {
            let (location, name) = (&tier.location, &hold.name);
            let text = format!(
                "unused objects are not deleted while another copy of this data directory copies \
                 them. If that copy is gone, delete {location}/{name}"
            );
            tier.notices.push_once(false, &text);
            Instant::now()
        });
        if self.held_at.is_some() {
            return Ok(false);
        }
        for name in due {
            session.delete(name.to_string())?;
            self.garbage.remove(&name);
        }
        Ok(true)
    }
}
