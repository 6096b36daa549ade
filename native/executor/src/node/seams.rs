//! What the higher layers attach to a server. The executor, scripts and forwarding reach handlers
//! and features only through this table.

use ferric_commands::notifications::Events;
use ferric_commands::table::CommandEntry;
use ferric_engine::Access;
use ferric_resp::Protocol;

use crate::base::progress::Next;
use crate::node::context::{Args, Context, Fault, HandlerTable};
use crate::node::forward::merge::{Errand, PartReply, Relay};
use crate::node::server::Server;
use crate::node::session::Session;
use crate::state::search::RunIndexer;
use crate::state::transactions::previews::IndexVersion;

type MergeReplies = fn(&Server, (&CommandEntry, Args<'_>), &[PartReply], Protocol, &mut Vec<u8>);
type BeginRelay = fn(&CommandEntry, Args<'_>) -> Option<(Box<dyn Relay>, Errand)>;

/// Appends the next part of a connection's output, given its new input.
pub type OutputSource = fn(&Server, &mut Session, &[u8], &mut Vec<u8>) -> Next;

pub struct Seams {
    pub handlers: HandlerTable,
    /// For clients of the Sentinel port, which can run no other commands.
    pub sentinel_handlers: HandlerTable,
    /// Admits, delays or refuses a command that may write. It is called only while
    /// [`Opening::limits_writes`](crate::node::opening::Opening::limits_writes).
    pub admit_write: fn(&Server, &mut Session, WriteRequest<'_, '_>) -> Admission,
    /// Appends the reply of a command with `Merge::Custom`.
    pub merge: MergeReplies,
    /// The relay and the first errand of such a command, if it takes several steps.
    pub begin_relay: BeginRelay,
    pub run_indexer: RunIndexer,
    /// Changes with each write of the documents of the index with this name, if there is one.
    pub index_version: fn(&mut Context<'_, '_>, &[u8]) -> Result<Option<IndexVersion>, Fault>,
}

/// A command that is about to run. Its name and arguments may be invalid.
pub struct WriteRequest<'r, 'e> {
    pub args: Args<'r>,
    pub access: &'r mut Access<'e>,
    /// Receives the events of evictions. `None` within a script, which can neither evict nor wait.
    pub events: Option<&'r Events<'r>>,
    /// The thread may block.
    pub long: bool,
}

pub enum Admission {
    Admit,
    /// The command stops, and is submitted again.
    Delay(Next),
    /// The error line, without its `-`.
    Refuse(&'static str),
}
