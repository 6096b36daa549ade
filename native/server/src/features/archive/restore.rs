//! Restores an archive into a data directory.
//!
//! The directory may be a mount point, so nothing is renamed into place. Instead it holds a marker
//! until the restore is complete, and no server opens it meanwhile. The marker also locks out other
//! restores, so it is created before the directory has been checked. Only a non-empty marker means
//! that the other files belong to an unfinished restore and may be removed.

use std::cell::Cell;
use std::fmt::{Display, Formatter};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use ferric_archive::Archive;
use ferric_archive::restore::{Request, Restored, Target, download, is_store, remove_store};
use ferric_engine::history::{RESTORE_MARKER, TIMELINE_FILE};
use ferric_engine::io::{Io, LockGuard, OpenMode};
use ferric_engine::tools::Progress;
use ferric_engine::{CloudTier, Engine, Options, record_backup_files};
use ferric_runtime::channel::recv;
use ferric_runtime::time;
use ferric_sharding::{Record, SlotSet};

use crate::base::machine::budget;
use crate::node::file_copies::stored_files;
use crate::state::acl::File;
use crate::state::groups::{listing, stored};
use crate::state::sidecars;

/// The marker of a restore that has not finished.
pub const MARKER: &str = RESTORE_MARKER;
const BEGUN: &[u8] = b"A restore has begun to write to this directory.\n";
/// The engine's lock on a directory.
const STORE_LOCK: &str = "LOCK";
/// Interval between progress messages during a restore at startup.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Tells whether a store has only a part of its source's data.
pub type IsIncomplete = fn(&Engine) -> bool;

type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

/// A finished restore.
#[derive(Debug)]
pub struct Summary {
    /// The state that was restored from the archive.
    pub restored: Restored,
    /// The data directory.
    pub dir: PathBuf,
    /// Number of keys, including those that have expired since.
    pub keys: u64,
    /// Bytes that are only in the cloud tier.
    pub remote_bytes: u64,
    /// The store's group. It has all slots, unless its cluster had been split.
    pub group: Record,
    /// The store had only a part of its source's data at that point.
    pub is_incomplete: bool,
}

impl Display for Summary {
    fn fmt(&self, out: &mut Formatter<'_>) -> std::fmt::Result {
        let Restored { timeline, frame, time_ms, notes, .. } = &self.restored;
        let (keys, dir, time) =
            (self.keys, self.dir.display(), ferric_archive::time::show(*time_ms));
        write!(out, "restored {keys} keys to {dir}: frame {frame} of {time}, timeline {timeline}")?;
        if self.group.slots != SlotSet::all() {
            write!(out, "\n{}", listing::describe(self.group.id, &self.group.slots))?;
        }
        if self.is_incomplete {
            out.write_str(
                "\nthe data is incomplete, because a full sync had not finished; restore an \
                 earlier time, or start the server and run FERRICSTORE.FOLLOW RESUME",
            )?;
        }
        notes.iter().try_for_each(|note| write!(out, "\n{note}"))
    }
}

pub(super) fn is_interrupted(io: &dyn Io, dir: &Path) -> bool {
    io.open(&dir.join(MARKER), OpenMode::Read).is_ok()
}

/// Marks a restored directory as unfinished again, or removes that mark. No server opens it
/// meanwhile, and another restore may replace it.
///
/// # Errors
/// The marker cannot be written or removed.
pub fn set_unfinished(io: &dyn Io, dir: &Path, is_unfinished: bool) -> std::io::Result<()> {
    match is_unfinished {
        true => io.open(&dir.join(MARKER), OpenMode::Create)?.write_durable(BEGUN, 0)?,
        false => io.remove(&dir.join(MARKER))?,
    }
    io.sync_dir(dir)
}

/// Restores into a directory that has no store, or only an unfinished restore. Existing user and
/// settings files are kept. After an error the directory has no store.
///
/// # Errors
/// A message for the operator.
pub fn restore(
    archive: &Archive,
    mut request: Request<'_>,
    memory: u64,
    is_incomplete: IsIncomplete,
) -> Outcome<Summary> {
    let (io, dir) = (Arc::clone(&request.io), request.dir);
    let at = |error: std::io::Error| format!("{}: {error}", dir.display());
    io.create_dir(dir).map_err(at)?;
    // Checked again under the lock. This leaves a store's directory untouched.
    if !is_interrupted(&*io, dir) {
        check_no_store(&*io, dir).map_err(at)?;
    }
    let _lock = io.lock(&dir.join(MARKER)).map_err(|error| match error.kind() {
        ErrorKind::WouldBlock => format!("another restore is writing to {}", dir.display()),
        _ => at(error),
    })?;
    let store_lock = Cell::new(Some(begin(&*io, dir).map_err(at)?));
    remove_store(&*io, dir).map_err(at)?;
    let mut template = Options::new(dir, Arc::clone(&io));
    template.cloud = request.tier.clone().map(|tier| tier as _);
    template.clock = Arc::clone(&request.clock);
    template.max_memory = memory.max(budget::MIN);
    let options = |restored: &Restored| {
        // The engine is about to take this lock.
        drop(store_lock.take());
        let options = crate::node::opening::for_values(template.clone(), restored.spaces);
        Options { shards: restored.shards, ..options }
    };
    let outcome = download(archive, &mut request, &options).map_err(Into::into);
    if outcome.is_err() {
        // Leaves a previously empty directory empty. The download's error is the one to report.
        drop(io.remove(&dir.join(STORE_LOCK)));
    }
    let outcome = outcome.and_then(|restored| finish(options(&restored), restored, is_incomplete));
    // The marker stays while any partial files remain.
    if outcome.is_ok() || remove_store(&*io, dir).is_ok() {
        io.remove(&dir.join(MARKER)).and_then(|()| io.sync_dir(dir)).map_err(at)?;
    }
    outcome
}

fn check_no_store(io: &dyn Io, dir: &Path) -> std::io::Result<()> {
    match is_store(io, dir)? {
        true => Err(std::io::Error::new(ErrorKind::AlreadyExists, "it already holds a store")),
        false => Ok(()),
    }
}

/// Claims the directory for the holder of the marker's lock. The returned store lock keeps out a
/// server that checked for the marker before it was created.
fn begin(io: &dyn Io, dir: &Path) -> std::io::Result<Box<dyn LockGuard>> {
    let lock = || {
        io.lock(&dir.join(STORE_LOCK)).map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => std::io::Error::other("a running server uses it"),
            _ => error,
        })
    };
    let marker = io.open(&dir.join(MARKER), OpenMode::Write)?;
    if marker.len()? > 0 {
        return lock();
    }
    let claimed = lock().and_then(|lock| {
        check_no_store(io, dir)?;
        marker.write_durable(BEGUN, 0)?;
        Ok(lock)
    });
    if claimed.is_err() {
        io.remove(&dir.join(MARKER))?;
    }
    io.sync_dir(dir)?;
    claimed
}

/// Opens the store, to verify it and to make the first start fast.
fn finish(
    mut options: Options,
    restored: Restored,
    is_incomplete: IsIncomplete,
) -> Outcome<Summary> {
    let (io, dir) = (&Arc::clone(&options.io), options.dir.clone());
    (options.maintenance, options.writes_zeros) = (false, false);
    // A timeline linked to the archived one begins with the frames written here.
    (options.scrub_interval, options.replayable) = (Duration::ZERO, true);
    let engine = Engine::open(options)?;
    let (stats, recovered) = (engine.stats(), engine.committed().frame - 1);
    let (keys, remote_bytes) = (stats.keys, stats.cloud.map_or(0, |cloud| cloud.remote_bytes));
    let (files, record) = (stored_files(&engine), forget_split(&engine));
    let is_incomplete = is_incomplete(&engine);
    let (sender, checkpointed) = mpsc::channel();
    engine.checkpoint(Box::new(move |outcome| drop(sender.send(outcome))));
    let checkpointed = recv(&checkpointed)?;
    engine.close()?;
    if recovered < restored.frame {
        return Err(format!("frame {} does not continue the snapshot", recovered + 1).into());
    }
    checkpointed?;
    let (mut files, record) = (files?, record?);
    if record.is_sharded() {
        files.push((sidecars::GROUP_LIST, listing::text(record.id, &record.slots, &[])));
    }
    for (name, text) in files {
        let file = File::new(Arc::clone(io), dir.join(name));
        if name == sidecars::STARTUP || !file.exists() {
            file.write(&text)?;
        }
    }
    // A copy without the users would otherwise start without a password.
    record_backup_files(&**io, &dir, &[sidecars::USERS, sidecars::SETTINGS])?;
    remove_timeline(&**io, &dir)?;
    Ok(Summary { restored, dir, keys, remote_bytes, group: record, is_incomplete })
}

/// Gives a restored store another record. `options` name its directory and its cloud tier.
///
/// # Errors
/// The store cannot be opened or written.
pub fn replace_group_record(summary: &Summary, options: Options, record: &Record) -> Outcome<()> {
    let (io, dir) = (Arc::clone(&options.io), &summary.dir);
    let mut options = crate::node::opening::for_values(options, summary.restored.spaces);
    (options.maintenance, options.writes_zeros) = (false, false);
    (options.scrub_interval, options.replayable) = (Duration::ZERO, true);
    let engine = Engine::open(Options { shards: summary.restored.shards, ..options })?;
    stored::read(&engine)?;
    stored::write(&engine, record)?;
    engine.close()?;
    File::new(Arc::clone(&io), dir.join(sidecars::GROUP_LIST)).write(&listing::text(
        record.id,
        &record.slots,
        &[],
    ))?;
    record_backup_files(&*io, dir, &[sidecars::USERS, sidecars::SETTINGS])?;
    Ok(remove_timeline(&*io, dir)?)
}

/// Each server started on this directory, or on a copy of it, gets its own timeline.
fn remove_timeline(io: &dyn Io, dir: &Path) -> std::io::Result<()> {
    match io.remove(&dir.join(TIMELINE_FILE)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        outcome => outcome,
    }
}

/// A split in progress has the addresses of its new nodes, which belong to the original cluster.
/// Returns the group's record.
fn forget_split(engine: &Engine) -> Result<Record, String> {
    let mut record = stored::read(engine)?;
    let is_copying = record.of_new_group().is_some();
    if record.split.take().is_some() || record.outgoing.take_if(|_| is_copying).is_some() {
        stored::write(engine, &record)?;
    }
    Ok(record)
}

/// [`restore`] for a server that is about to open its store with `engine`.
pub(super) fn at_start(
    archive: &Archive,
    target: Target,
    engine: &Options,
    succeeds: u64,
    is_incomplete: IsIncomplete,
) -> Outcome<Summary> {
    let mut logged = time::now();
    let mut progress = |Progress { stage, done, total }| {
        if time::since(logged) >= LOG_INTERVAL {
            logged = time::now();
            log::info!("restoring the {stage}: {} %", done.saturating_mul(100) / total.max(1));
        }
        match engine.cancelled.load(Ordering::Relaxed) {
            true => Err(std::io::Error::other("the server is stopping")),
            false => Ok(()),
        }
    };
    let (io, clock) = (Arc::clone(&engine.io), Arc::clone(&engine.clock));
    let (dir, tier) = (&engine.dir, CloudTier::of(&engine.cloud));
    let request =
        Request { target, timeline: None, io, dir, tier, clock, succeeds, progress: &mut progress };
    let archive = archive.with_retries(|message| log::warn!("restoring the archive: {message}"));
    restore(&archive, request, engine.max_memory, is_incomplete)
}
