//! Decides which part of the log is protected from compaction.
//!
//! Every read takes a *lease* on its segment for a minute, and a named consumer *pins* its cursor.
//! Neither counts once it is more than `feed-retention` behind. Pins are stored, and so is the
//! oldest lease, which the next leader or the restarted server renews once. The engine queries them
//! before each round of compaction, so no round runs before they are restored.

use std::collections::BTreeMap;

use ferric_commands::Fault;
use ferric_engine::{Access, Lsn};
use ferric_values::string;

use super::{Feed, consumers};
use crate::base::clock::steady_ms;
use crate::state::config::Config;

/// The reserved key that holds the start address of the oldest leased segment.
const KEY: &[u8] = b"feed lease";
const LEASE_MS: u64 = 60_000;

#[derive(Default)]
pub struct Leases {
    /// When each lease ends, by [`steady_ms`], under the address of its segment.
    pub ends_ms: BTreeMap<Lsn, u64>,
    /// The stored lease has been renewed since the store was opened.
    is_restored: bool,
}

impl Leases {
    fn renew(&mut self, segment: Lsn) {
        if self.ends_ms.insert(segment, steady_ms() + LEASE_MS).is_none() {
            self.remove_ended();
        }
    }

    fn remove_ended(&mut self) {
        let now_ms = steady_ms();
        self.ends_ms.retain(|_, end_ms| *end_ms > now_ms);
    }
}

/// The segment from which the log is kept for a reader at `address`, if it is.
pub fn kept_from(access: &Access<'_>, config: &Config, address: Lsn) -> Option<Lsn> {
    let limit = config.tunables().feed_retention.get().unsigned_abs();
    access.segment_start(address).filter(|_| access.log_after(address) < limit)
}

impl Feed {
    /// Must be called before the store is opened.
    pub fn reopen(&self) {
        self.leases.lock().is_restored = false;
    }

    /// Keeps the log from `address` on for a minute.
    pub fn lease(&self, access: &Access<'_>, address: Lsn) {
        if let Some(segment) = access.segment_start(address) {
            self.leases.lock().renew(segment);
        }
    }

    /// The start of the oldest segment that a reader needs.
    pub fn oldest_needed(&self, access: &mut Access<'_>, config: &Config) -> Option<Lsn> {
        self.archived.release_unused();
        let (stored, pins) = match (
            access.retry_while(Fault::is_cold_or_contended, read_lease),
            access.retry_while(Fault::is_cold_or_contended, consumers::read),
        ) {
            // A corrupt record retains no log. The consumer commands report it.
            (stored @ (Ok(_) | Err(Fault::Error(_))), pins @ (Ok(_) | Err(Fault::Error(_)))) => {
                (stored.unwrap_or_default(), pins.unwrap_or_default())
            }
            // Keep the whole log; the next round reads them again.
            _ => return Some(0),
        };
        self.sleepers.addresses().into_iter().for_each(|address| self.lease(access, address));
        let mut leases = self.leases.lock();
        if !std::mem::replace(&mut leases.is_restored, true) {
            stored.into_iter().for_each(|segment| leases.renew(segment));
        }
        leases.remove_ended();
        let segments: Vec<Lsn> = leases.ends_ms.keys().copied().collect();
        drop(leases);
        let leased = segments.into_iter().find_map(|segment| kept_from(access, config, segment));
        if leased != stored {
            // If the log takes no writes, the next round tries again.
            let _ = access
                .retry_while(Fault::is_cold_or_contended, |access| write_lease(access, leased));
        }
        let timeline = access.timeline();
        let (mut kept, mut behind) = (Vec::new(), Vec::new());
        for consumer in &pins {
            let Some(address) = consumer.address(timeline) else { continue };
            match kept_from(access, config, address) {
                Some(segment) => kept.push((segment, &consumer.name[..])),
                None => behind.push((&consumer.name[..], access.log_after(address))),
            }
        }
        self.losses.set_behind(&behind);
        let slowest = kept.into_iter().min();
        self.backlog.set(slowest.map(|(segment, name)| (name, access.held_from_cloud(segment))));
        slowest.map(|(segment, _)| segment).into_iter().chain(leased).min()
    }
}

fn read_lease(access: &mut Access<'_>) -> Result<Option<Lsn>, Fault> {
    let key = access.reserved_key(KEY);
    let mut locked = access.acquire(&key)?;
    Ok(locked.get(&key)?.and_then(|entry| entry.value.try_into().ok()).map(Lsn::from_le_bytes))
}

fn write_lease(access: &mut Access<'_>, segment: Option<Lsn>) -> Result<(), Fault> {
    let key = access.reserved_key(KEY);
    let mut locked = access.acquire(&key)?;
    Ok(match segment {
        Some(segment) => locked.put(&key, string::meta(0), &segment.to_le_bytes()),
        None => locked.delete(&key),
    }?)
}
