//! FERRICSTORE.FOLLOW ROLLBACK.

use std::sync::Arc;

use ferric_runtime::thread;

use super::{NOT_FOLLOWING, store};
use crate::features::replication::export::open_for_standby;
use crate::features::replication::source::records::{Link, Position, Records};
use crate::features::replication::source::replaced;
use crate::node::context::{Args, Context, Fault, Outcome};
use crate::node::server::Server;

const NOTHING_KEPT: Fault = Fault::error(
    "ERR there is nothing to roll back: earlier data is kept only while a full sync is incomplete",
);
const UNFINISHED: &str = "a rollback is under way; if FERRICSTORE.FOLLOW ROLLBACK has failed, run \
    it again, or continue the copy with FERRICSTORE.FOLLOW RESUME";
const ELSEWHERE: &str = "in a cluster, the node that led when the copy began has it, and must lead";

pub(super) fn run(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let mut records = None;
    if ctx.caller.session.job().is_none() {
        records = store(ctx, |records| {
            let Records { source, position } = records.ok_or(NOT_FOLLOWING)?;
            if !position.data.is_partial() || position.kept == 0 || position.may_discard {
                return Err(NOTHING_KEPT);
            }
            let position =
                Position { error: UNFINISHED.into(), ..position.with_link(Link::Stopped) };
            Ok(Some(Records { source, position }))
        })?;
    }
    let server = ctx.caller.server.node.openings.current.get();
    ctx.caller.job(|_, done| {
        // Dropping `done` fails the job.
        let Some((server, records)) = server.zip(records) else { return };
        let work = move || done(roll_back(&server, records));
        if let Err(error) = thread::Builder::named("ferric-rollback").spawn(work) {
            log::error!("migration: cannot start a thread for the rollback: {error}");
        }
    })?;
    ctx.reply.ok();
    Ok(())
}

fn roll_back(server: &Arc<Server>, records: Records) -> Result<(), String> {
    let (old, export) = open_for_standby(&replaced::options(server), server.databases())
        .map_err(|why| format!("cannot open the replaced data: {why}; {ELSEWHERE}"))?;
    if old.kept != records.position.kept {
        return Err(format!("the replaced data here is from another full sync; {ELSEWHERE}"));
    }
    replaced::roll_back(server, records, old, export)?;
    log::info!("migration: the data from before the full sync is back");
    server.wait_for_commit(server.engine().written())
}
