//! Keeps the data that a full sync replaces until that is complete, and brings it back.
//!
//! The copy is made of hard links, in a directory of the node that leads at that time. It has the
//! position from before the sync, and so the same [`Position::kept`] as the store.

use std::io::{BufReader, ErrorKind, PipeWriter};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use ferric_engine::{Options, TemporaryCopy};
use ferric_runtime::thread;

use super::apply::Applier;
use super::records::{Keys, Position, Records};
use super::{End, Hooks, snapshot};
use crate::features::replication::Replication;
use crate::features::replication::export::state::reading_bytes;
use crate::node::catalog::explain;
use crate::node::server::Server;

const DIRECTORY: &str = "replaced";
/// A follower whose store is older may not know yet of the sync that needs the copy.
const MAX_STALENESS_MS: u64 = 1000;

fn directory(server: &Server) -> PathBuf {
    server.node.settings.path().with_file_name(DIRECTORY)
}

/// The options for opening the copy.
pub(crate) fn options(server: &Server) -> Options {
    let mut options = Options::new(directory(server), Arc::clone(server.node.settings.io()));
    options.shards = server.shards();
    options.max_memory = reading_bytes(server.engine().max_memory());
    options
}

/// Makes the copy, before a snapshot of this length, or of an unknown one if that is 0.
pub(super) fn keep(applier: &mut Applier<'_>, snapshot_bytes: u64) -> Result<(), End> {
    let server = applier.store().get()?;
    let stats = server.engine().stats();
    // A rollback writes the old data again, in the space of the new.
    let needed = snapshot_bytes.max(stats.data_bytes) + stats.cloud.map_or(0, |it| it.remote_bytes);
    let spare = server.engine().spare_disk_bytes();
    const REMEDY: &str = "FERRICSTORE.FOLLOW RESUME DISCARD overwrites it with no way back";
    if needed > spare {
        return Err(End::stopped(format!(
            "the disk cannot hold both the data here and a full copy, which needs {needed} bytes \
             where {spare} are free; add space and run FERRICSTORE.FOLLOW RESUME RESYNC, or {REMEDY}"
        )));
    }
    applier.record(Position { kept: fastrand::u64(1..), ..applier.position().clone() })?;
    Replication::of(&server).source.keeps_nothing.store(false, Relaxed);
    server.engine().lasting_copy(&directory(&server)).map_err(|why| {
        End::Broken(format!("cannot keep the data here during a full copy: {why}; {REMEDY}"))
    })
}

/// Removes the copy once it is committed that the store does not need it. Only for the thread that
/// calls [`keep`].
pub(super) fn release(server: &Server) {
    let keeps_nothing = &Replication::of(server).source.keeps_nothing;
    if keeps_nothing.load(Relaxed) || !server.is_open() {
        return;
    }
    let io = server.node.settings.io();
    let directory = directory(server);
    let is_absent = io.list(&directory).is_err_and(|error| error.kind() == ErrorKind::NotFound);
    // If the store cannot tell, the copy stays and the next call asks again.
    if is_absent || is_needed(server) == Ok(false) {
        keeps_nothing.store(true, Relaxed);
        if let Err(error) = TemporaryCopy::remove(&**io, &directory) {
            log::warn!("cannot remove {}, which is no longer needed: {error}", directory.display());
        }
    }
}

fn is_needed(server: &Server) -> Result<bool, String> {
    let engine = server.engine();
    if engine.follows() {
        engine.read_barrier(None);
        if engine.staleness_ms().is_none_or(|it| it > MAX_STALENESS_MS) {
            return Ok(true);
        }
    }
    let records = server.with_access(|access| {
        let keys = Keys::new(access);
        keys.read(&mut keys.lock(access)?)
    });
    let position = records.map_err(explain)?.unwrap_or_default().position;
    let is_needed = position.data.is_partial() && !position.may_discard;
    if !is_needed && !engine.follows() {
        server.wait_for_commit(engine.written())?;
    }
    Ok(is_needed)
}

/// Gives the store the data of the copy, which has the position `old` and which `export` writes as
/// a snapshot. The link of `records` must be stopped.
pub(crate) fn roll_back(
    server: &Arc<Server>,
    records: Records,
    old: Position,
    export: impl FnOnce(PipeWriter) -> Result<(), String> + Send,
) -> Result<(), String> {
    // It connects to nothing, and the migration's thread delivers what it has woken.
    let hooks = Hooks { secure: |_, _| Err(String::new()), woken: Box::new(|| ()) };
    let mut applier = Applier::new(server, records, &hooks);
    let outcome = thread::scope(|scope| {
        let (reader, writer) = std::io::pipe()?;
        thread::Builder::named("ferric-export").spawn_scoped(scope, || {
            if let Err(why) = export(writer) {
                log::error!("migration: cannot export the replaced data: {why}");
            }
        })?;
        snapshot::load_replaced(&mut applier, BufReader::new(reader), old)
    });
    outcome.map_err(|end| match end {
        End::Cancelled => "another command or a change of leader has ended the rollback".into(),
        End::Broken(why) | End::Stopped { message: why, .. } => {
            format!("the rollback has failed, and can be repeated; see the server's log: {why}")
        }
    })
}
