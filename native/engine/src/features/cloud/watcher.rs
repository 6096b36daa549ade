//! The thread that probes the bucket and keeps this copy's claim. It is separate from the mover, so
//! that a long transfer does not delay detecting an outage or another owner.

use std::sync::atomic::Ordering;
use std::time::Duration;

use ::log::Level;
use ferric_runtime::{thread, time};

use super::Cloud;
use super::tier::{CloudTier, Failure};
use crate::format::record::frame::BLOCK;
use crate::format::version::Format;
use crate::maintenance::disk::Disk;
use crate::store::core::Core;
use crate::store::offload::Offload;

/// Time between two probes: during an outage, during a transfer, and otherwise.
const OUTAGE_INTERVAL: Duration = Duration::from_millis(250);
const TRANSFER_INTERVAL: Duration = Duration::from_secs(1);
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
/// Another owner must be noticed well before it may delete: this many checks per delete delay.
const CHECKS_PER_DELAY: u32 = 6;
/// The minimum time between two probes, however many reads fail.
const MIN_INTERVAL: Duration = Duration::from_millis(20);
/// Probes, or claims, that must fail in a row before that counts as an outage or a failure.
const MAX_FAILURES: u32 = 2;

struct Watching<'t>(&'t CloudTier);

impl Drop for Watching<'_> {
    fn drop(&mut self) {
        self.0.client.set_watched(false);
    }
}

/// Runs until the store is closed.
pub(crate) fn watch(core: &Core, disk: &Disk) {
    let Some(cloud) = Cloud::of(core) else { return };
    let tier = &*cloud.tier;
    tier.client.set_watched(true);
    let _watching = Watching(tier);
    let idle = (tier.delete_delay / CHECKS_PER_DELAY).clamp(OUTAGE_INTERVAL, IDLE_INTERVAL);
    let mut watcher = Watcher { core, cloud, disk, failures: [0; 2], reported_outage: false };
    while !core.is_closed() {
        if tier.is_in_use() && core.log.format.get() >= Format::V5 {
            watcher.check();
        } else {
            tier.client.set_outage(None);
            tier.client.suspicion.wait(TRANSFER_INTERVAL);
            continue;
        }
        let checked_at = time::now();
        loop {
            let interval = match watcher.failures {
                [0, 0] if cloud.is_transferring.load(Ordering::Relaxed) => TRANSFER_INTERVAL,
                [0, 0] => idle,
                // A claim writes, which is too costly to repeat often.
                [0, claims] => OUTAGE_INTERVAL * claims.min(20),
                _ => OUTAGE_INTERVAL,
            };
            let left = interval.min(idle).saturating_sub(time::since(checked_at));
            if left.is_zero() || tier.client.suspicion.wait(left.min(TRANSFER_INTERVAL)) {
                break;
            }
            if core.is_closed() {
                return;
            }
        }
        thread::sleep(MIN_INTERVAL.saturating_sub(time::since(checked_at)));
    }
}

struct Watcher<'w> {
    core: &'w Core,
    cloud: &'w Cloud,
    disk: &'w Disk,
    /// Failures in a row: of probes, and of claims.
    failures: [u32; 2],
    reported_outage: bool,
}

impl Watcher<'_> {
    fn check(&mut self) {
        let (core, tier) = (self.core, &*self.cloud.tier);
        let is_closed = || core.is_closed();
        let session = tier.client.session(&is_closed);
        let probed = tier.owner.lock().probe(tier, session, core.storage.log_id());
        if is_closed() || !self.note_probe(probed) {
            return;
        }
        if tier.id.load(Ordering::Relaxed) == 0 {
            // On a full disk only an upload makes space, and that needs the claim to be saved.
            self.disk.provide(4 * BLOCK);
        }
        let before = tier.id.load(Ordering::Relaxed);
        match tier.confirm(session, core.storage.log_id()) {
            Ok(id) => {
                (self.failures[1], tier.errors.lock()[0]) = (0, None);
                if id != before {
                    self.cloud.wake();
                }
            }
            Err(_) if is_closed() => {}
            Err(error) => {
                self.failures[1] += 1;
                if self.failures[1] == MAX_FAILURES {
                    let text = format!("the cloud tier cannot use {}: {error}", tier.location);
                    tier.log_once.log(Level::Error, &text);
                    tier.errors.lock()[0] = Some(error.to_string());
                }
            }
        }
    }

    /// Begins or ends an outage. True if the bucket has answered.
    fn note_probe(&mut self, probed: Result<(), Failure>) -> bool {
        let (tier, location) = (&*self.cloud.tier, &self.cloud.tier.location);
        let was_down = tier.client.outage().is_some();
        let Err(error) = probed else {
            self.failures[0] = 0;
            if was_down {
                tier.client.set_outage(None);
                self.core.storage.remote().forget_failures();
                self.cloud.wake();
            }
            if std::mem::take(&mut self.reported_outage) {
                ::log::info!("the cloud tier at {location} is available again");
            }
            return true;
        };
        self.failures[0] += 1;
        if was_down || self.failures[0] >= MAX_FAILURES {
            tier.client.set_outage(Some(error.to_string()));
            if !std::mem::replace(&mut self.reported_outage, true) {
                ::log::error!(
                    "the cloud tier at {location} is unavailable, so remote values answer \
                     TRYAGAIN: {error}"
                );
            }
        }
        false
    }
}
