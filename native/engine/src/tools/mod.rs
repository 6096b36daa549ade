//! Offline tools that check, salvage and describe a store that is not open.
//!
//! [`fn@check`] reads everything and reports corruption, [`fn@salvage`] copies the intact data to a
//! new store, and [`fn@stat`] describes a store from its files. All of them read through small
//! buffers, regardless of the store's size, and trust no file contents before verifying them.

mod chains;
mod check;
mod checkpoint;
mod families;
mod inspect;
mod layout;
mod lost;
mod prediction;
mod progress;
mod repair;
mod report;
mod roots;
mod salvage;
mod stat;
mod target;

use std::path::Path;
use std::sync::Arc;

use ferric_io::{Io, LOCK_FILE, LockGuard};

use crate::base::clock::{Clock, SystemClock};
use crate::features::cloud::CloudTier;
use crate::format::error::OpenError;
use crate::keyspace::object::{Codec, NoObjects};

pub use check::check;
pub use layout::{is_auxiliary_file, is_store_file};
pub use progress::Progress;
pub use report::{
    ChangedKey, CheckReport, CorruptRange, Impact, KeyLoss, Loss, SalvageReport, StatReport, Totals,
};
pub use salvage::salvage;
pub use stat::stat;

/// The settings of a tool run.
pub struct Settings<'s> {
    /// The file system.
    pub io: Arc<dyn Io>,
    /// Bytes that tables in memory may take.
    pub memory: u64,
    /// Called periodically with the progress.
    pub progress: Box<dyn FnMut(Progress) + 's>,
    /// The source of the current time.
    pub clock: Arc<dyn Clock>,
    /// Names of files that are not part of a store but accompany it. A salvage copies them too.
    pub companions: &'static [&'static str],
    /// How values are read. A salvage needs it to find the pages of collections.
    pub codec: Arc<dyn Codec>,
    /// With a bucket, remote segments are downloaded and read like any other.
    pub cloud: Option<Arc<CloudTier>>,
}

impl<'s> Settings<'s> {
    /// The defaults: 1 GiB of memory, and no progress reports.
    pub fn new(io: Arc<dyn Io>) -> Settings<'s> {
        Settings {
            io,
            memory: 1 << 30,
            progress: Box::new(|_| {}),
            clock: Arc::new(SystemClock),
            companions: &[],
            codec: Arc::new(NoObjects),
            cloud: None,
        }
    }

    /// The file system through which the store is read.
    fn source(&self) -> Arc<dyn Io> {
        let io = Arc::clone(&self.io);
        self.cloud.as_ref().map_or_else(|| Arc::clone(&self.io), |tier| tier.view(io))
    }

    /// Fails after a download error, so that an outage is not reported as corruption.
    fn expect_no_outage(&self) -> Result<(), OpenError> {
        match self.cloud.as_ref().and_then(|tier| tier.read_failure()) {
            Some(cause) => {
                Err(OpenError::Config(format!("the cloud tier is unavailable: {cause}")))
            }
            None => Ok(()),
        }
    }
}

/// Locks the store against other processes. `None` on a read-only file system.
///
/// # Errors
/// The store is in use or being restored, or the lock cannot be taken.
fn lock(io: &dyn Io, dir: &Path) -> Result<Option<Box<dyn LockGuard>>, OpenError> {
    crate::features::history::refuse_unfinished_restore(io, dir)?;
    let path = dir.join(LOCK_FILE);
    match io.lock(&path) {
        Ok(guard) => Ok(Some(guard)),
        Err(error) if error.kind() == std::io::ErrorKind::ReadOnlyFilesystem => Ok(None),
        Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {
            Err(OpenError::Locked(dir.to_owned()))
        }
        Err(error) => Err(OpenError::io("lock", &path)(error)),
    }
}
