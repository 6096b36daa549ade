//! Limits that the data of a test can reach.

use crate::base::tuning::Tuning;

pub(crate) const LOW_LIMITS: Tuning = Tuning {
    standby_heartbeat_ms: 20,
    max_clearing_steps: 1,
    max_untracked_bytes: 256,
    max_tracked_values: 8,
    max_whole_stream_bytes: 1 << 10,
    max_handovers: 8,
};

/// Of any three consecutive seeds, one has the low limits, one the product's, and one a mixture.
pub(crate) fn limits_of_seed(seed: u64) -> Tuning {
    let choices = [LOW_LIMITS, Tuning::default()];
    let mut random = fastrand::Rng::with_seed(seed);
    let mut draw = || match seed % 3 {
        1 => choices[0],
        2 => choices[1],
        _ => choices[random.usize(..2)],
    };
    Tuning {
        standby_heartbeat_ms: draw().standby_heartbeat_ms,
        max_clearing_steps: draw().max_clearing_steps,
        max_untracked_bytes: draw().max_untracked_bytes,
        max_tracked_values: draw().max_tracked_values,
        max_whole_stream_bytes: draw().max_whole_stream_bytes,
        max_handovers: draw().max_handovers,
    }
}
