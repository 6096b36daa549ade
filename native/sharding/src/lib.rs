//! How the slots are divided among the groups of a cluster, and how a group is split.
//!
//! Nothing here has a thread, a clock or I/O, so the simulation runs the code that ships. README.md
//! describes the protocol.
#![deny(unsafe_code)]

mod codec;
mod cursor;
mod map;
mod record;
mod slots;
mod split;

pub use cursor::ScanCursor;
pub use map::{Group, GroupId, Map, Member, Owners};
pub use record::{Change, Node, Phase, Record, Split, Trim};
pub use slots::{SLOTS, SlotSet};
pub use split::{NodeReport, NodeState, Observed, Step, next_step};
