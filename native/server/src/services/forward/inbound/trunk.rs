//! What the [lanes](crate::node::forward::lanes) of a link share on the leader.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use ferric_runtime::random::{HashMap, random_u64};
use ferric_runtime::sync::Mutex;

use super::streams::Stream;
use crate::node::forward::served::ServedLink;
use crate::node::server::Server;
use crate::state::forward::LinkError;
use crate::state::forward::outbox::Outbox;
use crate::state::forward::wire::{Message, first_message};

/// A link that another node has opened, for its further lanes to join.
pub struct Trunk {
    /// The link's number in the mesh.
    pub(super) number: u64,
    pub(super) outbox: Arc<Outbox>,
    served: Arc<ServedLink>,
    count: AtomicUsize,
    width: AtomicUsize,
    /// The clients that have left one lane, and have not sent a round on the next.
    pub(super) moving: Mutex<HashMap<u64, Stream>>,
    /// The number of connections whose peer may not have all replies yet.
    pub(super) unsettled: Mutex<usize>,
}

impl Trunk {
    pub(super) fn new(server: &Server, number: u64, outbox: &Arc<Outbox>) -> Arc<Trunk> {
        Arc::new(Trunk {
            number,
            outbox: Arc::clone(outbox),
            served: server.node.router.served.add(random_u64().max(1), outbox),
            count: AtomicUsize::new(1),
            width: AtomicUsize::new(1),
            moving: Mutex::default(),
            unsettled: Mutex::default(),
        })
    }

    /// Identifies the link in [`Greeting::Lane`], and in receipts.
    pub fn token(&self) -> u64 {
        self.served.token
    }

    /// Lets the peer use `count` lanes, and `width` of them for each of its event loops.
    pub fn set_spread(&self, count: usize, width: usize) {
        self.count.store(count, Relaxed);
        self.width.store(width, Relaxed);
        self.outbox.wake();
    }

    pub(super) fn offer(&self) -> Message<'static> {
        let count = self.count.load(Relaxed) as u64;
        let width = self.width.load(Relaxed) as u64;
        Message::Lanes { token: self.token(), count, width }
    }
}

/// What a new connection is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Greeting {
    /// A new link.
    Trunk,
    /// A lane of the link with this [token](Trunk::token).
    Lane(u64),
}

impl Greeting {
    /// Examines the first bytes of a connection. `None` if more are needed.
    ///
    /// # Errors
    /// They are not part of the protocol.
    pub fn of(bytes: &[u8]) -> Result<Option<Greeting>, LinkError> {
        /// No `Join` is as long, but a link may begin with a message of any size.
        const MAX_BYTES: usize = 256;
        Ok(match first_message(bytes)? {
            Some((Message::Join { token }, _)) => Some(Greeting::Lane(token)),
            None if bytes.len() < MAX_BYTES => None,
            _ => Some(Greeting::Trunk),
        })
    }
}
