//! The end of the log, and the committer's hand-over.

#[path = "../../../engine/src/log/wakeup.rs"]
pub(crate) mod handover;
#[path = "../../../engine/src/log/reservation.rs"]
pub(crate) mod reservation;
