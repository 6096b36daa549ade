//! Begins the change feed of a group that an earlier release has split off; see
//! [`crate::features::feed::splits`].

use ferric_engine::Access;

use crate::features::feed::Feed;
use crate::features::feed::consumers;
use crate::features::feed::cursor::Signer;
use crate::features::feed::splits;
use crate::features::feed::splits::Split;
use crate::node::catalog::explain;
use crate::node::context::Outcome;
use crate::node::server::Server;

/// Call it just before the new group takes its slots. The log's order then commits this write first.
pub(super) fn note_activation(server: &Server) -> Result<(), String> {
    let noted = server.with_access(|access| {
        access.set_blocking(true);
        access.set_adds_data(false);
        if let Some(own) = splits::read(access)?.pop() {
            begin_feed(server, access, &own)?;
        }
        splits::clear(access)
    });
    noted.map_err(explain)
}

/// On a new group: the parent's named consumers continue at its first cursor, so that the
/// trim's compaction keeps their events. Those that could not read the parent's feed are dropped.
fn begin_feed(server: &Server, access: &mut Access<'_>, split: &Split) -> Outcome {
    Feed::of(server).lease(access, split.position.address());
    let (signer, key) = (Signer::of(server.engine()), access.reserved_key(consumers::KEY));
    let mut locked = access.acquire(&key)?;
    let mut all = match consumers::load(&mut locked, &key, true) {
        // The consumer commands report it.
        Err(fault) if fault == consumers::UNREADABLE => return Ok(()),
        loaded => loaded?,
    };
    all.retain(|it| it.cursor_in(split.parent).or(it.cursor_in(signer.timeline)).is_some());
    for consumer in &mut all {
        consumer.cursor = signer.sign(&split.position, false);
        log::info!(
            "change feed: this group keeps its log for consumer \"{}\" too",
            consumer.name.escape_ascii()
        );
    }
    consumers::store(&mut locked, &key, &all)
}
