//! The rule for a process that nears its memory limit. Arithmetic only.

/// Left free for what is not measured or cannot be refused: the pages of the code, small requests,
/// and the growth between two measurements.
pub const RESERVE_BYTES: u64 = 20 << 20;

/// How near the kernel is to killing the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Pressure {
    Normal,
    /// Less than twice the reserve is free. The heap is trimmed, large requests run one at a time,
    /// and commits wait until the memory of earlier ones has been freed.
    High,
    /// Less than the reserve is free. No large request may grow.
    Critical,
    /// Less than half of the reserve is free. Small requests and buffers wait for the others too,
    /// because all threads together could take several times the reserve.
    Exhausted,
}

impl Pressure {
    pub(super) fn of(free_bytes: u64) -> Pressure {
        match free_bytes / (RESERVE_BYTES / 2) {
            0 => Pressure::Exhausted,
            1 => Pressure::Critical,
            2 | 3 => Pressure::High,
            _ => Pressure::Normal,
        }
    }

    /// How many of the free bytes can be taken while the pressure stays normal.
    pub(super) fn spare_bytes(free_bytes: u64) -> u64 {
        free_bytes.saturating_sub(2 * RESERVE_BYTES)
    }

    /// Whether a large request has to stop growing. It `competes` if stopping lets other requests
    /// finish and free their memory.
    pub(super) fn stops_request(self, competes: bool) -> bool {
        self >= if competes { Pressure::High } else { Pressure::Critical }
    }
}
