//! Function libraries in a cluster of several groups. As with [users](super::copied), commands
//! change them in every group, and the others copy those of the first group when theirs differ.
//!
//! Libraries can be large, so a leader announces only their digest, and sends them on request.

use std::sync::Arc;

use ferric_rdb::functions;
use ferric_runtime::{thread, time};

use super::copied::{FIRST_GROUP_TIMEOUT, POLL_INTERVAL, copies_catalog};
use super::explain;
use crate::node::forward::router::Link;
use crate::node::server::Server;
use crate::state::forward::wire::Message;
use crate::state::scripts::limits::MAX_LIBRARY_BYTES;
use crate::state::scripts::{Libraries, LibraryChange, stored};

/// The libraries of a link's peer.
#[derive(Default)]
pub struct PeerLibraries {
    /// 0 if the peer has announced none.
    digest: u64,
    is_requested: bool,
    /// Kept only while they differ from this node's.
    texts: Option<Arc<[u8]>>,
    /// The version of this node's libraries when the upkeep last saw that digest.
    compared_version: Option<u64>,
}

impl Link {
    pub fn receive_libraries(&self, digest: u64, texts: &[u8]) {
        let texts = Some(texts.into());
        *self.libraries.lock() =
            PeerLibraries { digest, is_requested: true, texts, compared_version: None };
    }
}

/// The digest that this node announces while it leads. It is 0 if the store has never had a
/// library, so that an empty one in place of the first group does not delete the others'.
pub fn announced_libraries(server: &Server) -> u64 {
    let libraries = server.node.scripts.current_libraries();
    if libraries.version() == 0 { 0 } else { libraries.digest() }
}

/// Notes the digest that a peer announces, and asks for its libraries if this node may have to
/// copy them. Returns whether it may.
pub fn note_libraries(server: &Server, link: &Arc<Link>, digest: u64) -> bool {
    let is_wanted = digest != 0
        && server.node.router.first_link().is_some_and(|first| Arc::ptr_eq(&first, link))
        && digest != server.node.scripts.current_libraries().digest()
        && server.node.scripts.pool.check_enabled().is_ok()
        // A migration's source decides until the takeover.
        && !server.engine().has_source()
        && (server.serves() || server.node.router.is_returning());
    let mut peer = link.libraries.lock();
    if peer.digest != digest || !is_wanted {
        *peer = PeerLibraries { digest, ..PeerLibraries::default() };
    }
    if is_wanted && !std::mem::replace(&mut peer.is_requested, true) {
        link.outbox.send(Message::GetLibraries {});
    }
    is_wanted
}

/// Copies the first group's libraries if neither side has changed since the previous call. A
/// difference is otherwise likely to be a command that has not reached all groups yet.
pub fn copy_first_libraries(server: &Server) -> Result<(), String> {
    let Some(link) = server.node.router.first_link().filter(|_| copies_catalog(server)) else {
        return Ok(());
    };
    let (own, mut peer) = (server.node.scripts.current_libraries(), link.libraries.lock());
    let is_steady = peer.compared_version.replace(own.version()) == Some(own.version());
    let texts = peer.texts.clone().filter(|_| is_steady && peer.digest != own.digest());
    drop(peer);
    texts.map_or(Ok(()), |texts| replace_libraries(server, &own, &texts))
}

/// Copies the first group's libraries before a group that was down serves again, so that it
/// does not run functions that have been replaced meanwhile.
pub fn copy_libraries_after_outage(server: &Server) -> Result<(), String> {
    let (router, deadline) = (&server.node.router, time::now() + FIRST_GROUP_TIMEOUT);
    while copies_catalog(server)
        && router.is_returning()
        && time::now() < deadline
        && let Some(link) = router.first_link()
    {
        let digest = link.libraries.lock().digest;
        if !note_libraries(server, &link, digest) {
            break;
        }
        let texts = link.libraries.lock().texts.clone();
        if let Some(texts) = texts {
            return replace_libraries(server, &server.node.scripts.current_libraries(), &texts);
        }
        thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Checks that this node has the memory to copy libraries with so many bytes of text at once.
pub fn check_copy(server: &Server, bytes: usize) -> Result<(), String> {
    /// They exist as a message, as texts, as libraries and as records.
    const COPIES: u64 = 4;
    let affordable = (server.engine().account().limit() / COPIES).min(MAX_LIBRARY_BYTES as u64);
    let max_bytes = server.node.scripts.shares().libraries().max(affordable as usize);
    if bytes <= max_bytes {
        return Ok(());
    }
    Err(format!(
        "they exceed the {} MiB that this node's memory budget allows; remove some with \
         FUNCTION DELETE",
        max_bytes >> 20
    ))
}

/// The digest and the texts of this node's libraries, for a peer that has asked for them.
pub fn libraries_for_peer(server: &Server) -> Result<(u64, Vec<u8>), String> {
    check_copy(server, server.node.scripts.current_libraries().text_bytes())?;
    let read = server.with_access(|access| {
        let libraries = server.node.scripts.current_libraries();
        Ok((libraries.digest(), stored::texts(access, &libraries)?))
    });
    read.map_err(explain)
}

/// Replaces this group's libraries by those in `texts`, unless they are no longer `own`.
fn replace_libraries(server: &Server, own: &Libraries, texts: &[u8]) -> Result<(), String> {
    let failed = |why: String| format!("cannot copy the function libraries: {why}");
    let mut decoded = Vec::new();
    let mut bytes = 0;
    for text in functions::texts(texts) {
        let text = text.map_err(|error| failed(error.to_string()))?;
        bytes += text.len();
        check_copy(server, bytes).map_err(failed)?;
        decoded.push(text);
    }
    let loaded = server.node.scripts.load_accepted(&decoded);
    let libraries = loaded.map_err(|line| failed(String::from_utf8_lossy(&line).into()))?;
    let change = LibraryChange::Add { libraries, replace: true, clear: true };
    let space = server.engine().reserved_space();
    let shards = server.shards();
    let written = server.with_access(|access| {
        if server.node.scripts.current_libraries().version() != own.version() {
            return Ok(None);
        }
        stored::write(access, space, shards, own, &change, MAX_LIBRARY_BYTES)?;
        Ok(Some(access.depends_on()))
    });
    if let Some(position) = written.map_err(|fault| failed(explain(fault)))? {
        server.node.scripts.apply(change, position);
        server.engine().sync_soon();
        log::info!("copied the function libraries of the first group");
    }
    Ok(())
}
