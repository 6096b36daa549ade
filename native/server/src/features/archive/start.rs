//! Prevents an empty data directory from hiding the archived store, and restores it on request.

use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ferric_archive::Error;
use ferric_archive::restore::{Target, is_store};
use ferric_bucket::Location;
use ferric_engine::Options;
use ferric_runtime::{thread, time};

use super::restore::{self, IsIncomplete};
use super::writer::Archiving;

/// How long a start waits for a bucket that does not answer.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a replacement waits for the archive's owner to stop.
const OWNER_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Checks that the directory may be opened, and restores it from the archive if configured to.
///
/// # Errors
/// The reason why the server must not start.
pub(crate) fn before_opening(
    archiving: Option<&Archiving>,
    engine: &Options,
    data_dir: &Path,
    is_incomplete: IsIncomplete,
) -> Result<(), String> {
    let is_interrupted = restore::is_interrupted(&*engine.io, data_dir);
    if !archiving.is_some_and(|archiving| archiving.restores) {
        ferric_engine::history::refuse_unfinished_restore(&*engine.io, data_dir)
            .map_err(|error| error.to_string())?;
    }
    let Some(archiving) = archiving else { return Ok(()) };
    // Opening the store reports a directory that cannot be listed.
    if is_interrupted || is_store(&*engine.io, &engine.dir).is_ok_and(|has_store| !has_store) {
        check_empty(archiving, engine, data_dir, is_incomplete)?;
    }
    match restore::is_interrupted(&*engine.io, data_dir) {
        true => Err(format!(
            "a restore to {} has not finished, and the archive is empty",
            data_dir.display()
        )),
        false => Ok(()),
    }
}

/// Calls `attempt` until it has a result. `None` if it has none within `timeout`.
fn poll<T>(
    engine: &Options,
    timeout: Duration,
    mut attempt: impl FnMut() -> Result<Option<T>, Error>,
) -> Result<Option<T>, String> {
    let (deadline, mut has_warned) = (time::now() + timeout, false);
    loop {
        let is_last = time::now() >= deadline;
        match attempt() {
            Err(Error::Bucket(error @ ferric_bucket::Error::Unavailable(_))) if !is_last => {
                if !std::mem::replace(&mut has_warned, true) {
                    log::warn!("waiting for the archive: {error}");
                }
            }
            Ok(None) if !is_last => {}
            outcome => return outcome.map_err(|error| error.to_string()),
        }
        if engine.cancelled.load(Ordering::Relaxed) {
            return Err("the server is stopping".into());
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Whether the archive holds a store other than that of the cluster which this node is joining.
fn has_other_store(archiving: &Archiving, engine: &Options) -> Result<bool, String> {
    // An archive whose volume is not mounted would look empty.
    if matches!(&archiving.location, Location::Directory(path) if !path.parent().is_none_or(Path::is_dir))
    {
        return Err("its parent directory does not exist; mount or create it".into());
    }
    let archive = archiving.archiver().archive().clone();
    let of_cluster = engine.identity.filter(|_| engine.replication.is_some());
    let found = poll(engine, OUTAGE_TIMEOUT, || {
        let is_own = || of_cluster.map_or(Ok(false), |it| archive.belongs_to(&it.to_bytes()));
        Ok(Some(archive.is_in_use()? && !is_own()?))
    });
    found.map(|found| found == Some(true))
}

fn check_empty(
    archiving: &Archiving,
    engine: &Options,
    data_dir: &Path,
    is_incomplete: IsIncomplete,
) -> Result<(), String> {
    let (location, dir) = (&archiving.location, data_dir.display());
    // It only chooses the advice, so a failed listing is not reported.
    let has_groups =
        || archiving.archiver().archive().other_groups().is_ok_and(|it| !it.is_empty());
    match has_other_store(archiving, engine) {
        Ok(false) => {
            // An unmounted volume is indistinguishable from a new archive.
            if archiving.restores {
                log::warn!(
                    "the archive {location} is empty, so this is a new store. If it should \
                     have data, stop the server and check the location or its mount"
                );
            }
            Ok(())
        }
        Err(why) => Err(format!(
            "{dir} is empty, and the archive {location}, which may have its data, cannot be \
             read: {why}"
        )),
        Ok(true) if engine.replication.is_some() && has_groups() => Err(format!(
            "this node has no data, but the archive {location} holds a cluster of several \
             groups. To restore a lost one, empty the data directories of its nodes only, and \
             run `ferricstore restore --group ID {location} {dir}` on one. To start a new \
             cluster, give it an archive of its own"
        )),
        Ok(true) if engine.replication.is_some() => Err(format!(
            "this node has no data, but the archive {location} holds another store, not its \
             cluster's. To restore that, empty the data directories of all nodes, and run \
             `ferricstore restore {location} {dir}` on one. To start a new cluster, give it an \
             archive of its own"
        )),
        Ok(true) if archiving.restores => {
            replace_owner(archiving, engine, is_incomplete).map_err(|why| {
                let hint = match why.downcast_ref() {
                    Some(ferric_archive::Error::NotRestorable(_)) => {
                        format!(". For more options, run `ferricstore restore {location} {dir}`")
                    }
                    _ => String::new(),
                };
                format!("cannot restore {location} to {dir}: {why}{hint}")
            })
        }
        Ok(true) => Err(format!(
            "{dir} is empty, but the archive {location} has a store. Run `ferricstore restore \
             {location} {dir}` or set FERRICSTORE_ARCHIVE_RESTORE=true. To start a new store, \
             give it an archive of its own"
        )),
    }
}

/// Waits until the owner has stopped or is fenced, and restores its latest state.
fn replace_owner(
    archiving: &Archiving,
    engine: &Options,
    is_incomplete: IsIncomplete,
) -> Result<(), Box<dyn std::error::Error>> {
    if !archiving.archiver().archive().other_groups()?.is_empty() {
        return Err("it holds a cluster of several groups; use `ferricstore restore`".into());
    }
    let (mut coordinator, mut attempts) = (archiving.archiver().workers().coordinator, 0);
    let replaced = poll(engine, OWNER_TIMEOUT, || {
        attempts += 1;
        if attempts == 2 {
            log::info!("waiting until the server that writes {} has stopped", archiving.location);
        }
        Ok(coordinator.replace()?.then_some(()))
    });
    replaced?.ok_or(
        "another server is still writing it. Stop that one first, or test the archive with \
         `ferricstore restore`",
    )?;
    // From now on the archiver answers the challenges of other replacements.
    archiving.archiver().start()?;
    log::info!("{} is empty; restoring the archive {}", engine.dir.display(), archiving.location);
    let (archive, holder) = (archiving.archiver().archive().clone(), archiving.archiver().holder());
    let summary = restore::at_start(&archive, Target::Latest, engine, holder, is_incomplete)?;
    let level = if summary.restored.notes.is_empty() { log::Level::Info } else { log::Level::Warn };
    log::log!(level, "{summary}");
    Ok(())
}
