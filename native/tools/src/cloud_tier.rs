//! The cloud tier of a store that is not open.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ferric_bucket::{BucketOptions, Error, Location, Probe, is_probe_forbidden, probe_for_tier};
use ferric_engine::io::PosixIo;
use ferric_engine::{CloudOptions, CloudTier};

use crate::variables::bucket_settings;

/// No client is waiting, and one timeout fails the whole command.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Takes the credentials from the environment. With a `local_limit` of 0 nothing is uploaded.
pub(crate) fn open(
    location: &Location,
    dir: &Path,
    local_limit: u64,
) -> Result<Arc<CloudTier>, String> {
    let buckets = bucket_settings()?.bucket_options()?;
    let bucket = location.open(&buckets).map_err(|error| error.to_string())?;
    let options = CloudOptions::new(bucket, Arc::new(PosixIo), dir);
    let location = location.to_string();
    Ok(CloudTier::new(CloudOptions { location, local_limit, timeout: TIMEOUT, ..options }))
}

/// Tests the bucket of a tier. Credentials that are limited to `tier/` suffice for a server, so for
/// those the test runs in that folder.
pub(crate) fn probe(location: &Location, options: &BucketOptions) -> Result<Probe, String> {
    let open = |location: &Location| location.open(options).map_err(|error| error.to_string());
    let bucket = open(location)?;
    let mut probed = probe_for_tier(&*bucket);
    if matches!(probed, Err(Error::Refused(_))) && is_probe_forbidden(&*bucket) {
        let folder = open(&Location::parse(&format!("{location}/tier"))?)?;
        // Otherwise the first error is clearer, because it names the location that was given.
        if !is_probe_forbidden(&*folder) {
            probed = probe_for_tier(&*folder);
        }
    }
    probed.map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use ferric_test_support::TempDir;

    use super::*;

    #[test]
    fn access_to_the_tiers_own_folder_suffices() {
        let dir = TempDir::new();
        let (location, options) = (Location::Directory(dir.path().into()), Default::default());
        // A file in the place of a folder refuses writes, even those of root.
        let forbid = |folder| std::fs::write(dir.path().join(folder), "").expect("written");
        forbid("probe");
        assert!(probe(&location, &options).expect("usable").may_delete);
        std::fs::remove_dir_all(dir.path().join("tier")).expect("the test has run there");
        forbid("tier");
        let error = probe(&location, &options).expect_err("no folder is writable");
        assert!(!error.contains(&format!("{location}/tier")), "{error}");
    }
}
