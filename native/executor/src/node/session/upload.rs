//! The state of a large command that is arriving.

use ferric_resp::Skip;

use crate::base::job::Job;
use crate::state::clients::intake::Ticket;

pub enum Upload {
    /// Until the command has run.
    Accepted(Accepted),
    /// The rest is read and dropped, and then answered with this error.
    Refused(Skip, &'static str),
}

pub struct Accepted {
    pub ticket: Ticket,
    /// The input that was buffered after the last call.
    pub buffered: usize,
    pub(crate) longest_arg: usize,
    /// While it waits for memory: for what, and since when.
    pub wait: Option<(Job, u64)>,
}

impl Upload {
    pub(super) fn awaited(&self) -> Option<&Job> {
        match self {
            Upload::Accepted(accepted) => accepted.wait.as_ref().map(|(job, _)| job),
            Upload::Refused(..) => None,
        }
    }
}
