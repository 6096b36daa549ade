//! Carries the change feed across a split; see [`crate::state::feed::splits`].

use ferric_engine::Access;
use ferric_engine::history::Timeline;
use ferric_sharding::{Phase, Record};

use crate::node::catalog::explain;
use crate::node::context::Outcome;
use crate::node::server::Server;
use crate::state::feed::consumers;
use crate::state::feed::cursor::Signer;
use crate::state::feed::splits::{self, Split};

/// Call it just before the record changes. The log's order then commits this write first.
pub(super) fn note_split_in_feed(
    server: &Server,
    before: &Record,
    after: &Record,
) -> Result<(), String> {
    let engine = server.engine();
    let change = |change: &dyn Fn(&mut Access<'_>, &mut Vec<Split>) -> Outcome| {
        let changed = server.with_access(|access| {
            access.set_blocking(true);
            access.set_adds_data(false);
            let mut all = splits::read(access)?;
            change(access, &mut all)?;
            splits::write(access, &all)
        });
        changed.map_err(explain)
    };
    match (before.frozen(), after.frozen(), after.split.as_ref().map(|it| it.phase)) {
        (None, Some(slots), _) => {
            let position = engine.feed_position(engine.written(), true);
            let position = position.map_err(|error| format!("cannot read the log: {error}"))?;
            change(&|_, all| {
                all.retain(|split| split.child != Timeline::default());
                let (parent, child) = (engine.timeline(), Timeline::default());
                all.push(Split { parent, child, slots: slots.clone(), position: position.clone() });
                Ok(())
            })
        }
        (Some(_), None, Some(Phase::HandedOver(tag))) => change(&|_, all| {
            if let Some(split) = all.last_mut() {
                (split.parent, split.child) = (engine.timeline(), Timeline(tag));
            }
            Ok(())
        }),
        (Some(_), None, None) => change(&|access, all| {
            let own = std::mem::take(all).pop();
            own.map_or(Ok(()), |split| begin_feed(server, access, &split))
        }),
        _ => Ok(()),
    }
}

/// On a new group: the parent's named consumers continue at its first cursor, so that the
/// trim's compaction keeps their events. Those that could not read the parent's feed are dropped.
fn begin_feed(server: &Server, access: &mut Access<'_>, split: &Split) -> Outcome {
    server.feed().lease(access, split.position.address());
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
