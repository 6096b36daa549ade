//! The server's part in archiving: startup checks, restores, status, and the files beside the
//! store. `ferric_archive` does the rest.

pub(crate) mod commands;
pub mod restore;
mod start;
#[cfg(test)]
mod tests;
mod writer;

use std::time::Duration;

use ferric_archive::{Archive, Phase, Role, Status};
use ferric_engine::origin::TAKE_OVER_COMMAND;
use ferric_runtime::{thread, time};

use crate::node::server::Server;

pub(crate) use start::before_opening;
pub(crate) use writer::Archiving;

/// How long a shutdown waits to record that it has stopped. Without that record, the next server
/// waits a little longer.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);
const ATTACH_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Begins to archive a store that has just been opened for the first time.
pub(crate) fn start_archiving(server: &Server) -> Result<(), String> {
    let Some(archiving) = Archiving::of(server) else { return Ok(()) };
    archiving.attach(server.engine())?;
    log::info!("archiving to {}", archiving.location);
    archiving.archiver().start().map_err(|error| format!("cannot start the archiver: {error}"))
}

/// The archive, for reading. Every node of a cluster has it.
pub fn archive_of(server: &Server) -> Option<Archive> {
    Archiving::of(server).map(|archiving| archiving.archiver().archive().clone())
}

/// The archiver's progress. Does no I/O.
pub fn archive_status(server: &Server) -> Option<Status> {
    Archiving::of(server).map(|archiving| archiving.archiver().status())
}

/// Whether this store is the owner of its archive.
pub fn owns_archive(server: &Server) -> bool {
    archive_status(server).is_some_and(|status| status.role == Role::Owner)
}

/// Call it on a new group's leader once it has its slots, if its parent owns its archive.
pub fn inherit_archive(server: &Server) {
    Archiving::of(server).inspect(|archiving| archiving.take_over_for_new_group());
}

/// Waits until all earlier writes are restorable. Returns false on timeout.
pub fn flush_archive(server: &Server, timeout: Duration) -> bool {
    let (Some(archiving), began) = (Archiving::of(server), time::now()) else { return false };
    while !archiving.is_attached() && time::since(began) < timeout {
        thread::sleep(ATTACH_POLL_INTERVAL);
    }
    let left = timeout.saturating_sub(time::since(began));
    archiving.is_attached() && archiving.archiver().flush(left)
}

/// Requests a snapshot upload without waiting for it. Does nothing without an archive.
pub(crate) fn request_archive_snapshot(server: &Server) {
    Archiving::of(server).iter().for_each(|archiving| archiving.archiver().snapshot(None));
}

/// Does the last upload before the store is finally closed.
pub fn finish_archive(server: &Server) {
    let Some(archiving) = Archiving::of(server) else { return };
    let archiver = archiving.archiver();
    // A node that is not finalized also closes its store at every leader change.
    if archiving.is_attached()
        && !archiver.flush(archiving.shutdown_timeout)
        && archiver.status().phase != Phase::Waiting
    {
        let why = archiver.status().error.unwrap_or_else(|| "timed out".into());
        log::warn!("stopping before the archive is complete: {why}");
    }
    archiver.release(RELEASE_TIMEOUT);
    archiver.stop();
}

/// The archive's fields in INFO.
pub(crate) fn archive_info(server: &Server) -> Vec<(&'static str, String)> {
    let Some(status) = archive_status(server) else {
        return vec![("archive_state", "off".into())];
    };
    // Clients split a value at commas.
    let error = status.error.unwrap_or_default().replace(['\r', '\n'], " ").replace(',', ";");
    let texts = [
        ("archive_state", status.phase.name().to_owned()),
        ("archive_role", status.role.name().to_owned()),
        ("archive_error", error),
        ("archive_timeline", status.timeline.to_string()),
    ];
    let numbers = [
        ("archive_restorable", status.is_restorable.into()),
        ("archive_verified_time", status.verified.map_or(0, |it| it.time_ms / 1000)),
        ("archive_verified_frame", status.verified.map_or(0, |it| it.frame)),
        ("archive_damaged_objects", status.damaged_objects),
        ("archive_frame", status.frame),
        ("archive_lag_ms", status.lag_ms),
        ("archive_lag_bytes", status.lag_bytes),
        ("archive_last_snapshot_time", status.snapshot_ms / 1000),
        ("archive_gaps", status.gaps),
        ("archive_refusing_writes", status.is_refusing_writes.into()),
        ("archive_puts", status.requests.puts),
        ("archive_gets", status.requests.gets),
        ("archive_lists", status.requests.lists),
        ("archive_deletes", status.requests.deletes),
        ("archive_failed_requests", status.requests.errors),
        ("archive_uploaded_bytes", status.requests.bytes_uploaded),
    ];
    let command =
        (status.role == Role::Copy).then(|| ("archive_take_over_with", TAKE_OVER_COMMAND.into()));
    texts
        .into_iter()
        .chain(command)
        .chain(numbers.map(|(name, it)| (name, it.to_string())))
        .collect()
}
