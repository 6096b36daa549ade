//! How the slots are divided among the groups of a cluster, and how they move.
//!
//! Nothing here has a thread, a clock or I/O, so the simulation runs the code that ships. README.md
//! describes the protocol.
#![deny(unsafe_code)]

mod balance;
mod cursor;
mod invariants;
mod knowledge;
mod leader;
mod map;
mod messages;
mod mover;
mod moves;
mod receiver;
mod record;
mod restored;
mod sizes;
mod slots;
mod split;

pub use balance::{Balance, PlannedMove};
pub use cursor::{ScanCursor, ScanVisit};
pub use invariants::{Cause, Violation};
pub use knowledge::{ANNOUNCEMENT_INTERVAL_MS, Knowledge, Loss, Receipt, Reminder};
pub use leader::{Batch, CopyError, Leader, Stage};
pub use map::{Group, GroupId, MAX_GROUPS, Map, Member, Owners, Retired};
pub use messages::{Question, Reply, Request};
pub use mover::{Action, Mover};
pub use moves::{Incoming, Move, MoveChange, MoveId, Seal};
pub use receiver::Receiver;
pub use record::{Change, Node, Phase, Record, Split, Trim};
pub use restored::reconcile;
pub use sizes::{Size, SlotSizes};
pub use slots::{SLOTS, SlotSet};
pub use split::NewGroup;
