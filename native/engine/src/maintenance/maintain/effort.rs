//! Decides how hard background compaction works.

use crate::maintenance::compaction::Effort;

/// What that depends on. `store/disk_budget.rs` explains the quantities of the disk.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Situation {
    pub is_tight: bool,
    /// These three are passed on in [`Effort::Tight`].
    pub is_blocked: bool,
    pub min_garbage: u64,
    pub horizon: u64,
    /// The cloud tier has more on this disk than it may.
    pub is_over_local_limit: bool,
    /// Little is written, and the log is nearly all garbage.
    pub is_dormant: bool,
    /// The store is idle, and its garbage is in memory.
    pub frees_memory: bool,
    /// Not all data is in memory, and clients have been active.
    pub competes_with_reads: bool,
    /// The slack is enough to let segments turn into garbage by themselves.
    pub has_room_to_wait: bool,
    /// It is as large as the store.
    pub has_room_to_double: bool,
}

impl Situation {
    pub(super) fn effort(self) -> Effort {
        let Situation { min_garbage, is_blocked, horizon, .. } = self;
        if self.is_over_local_limit && !self.is_tight {
            Effort::Normal
        } else if self.is_dormant {
            Effort::Dormant
        } else if self.is_tight {
            Effort::Tight { min_garbage, is_blocked, horizon }
        } else if self.frees_memory {
            Effort::Idle
        } else if !self.has_room_to_wait {
            Effort::Normal
        } else if self.competes_with_reads && self.has_room_to_double {
            Effort::Sparing
        } else {
            Effort::Patient
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_pressing_need_decides_the_effort() {
        let tight = |is_blocked| Effort::Tight { min_garbage: 10, is_blocked, horizon: 7 };
        for (facts, expected) in [
            ("", Effort::Normal),
            ("wait", Effort::Patient),
            ("wait reads", Effort::Patient),
            ("wait double", Effort::Patient),
            ("wait double reads", Effort::Sparing),
            ("double reads", Effort::Normal),
            ("wait double reads memory", Effort::Idle),
            ("wait memory dormant", Effort::Dormant),
            ("wait memory dormant limit", Effort::Normal),
            ("tight memory limit", tight(false)),
            ("tight blocked", tight(true)),
            ("tight blocked dormant limit", Effort::Dormant),
        ] {
            let has = |fact| facts.split(' ').any(|it| it == fact);
            let situation = Situation {
                is_tight: has("tight"),
                is_blocked: has("blocked"),
                min_garbage: 10,
                horizon: 7,
                is_over_local_limit: has("limit"),
                is_dormant: has("dormant"),
                frees_memory: has("memory"),
                competes_with_reads: has("reads"),
                has_room_to_wait: has("wait"),
                has_room_to_double: has("double"),
            };
            assert_eq!(situation.effort(), expected, "{facts}");
        }
    }
}
