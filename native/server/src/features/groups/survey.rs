//! How much data each slot has. The engine counts it from the first question on.

use std::time::Duration;

use ferric_commands::slot::slot_of;
use ferric_engine::{Access, Amount, Census};
use ferric_runtime::time;
use ferric_sharding::{SLOTS, Size, SlotSet, SlotSizes};

use crate::node::catalog::explain;
use crate::node::context::Fault;
use crate::node::server::Server;

/// After this long, a call reports its progress.
pub(super) const STEP: Duration = Duration::from_secs(1);

/// How far a measurement has come.
pub enum Measurement<T = SlotSizes> {
    /// It has counted this many keys, and has to be called again.
    Partial(u64),
    /// The result.
    Complete(T),
}

/// The size of each slot, also of those that the group does not own. May read names from disk.
///
/// # Errors
/// The store cannot be read.
pub fn measure_slots(server: &Server) -> Result<Measurement, String> {
    Ok(match census(server, &|_| true, STEP)? {
        Census::Partial(keys) => Measurement::Partial(keys),
        Census::Complete(all) => {
            let sizes = all.iter().map(|it| Size { keys: it.keys, bytes: it.bytes });
            Measurement::Complete(sizes.collect())
        }
    })
}

/// The sum of some slots in the wanted databases, if it can be counted in about `max_time`.
pub(super) fn measure_sum(
    server: &Server,
    slots: &SlotSet,
    is_wanted: &dyn Fn(u16) -> bool,
    max_time: Duration,
) -> Result<Measurement<Amount>, String> {
    Ok(match census(server, is_wanted, max_time)? {
        Census::Partial(keys) => Measurement::Partial(keys),
        Census::Complete(all) => {
            Measurement::Complete(slots.iter().map(|slot| all[usize::from(slot)]).sum())
        }
    })
}

/// The amount of each slot, however long that takes. For a command on a worker.
pub(crate) fn slot_amounts(access: &mut Access<'_>) -> Result<Vec<Amount>, Fault> {
    loop {
        if let Census::Complete(all) = tally(access, &|_| true, STEP)? {
            return Ok(all);
        }
    }
}

fn census(
    server: &Server,
    is_wanted: &dyn Fn(u16) -> bool,
    max_time: Duration,
) -> Result<Census, String> {
    let counted = server.with_access(|access| {
        access.set_blocking(true);
        tally(access, is_wanted, max_time)
    });
    counted.map_err(explain)
}

fn tally(
    access: &mut Access<'_>,
    is_wanted: &dyn Fn(u16) -> bool,
    max_time: Duration,
) -> Result<Census, Fault> {
    Ok(access.tally(slot_of, SLOTS.into(), is_wanted, time::now() + max_time)?)
}
