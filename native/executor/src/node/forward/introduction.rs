//! How a follower identifies a forwarded client to the leader.
//!
//! The follower begins the connection with one signed line. A leader of an older release treats
//! that line as an unknown inline command, so both old and new leaders answer it with exactly one
//! line.

use subtle::ConstantTimeEq;

use crate::node::server::Server;
use crate::node::session::Session;
use crate::state::clients::{Peer, Transport};

const PREFIX: &str = "FERRICSTORE.FORWARDED ";
/// Maximum length of an introduction line.
const MAX_BYTES: usize = 256;

impl Server {
    /// The line that introduces a forwarded client; `None` if the client has no network address.
    pub fn introduction(&self, peer: &Peer) -> Option<Vec<u8>> {
        if peer.transport != Transport::Tcp {
            return None;
        }
        let claim = format!("{PREFIX}{} {}", peer.address, u8::from(peer.loopback));
        let signature = self.gate().sign(&claim)?;
        Some(format!("{claim} {signature}\r\n").into_bytes())
    }

    /// Parses the introduction at the start of a session, and returns the client and the remaining
    /// input. `None` if the input does not begin with an introduction signed by a node of this
    /// cluster.
    pub fn introduced<'i>(&self, session: &Session, input: &'i [u8]) -> Option<(Peer, &'i [u8])> {
        if !input.starts_with(PREFIX.as_bytes()) {
            return None;
        }
        let end = memchr::memmem::find(&input[..input.len().min(MAX_BYTES)], b"\r\n")?;
        let (claim, signature) = std::str::from_utf8(&input[..end]).ok()?.rsplit_once(' ')?;
        if !bool::from(self.gate().sign(claim)?.as_bytes().ct_eq(signature.as_bytes())) {
            return None;
        }
        let (address, loopback) = claim.strip_prefix(PREFIX)?.split_once(' ')?;
        let follower = session.peer();
        // A client of another machine's loopback address is not local here.
        let loopback = loopback == "1" && follower.loopback;
        Some((Peer { address: address.into(), loopback, ..follower.clone() }, &input[end + 2..]))
    }
}
