//! The server's part in archiving: its settings, what a start checks, and the files beside the
//! store. `ferric_archive` does the rest.

mod files;
pub mod restore;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ferric_archive::restore::{Target, is_store};
use ferric_archive::{Archive, Archiver, Phase, Settings, Status};
use ferric_bucket::Location;
use ferric_config::{Value, table};
use ferric_engine::{Engine, Options};

pub(crate) use files::record_files;

use crate::options::ServerOptions;
use crate::server::Server;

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

impl Archiving {
    /// Reads the settings. Sends no request.
    ///
    /// # Errors
    /// Names the setting that is wrong.
    pub(crate) fn configure(options: &ServerOptions) -> Result<Option<Archiving>, String> {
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
            ..Settings::default()
        };
        let shutdown_timeout = Duration::from_secs(number("archive-shutdown-timeout")?);
        let archiver = Archiver::new(Archive::new(bucket), settings);
        Ok(Some(Archiving { location, archiver, restores, shutdown_timeout }))
    }

    /// Restores a single server's empty directory, or keeps it from hiding what the archive has.
    fn look_at_empty(&self, engine: &Options) -> Result<(), String> {
        let (location, dir) = (&self.location, engine.dir.display());
        let in_use = match location {
            // It looks empty when its volume is not mounted.
            Location::Directory(path) if !path.parent().is_none_or(Path::is_dir) => {
                Err("its parent directory does not exist".to_owned())
            }
            _ => self.archiver.archive().is_in_use().map_err(|error| error.to_string()),
        };
        match (in_use, self.restores) {
            (Ok(false), _) | (Err(_), false) => Ok(()),
            (Err(why), true) => Err(format!(
                "{dir} is empty, and the archive {location} cannot be read to restore it: {why}"
            )),
            (Ok(true), false) => Err(format!(
                "{dir} is empty, but the archive {location} has a store. Run `ferricstore restore \
                 {location} {dir}` or set FERRICSTORE_ARCHIVE_RESTORE=true. To start a new store, \
                 give it an archive of its own"
            )),
            (Ok(true), true) => {
                log::info!("{dir} is empty; restoring the archive {location}");
                let summary = restore::at_start(self.archiver.archive(), Target::Latest, engine)
                    .map_err(|why| format!("cannot restore {location} to {dir}: {why}"))?;
                log::info!("{summary}");
                Ok(())
            }
        }
    }

    pub(crate) fn prepare(&self, engine: &mut Options) {
        self.archiver.prepare(engine);
    }

    pub(crate) fn attach(&self, engine: &Arc<Engine>) {
        self.archiver.attach(engine);
    }
}

/// Makes sure that the directory may be opened, and fills it from the archive if that is asked for.
///
/// # Errors
/// Why the server must not start.
pub(crate) fn before_opening(
    archiving: Option<&Archiving>,
    engine: &Options,
    data_dir: &Path,
) -> Result<(), String> {
    let is_interrupted = restore::is_interrupted(&*engine.io, data_dir);
    if !archiving.is_some_and(|archiving| archiving.restores) {
        ferric_engine::history::refuse_unfinished_restore(&*engine.io, data_dir)
            .map_err(|error| error.to_string())?;
    }
    let Some(archiving) = archiving.filter(|_| engine.agreement.is_none()) else { return Ok(()) };
    // Opening the store reports a directory that cannot be listed.
    if is_interrupted || is_store(&*engine.io, &engine.dir).is_ok_and(|has_store| !has_store) {
        archiving.look_at_empty(engine)?;
    }
    match restore::is_interrupted(&*engine.io, data_dir) {
        true => Err(format!(
            "a restore to {} has not finished, and the archive is empty",
            data_dir.display()
        )),
        false => Ok(()),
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

    /// How far the archive is. Does no I/O.
    pub fn archive_status(&self) -> Option<Status> {
        self.archiving().map(|archiving| archiving.archiver.status())
    }

    /// Waits until all that was written so far can be restored. False if it cannot in time.
    pub fn flush_archive(&self, timeout: Duration) -> bool {
        self.archiving().is_some_and(|archiving| archiving.archiver.flush(timeout))
    }

    /// The last upload before the store is closed for good.
    pub fn finish_archive(&self) {
        let Some(Archiving { archiver, shutdown_timeout, .. }) = self.archiving() else { return };
        // A node that is not finalized also closes its store at every change of the leader.
        if !archiver.flush(*shutdown_timeout) && archiver.status().phase != Phase::Waiting {
            let why = archiver.status().error.unwrap_or_else(|| "the time is up".into());
            log::warn!("stopping before the archive is complete: {why}");
        }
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
            ("archive_error", error),
            ("archive_timeline", status.timeline.to_string()),
        ];
        let numbers = [
            ("archive_restorable", status.is_restorable.into()),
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
        texts.into_iter().chain(numbers.map(|(name, it)| (name, it.to_string()))).collect()
    }
}
