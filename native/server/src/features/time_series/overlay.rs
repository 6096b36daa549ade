//! The labels as an open transaction sees them. The shared index must not have its writes, because
//! they may be rolled back.

use std::sync::Arc;

use ferric_commands::families::time_series::Matchers;
use ferric_runtime::sync::Mutex;
use ferric_values::time_series::Name;

use super::catch_up::CatchUp;
use super::index::Index;
use super::{LabelIndexes, in_command};
use crate::node::context::{Context, Fault};

/// Kept as the transaction's memo, so that each of its writes is read only once.
struct Overlay {
    db: u16,
    /// Current but for the transaction's keys. `None` after a flush or an exchange of databases.
    shared: Option<Arc<Mutex<Index>>>,
    own: Mutex<Index>,
}

impl Overlay {
    fn new(ctx: &mut Context<'_, '_>) -> Result<Overlay, Fault> {
        // Nobody else can mark a key from now on.
        drop(ctx.access.acquire_every()?);
        let db = ctx.db;
        let mut own = Index::default();
        let Some(written) = ctx.access.written_keys(db) else {
            return Ok(Overlay { db, shared: None, own: Mutex::new(Index::new()) });
        };
        written.for_each(|name| own.mark(name));
        let shared = LabelIndexes::of(ctx.caller.server).index(db);
        in_command(ctx, &shared).run(ctx.access)?;
        Ok(Overlay { db, shared: Some(shared), own: Mutex::new(own) })
    }

    fn take(ctx: &mut Context<'_, '_>) -> Option<Overlay> {
        let memo = ctx.access.take_memo()?;
        let overlay = memo.value.downcast::<Overlay>().ok().filter(|it| it.db == ctx.db)?;
        memo.announced.iter().for_each(|name| overlay.own.lock().mark(name));
        Some(*overlay)
    }
}

/// The keys that may match, in any order and perhaps twice. Only for a long command.
pub(super) fn candidates(
    ctx: &mut Context<'_, '_>,
    matchers: &Matchers<'_>,
) -> Result<Vec<Name>, Fault> {
    let overlay = Overlay::take(ctx).map_or_else(|| Overlay::new(ctx), Ok)?;
    CatchUp { is_private: true, ..in_command(ctx, &overlay.own) }.run(ctx.access)?;
    let indexes = overlay.shared.as_deref().into_iter().chain([&overlay.own]);
    let found = indexes.filter_map(|index| index.lock().candidates(matchers, usize::MAX));
    let names = found.flatten().collect();
    ctx.access.keep_memo(Box::new(overlay));
    Ok(names)
}
