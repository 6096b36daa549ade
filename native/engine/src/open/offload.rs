//! Makes space in a store that an [`Appender`](crate::history::Appender) is continuing.
//!
//! The store is opened as a follower. It therefore writes no frame, and compacts only those log
//! segments that the log itself says later frames do not refer to.

use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use ferric_runtime::channel::recv;
use ferric_runtime::thread;

use crate::base::clock::Clock;
use crate::engine::Engine;
use crate::features::cloud::{Cloud, Placement};
use crate::format::version::Format;
use crate::log::replication::{FrameInfo, Replication};
use crate::store::options::Options;

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long the bucket may be unusable.
const OUTAGE_TIMEOUT_MS: u64 = 60_000;

/// Archived frames are already committed, so the callbacks do nothing.
struct Archived;

impl Replication for Archived {
    fn sealed(&self, _: FrameInfo) {}

    fn written(&self, _: u64, _: u32) {}

    /// The oldest format with remote segments. The appender raises `STORE` as its frames require.
    fn format(&self) -> Format {
        Format::V5
    }
}

/// Nothing may expire: later frames can change a key whose time has run out since.
struct BeforeExpiry(Arc<dyn Clock>);

impl Clock for BeforeExpiry {
    fn now_ms(&self) -> u64 {
        1
    }

    fn steady_ms(&self) -> u64 {
        self.0.steady_ms()
    }
}

/// Moves data of a closed store to [`Options::cloud`], until it is within the local limit or
/// nothing more can move. Returns the bytes that stay local. An error of `check` ends it.
///
/// # Errors
/// The store does not open, or the bucket has been unusable for a minute.
pub fn offload(
    mut options: Options,
    check: &mut dyn FnMut() -> std::io::Result<()>,
) -> Result<u64, String> {
    options.replication = Some(Arc::new(Archived));
    options.clock = Arc::new(BeforeExpiry(options.clock));
    (options.maintenance, options.writes_zeros) = (true, false);
    (options.merge_rate, options.scrub_interval) = (0, Duration::ZERO);
    let engine = Engine::open(options).map_err(|error| error.to_string())?;
    engine.commit(u64::MAX);
    let cloud = Cloud::of(engine.core()).ok_or("no cloud tier is configured");
    let local = cloud.map_err(String::from).and_then(|cloud| offload_excess(&engine, cloud, check));
    engine.close().map_err(|error| error.to_string())?;
    local
}

fn offload_excess(
    engine: &Engine,
    cloud: &Cloud,
    check: &mut dyn FnMut() -> std::io::Result<()>,
) -> Result<u64, String> {
    let (core, mut before) = (engine.core(), u64::MAX);
    let placement = || cloud.placement(core, &engine.disk().budget());
    let is_working = |placement: &Placement| {
        placement.has_uploads() || cloud.is_compacting.load(Ordering::Relaxed)
    };
    loop {
        // The checkpoint seals the appended segments and releases compacted ones. If it fails for
        // lack of space, the uploads will free some.
        let (sender, done) = mpsc::channel();
        engine.checkpoint(Box::new(move |outcome| drop(sender.send(outcome))));
        drop(recv(&done));
        let (mut now, mut usable_ms) = (placement(), core.time.steady_ms());
        if now.excess == 0 || now.local >= before && !is_working(&now) && cloud.can_upload() {
            return Ok(now.local);
        }
        before = now.local;
        while now.excess > 0 && (is_working(&now) || !cloud.can_upload()) {
            // Its open files would keep the space of segments that are removed meanwhile.
            drop(now);
            check().map_err(|error| error.to_string())?;
            if cloud.can_upload() {
                usable_ms = core.time.steady_ms();
            } else if core.time.steady_ms() > usable_ms + OUTAGE_TIMEOUT_MS {
                let cause = engine.stats().cloud.and_then(|stats| stats.error);
                return Err(format!(
                    "the cloud tier is unavailable: {}",
                    cause.unwrap_or_default()
                ));
            }
            thread::sleep(POLL_INTERVAL);
            now = placement();
        }
    }
}
