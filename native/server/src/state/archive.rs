//! A server's archiver, configured from its settings.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ferric_archive::{Archive, Archiver, Settings};
use ferric_bucket::Location;
use ferric_config::{Value, table};
use ferric_engine::io::Io;
use ferric_engine::origin::{ARCHIVE_MARKER, Marker};
use ferric_engine::{Engine, Options};

use crate::base::options::ServerOptions;

/// The archive of a server that has one.
pub(crate) struct Archiving {
    pub(crate) location: Location,
    pub(crate) archiver: Archiver,
    pub(crate) restores: bool,
    pub(crate) shutdown_timeout: Duration,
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
