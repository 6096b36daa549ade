//! Starts the saves of `save-rdb`: those that a command asks for, and those of the `save` schedule.

use std::path::Path;
use std::sync::Arc;

use ferric_runtime::sync::Mutex;
use ferric_runtime::time;

use super::Request;
use super::save_file::SaveFile;
use super::state::Saved;
use super::summary::{Error, Summary};
use super::transfer::{Destination, start_export_then};
use crate::base::clock::wall_clock_us;
use crate::features::replication::Replication;
use crate::node::server::Server;
use crate::state::job_status::Finish;

/// A follower does not count its leader's writes, and estimates them from the growth of the log.
const ESTIMATED_WRITE_BYTES: u64 = 256;

/// Saves to `path` in the background, and calls `finish` with the outcome.
pub(crate) fn start_save(server: &Server, path: &Path, finish: Finish) {
    let position = server.engine().written();
    let writes = server.engine().write_count();
    let history = Arc::clone(&Replication::of(server).saving.history);
    let destination = Destination::Save(SaveFile::new(server, path));
    let path = path.to_owned();
    let finish = Arc::new(Mutex::new(Some(finish)));
    let ended = move |outcome: &Result<Summary, Error>| {
        let outcome = outcome.as_ref().map_err(|why| format!("cannot save {path:?}: {why}"));
        let unix_s = wall_clock_us() / 1_000_000;
        // Held until the status is set, which a job reads as soon as LASTSAVE changes.
        let mut history = history.lock();
        history.ended = Some(time::now());
        match &outcome {
            Ok(_) => history.last_good = Some(Saved { unix_s, position, writes }),
            Err(why) => log::error!("{why}"),
        }
        finish.lock().take().into_iter().for_each(|finish| finish(outcome.clone().map(drop)));
    };
    // Locked first, so that this save cannot replace, and so cancel, the next one.
    let mut latest = Replication::of(server).saving.transfer.lock();
    match start_export_then(server, Request::SNAPSHOT, destination, ended.clone()) {
        Ok(transfer) => *latest = Some(transfer),
        Err(error) => ended(&Err(error)),
    }
}

/// About how many writes the file lacks. It is 0 only if the file is known to be current.
pub(crate) fn unsaved_changes(server: &Server) -> u64 {
    let last = Replication::of(server).saving.history.lock().last_good;
    let engine = server.engine();
    let bytes = engine.written().abs_diff(last.map_or(0, |it| it.position));
    let writes = match server.serves() {
        true => engine.write_count().abs_diff(last.map_or(0, |it| it.writes)),
        false => bytes / ESTIMATED_WRITE_BYTES,
    };
    writes.max((last.is_none() || bytes > 0).into())
}

/// Starts a save if the `save` schedule asks for one. Call it about once a second. It does no I/O.
pub fn save_if_due(server: &Server) {
    let Some(path) = server.config().redis_files().written() else { return };
    let since = Replication::of(server).saving.history.lock().ended.unwrap_or(server.node.started);
    if server.is_open()
        && server.config().is_save_due(time::since(since).as_secs(), || unsaved_changes(server))
        && let Some(finish) = server.node.saves.start_alone()
    {
        if server.groups().is_sharded() {
            // A job that only copies the file would not notice that it has become incomplete.
            let why = "the save schedule would write only this group's keys: set save \"\", and \
                       send BGSAVE to the Redis Cluster port of a node in each group";
            log::error!("{why}");
            Replication::of(server).saving.history.lock().ended = Some(time::now());
            return finish(Err(why.into()));
        }
        start_save(server, path, finish);
    }
}

/// Logs what would keep a backup job from getting current data, and removes a crashed save's file.
pub(crate) fn check_saves(server: &Server) {
    let files = server.config().redis_files();
    files.warnings().for_each(|warning| log::warn!("{warning}"));
    if let Some(path) = files.written()
        && let Err(error) = SaveFile::new(server, path).create()
    {
        log::warn!("SAVE and BGSAVE will fail to write {path:?}: {error}");
    }
}
