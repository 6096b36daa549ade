//! The server's part in archiving: settings, commands, startup checks, and the files beside the
//! store. `ferric_archive` does the rest.

pub(crate) mod commands;
mod files;
pub mod restore;
mod start;
#[cfg(test)]
mod tests;

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ferric_archive::{Archive, Archiver, Phase, Role, Settings, Status};
use ferric_bucket::Location;
use ferric_config::{Value, table};
use ferric_engine::io::Io;
use ferric_engine::origin::{ARCHIVE_MARKER, Marker, TAKE_OVER_COMMAND};
use ferric_engine::{Engine, Options};

pub(crate) use files::record_files;
pub(crate) use start::before_opening;

use crate::options::ServerOptions;
use crate::server::Server;

/// How long a shutdown waits to record that it has stopped. Without that record, the next server
/// waits a little longer.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

/// The archive of a server that has one.
pub(crate) struct Archiving {
    location: Location,
    archiver: Archiver,
    restores: bool,
    shutdown_timeout: Duration,
}

fn setting(options: &ServerOptions, name: &str) -> Result<Value, String> {
    let given = options.parameters.iter().rfind(|(parameter, _)| parameter == name);
    let row = table::get(name);
    let text = given.map_or(row.default, |(_, value)| value);
    row.kind.parse(text).map_err(|_| format!("{name} cannot be {text:?}"))
}

/// See [`Settings::boot_id`]. If the system has none, every start appears to be on another machine.
fn boot_id() -> u64 {
    let mut hasher = DefaultHasher::new();
    match std::fs::read("/proc/sys/kernel/random/boot_id") {
        Ok(id) => id.hash(&mut hasher),
        Err(_) => fastrand::u64(..).hash(&mut hasher),
    }
    hasher.finish()
}

impl Archiving {
    /// Reads the settings without contacting the bucket.
    ///
    /// # Errors
    /// Names the invalid setting.
    pub(crate) fn configure(
        options: &ServerOptions,
        io: Arc<dyn Io>,
        data_dir: &Path,
    ) -> Result<Option<Archiving>, String> {
        let restores = setting(options, "archive-restore")? == Value::Bool(true);
        let refuses_writes = setting(options, "archive-refuse-writes")? == Value::Bool(true);
        let given = options.parameters.iter().rfind(|(parameter, _)| parameter == "archive");
        let Some((_, text)) = given.filter(|(_, text)| !text.is_empty()) else {
            let name = if restores { "RESTORE" } else { "REFUSE_WRITES" };
            let lacking = format!("FERRICSTORE_ARCHIVE_{name} needs FERRICSTORE_ARCHIVE");
            return if restores || refuses_writes { Err(lacking) } else { Ok(None) };
        };
        let refused = |why: String| format!("FERRICSTORE_ARCHIVE: {why}");
        let location = Location::parse(text).map_err(refused)?;
        if matches!(&location, Location::Directory(dir) if dir.starts_with(&options.data_dir))
            && !options.data_dir.is_empty()
        {
            return Err(refused("the archive must be outside the data directory".into()));
        }
        if restores && options.node.is_some() {
            return Err(
                "FERRICSTORE_ARCHIVE_RESTORE is for a single server. A cluster starts from \
                        one node that `ferricstore restore` has filled"
                    .into(),
            );
        }
        let bucket = location.open(&options.s3).map_err(|error| refused(error.to_string()))?;
        let number = |name| setting(options, name).map(|value| value.integer().unwrap_or(0u64));
        let settings = Settings {
            node: options.node.clone(),
            spaces: options.databases,
            interval_ms: number("archive-interval-ms")?,
            snapshot_interval_ms: number("archive-snapshot-interval")? * 1000,
            retention_ms: number("archive-retention")? * 1000,
            max_backlog: number("archive-max-backlog")?,
            refuses_writes,
            verify_rate: number("archive-verify-rate")?,
            boot_id: boot_id(),
            ..Settings::default()
        };
        let shutdown_timeout = Duration::from_secs(number("archive-shutdown-timeout")?);
        let marker = Marker::new(io, data_dir, ARCHIVE_MARKER);
        let archiver = Archiver::new(Archive::new(bucket), settings, marker);
        Ok(Some(Archiving { location, archiver, restores, shutdown_timeout }))
    }

    pub(crate) fn prepare(&self, engine: &mut Options) {
        self.archiver.prepare(engine);
    }

    pub(crate) fn attach(&self, engine: &Arc<Engine>) {
        self.archiver.attach(engine);
    }
}

impl Server {
    /// Begins to archive a store that has just been opened for the first time.
    pub(crate) fn start_archiving(&self) -> Result<(), String> {
        let Some(archiving) = self.archiving() else { return Ok(()) };
        archiving.attach(self.engine());
        files::record_at_start(self);
        log::info!("archiving to {}", archiving.location);
        archiving.archiver.start().map_err(|error| format!("cannot start the archiver: {error}"))
    }

    /// The archive, for reading. Every node of a cluster has it.
    pub fn archive(&self) -> Option<Archive> {
        self.archiving().map(|archiving| archiving.archiver.archive().clone())
    }

    /// The archiver's progress. Does no I/O.
    pub fn archive_status(&self) -> Option<Status> {
        self.archiving().map(|archiving| archiving.archiver.status())
    }

    /// Waits until all earlier writes are restorable. Returns false on timeout.
    pub fn flush_archive(&self, timeout: Duration) -> bool {
        self.archiving().is_some_and(|archiving| archiving.archiver.flush(timeout))
    }

    /// Requests a snapshot upload without waiting for it. Does nothing without an archive.
    pub(crate) fn request_archive_snapshot(&self) {
        self.archiving().iter().for_each(|archiving| archiving.archiver.snapshot(None));
    }

    /// Does the last upload before the store is finally closed.
    pub fn finish_archive(&self) {
        let Some(Archiving { archiver, shutdown_timeout, .. }) = self.archiving() else { return };
        // A node that is not finalized also closes its store at every leader change.
        if !archiver.flush(*shutdown_timeout) && archiver.status().phase != Phase::Waiting {
            let why = archiver.status().error.unwrap_or_else(|| "the time is up".into());
            log::warn!("stopping before the archive is complete: {why}");
        }
        archiver.release(RELEASE_TIMEOUT);
        archiver.stop();
    }

    /// The archive's fields in INFO.
    pub(crate) fn archive_info(&self) -> Vec<(&'static str, String)> {
        let Some(status) = self.archive_status() else {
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
        let command = (status.role == Role::Copy)
            .then(|| ("archive_take_over_with", TAKE_OVER_COMMAND.into()));
        texts
            .into_iter()
            .chain(command)
            .chain(numbers.map(|(name, it)| (name, it.to_string())))
            .collect()
    }
}
