//! How the slots are divided among the groups of a cluster, and how a group is split.
//!
//! Nothing here has a thread, a clock or I/O, so the simulation runs the code that ships. README.md
//! describes the protocol.
#![deny(unsafe_code)]

mod cursor;
mod driver;
mod knowledge;
mod map;
mod record;
mod sizes;
mod slots;
mod split;

pub use cursor::ScanCursor;
pub use driver::{
    Answer, Decision, Driver, Follower, Limits, Parent, RecordSummary, Response,
    has_enough_responses,
};
pub use knowledge::{ANNOUNCEMENT_INTERVAL_MS, Knowledge, Loss, Receipt, Reminder};
pub use map::{Group, GroupId, Map, Member, Owners};
pub use record::{Change, Node, Phase, Record, Split, Trim};
pub use sizes::{Size, SlotSizes};
pub use slots::{SLOTS, SlotSet};
pub use split::Step;
