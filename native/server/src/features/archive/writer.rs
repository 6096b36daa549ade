//! A server's archiver, configured from its settings.
//!
//! All groups of a sharded cluster may have the same settings, so the store decides which group's
//! archive it is written to. A node's record is no evidence until the node is up to date: an empty
//! store, and a new group's log before its split, look like the first group's. Until then the
//! engine is attached to no archiver. The marker remembers the decision for each timeline.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak, mpsc};
use std::time::Duration;

use ferric_archive::{Archive, Archiver, Settings, group_location, marked_group};
use ferric_bucket::{BucketOptions, Location};
use ferric_config::{Value, table};
use ferric_engine::io::Io;
use ferric_engine::origin::{ARCHIVE_MARKER, Marker};
use ferric_engine::{Engine, Options};
use ferric_runtime::channel::recv_timeout;
use ferric_runtime::sync::Mutex;
use ferric_runtime::thread;
use ferric_sharding::GroupId;

use crate::base::options::ServerOptions;
use crate::node::features::{Feature, OpenedStore};
use crate::node::server::Server;
use crate::state::groups::stored;

/// How often a node that does not know its group checks again, and how long each check may wait.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const BARRIER_TIMEOUT: Duration = Duration::from_secs(1);

/// The archive of a server that has one.
pub struct Archiving {
    /// The configured location, which is the first group's archive.
    pub location: Location,
    writer: Arc<Writer>,
    pub restores: bool,
    pub shutdown_timeout: Duration,
}

/// The current archiver, and the means to replace it with another group's.
struct Writer {
    root: Location,
    buckets: BucketOptions,
    settings: Settings,
    io: Arc<dyn Io>,
    data_dir: PathBuf,
    current: Mutex<Current>,
}

struct Current {
    archiver: Arc<Archiver>,
    group: GroupId,
    /// Counts openings. A search for the group ends with the next one.
    attempt: u64,
    is_attached: bool,
    /// See [`Archiving::take_over_for_new_group`].
    takes_over: bool,
}

impl Current {
    fn take_over_if_due(&mut self) {
        if self.is_attached && std::mem::take(&mut self.takes_over) {
            self.archiver.take_over(Box::new(|outcome| {
                outcome.unwrap_or_else(|why| log::warn!("cannot take over the archive: {why}"));
            }));
        }
    }
}

impl Writer {
    fn marker(&self) -> Marker {
        Marker::new(Arc::clone(&self.io), &self.data_dir, ARCHIVE_MARKER)
    }

    fn attach_as(&self, engine: &Arc<Engine>, group: GroupId, attempt: u64) -> Result<(), String> {
        let mut current = self.current.lock();
        if current.attempt != attempt {
            return Ok(());
        }
        if current.group != group {
            let location = group_location(&self.root, group);
            let bucket = location.open(&self.buckets).map_err(|error| error.to_string())?;
            let settings = Settings { group, ..self.settings.clone() };
            let archiver = Archiver::new(Archive::new(bucket), settings, self.marker());
            archiver.succeed(&current.archiver).map_err(|error| error.to_string())?;
            log::info!("archiving group {group} to {location}");
            (current.archiver, current.group) = (Arc::new(archiver), group);
        }
        current.archiver.attach(engine);
        current.is_attached = true;
        current.take_over_if_due();
        Ok(())
    }

    /// One attempt to find a node's group. Returns whether the search is over.
    fn search(&self, engine: &Weak<Engine>, attempt: u64) -> Result<bool, String> {
        let open = || engine.upgrade().filter(|it| !it.is_closed());
        let Some(held) = open().filter(|_| self.current.lock().attempt == attempt) else {
            return Ok(true);
        };
        self.current.lock().archiver.defer(&held);
        if held.follows() {
            let (sender, passed) = mpsc::channel();
            held.read_barrier(Some(Box::new(move |outcome| _ = sender.send(outcome))));
            // A node that reopens its store needs the old engine's memory.
            drop(held);
            if !matches!(recv_timeout(&passed, BARRIER_TIMEOUT), Ok(Ok(_))) {
                return Ok(false);
            }
        }
        let Some(engine) = open() else { return Ok(true) };
        let record = stored::read(&engine)?;
        if record.is_unannounced(self.settings.node.as_deref().unwrap_or_default()) {
            return Ok(false);
        }
        self.attach_as(&engine, record.id(), attempt).map(|()| true)
    }
}

/// Ends when the engine is attached or closed.
fn search_until_attached(writer: &Writer, engine: &Weak<Engine>, attempt: u64) {
    let mut logged = String::new();
    loop {
        match writer.search(engine, attempt) {
            Ok(true) => return,
            Err(why) if why != logged => {
                log::error!("nothing is archived: {why}");
                logged = why;
            }
            _ => {}
        }
        thread::sleep(POLL_INTERVAL);
    }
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

impl Feature for Archiving {
    fn prepare(&self, options: &mut Options) {
        self.archiver().prepare(options);
    }

    /// The start attaches the first engine itself, once that has the server's files.
    fn opened(self: Arc<Self>, store: &OpenedStore<'_>) {
        if store.is_reopened
            && let Err(why) = self.attach(store.engine)
        {
            log::error!("nothing is archived: {why}");
        }
    }

    fn needs_server_files(&self) -> bool {
        true
    }
}

impl Archiving {
    pub fn of(server: &Server) -> Option<&Arc<Archiving>> {
        server.features().get()
    }

    /// Reads the settings without contacting the bucket.
    ///
    /// # Errors
    /// Names the invalid setting.
    pub fn configure(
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
        let bucket = location.open(&options.buckets).map_err(|error| refused(error.to_string()))?;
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
        let marker = Marker::new(Arc::clone(&io), data_dir, ARCHIVE_MARKER);
        let archiver = Arc::new(Archiver::new(Archive::new(bucket), settings.clone(), marker));
        let current = Mutex::new(Current {
            archiver,
            group: 0,
            attempt: 0,
            is_attached: false,
            takes_over: false,
        });
        let (root, buckets, data_dir) =
            (location.clone(), options.buckets.clone(), data_dir.to_owned());
        let writer = Arc::new(Writer { root, buckets, settings, io, data_dir, current });
        Ok(Some(Archiving { location, writer, restores, shutdown_timeout }))
    }

    pub fn archiver(&self) -> Arc<Archiver> {
        Arc::clone(&self.writer.current.lock().archiver)
    }

    /// False while a node does not know its group.
    pub fn is_attached(&self) -> bool {
        self.writer.current.lock().is_attached
    }

    /// Makes a new group the owner of its folder. That may hold an earlier group with the same ID,
    /// whose split a restore has undone.
    pub fn take_over_for_new_group(&self) {
        let mut current = self.writer.current.lock();
        current.takes_over = true;
        current.take_over_if_due();
    }

    /// Archives the engine as soon as its group is known. Call it after each opening.
    ///
    /// # Errors
    /// Why nothing is archived.
    pub fn attach(&self, engine: &Arc<Engine>) -> Result<(), String> {
        let writer = Arc::clone(&self.writer);
        let mut current = writer.current.lock();
        (current.attempt, current.is_attached) = (current.attempt + 1, false);
        let attempt = current.attempt;
        drop(current);
        // The archiver reports a marker that cannot be read.
        let marked = marked_group(&writer.marker()).ok().flatten();
        if let Some((_, group)) = marked.filter(|(history, _)| *history == engine.timeline()) {
            return writer.attach_as(engine, group, attempt);
        } else if writer.settings.node.is_none() || !engine.follows() {
            let record = stored::read(engine)?;
            if !record.is_unannounced(writer.settings.node.as_deref().unwrap_or_default()) {
                return writer.attach_as(engine, record.id(), attempt);
            }
        }
        let engine = Arc::downgrade(engine);
        let search = move || search_until_attached(&writer, &engine, attempt);
        let spawned = thread::Builder::named("ferric-group").spawn(search);
        spawned.map(drop).map_err(|error| format!("cannot start a thread: {error}"))
    }
}
