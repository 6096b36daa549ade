//! The state that a server and a session keep for ONCE.

pub mod count;

use crate::state::transactions::Queued;

/// Begins the reserved key of an id's record.
pub const PREFIX: &[u8] = b"once/";

/// The state of a ONCE around a blocking command.
#[derive(Default)]
pub struct Wait {
    /// Set while the inner command runs and may block: the whole ONCE call, which blocks in its
    /// place.
    pub call: Option<Queued>,
    /// The blocking command's timeout has elapsed.
    pub has_timed_out: bool,
}
