//! The cloud tier of a store that is not open.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ferric_bucket::Location;
use ferric_config::{Environment, Settings};
use ferric_engine::io::PosixIo;
use ferric_engine::{CloudOptions, CloudTier};

/// No client is waiting, and one timeout fails the whole command.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Takes the S3 settings from the environment. With a `local_limit` of 0 nothing is uploaded.
pub(crate) fn open(
    location: &Location,
    dir: &Path,
    local_limit: u64,
) -> Result<Arc<CloudTier>, String> {
    let variables = std::env::vars_os().filter_map(|(name, value)| {
        let name = name.into_string().ok().filter(|name| name.starts_with("FERRICSTORE_S3_"))?;
        Some((name, value.into_string().ok()?))
    });
    let s3 = Settings::load(&Environment::new(variables))?.s3_options()?;
    let bucket = location.open(&s3).map_err(|error| error.to_string())?;
    let options = CloudOptions::new(bucket, Arc::new(PosixIo), dir);
    let location = location.to_string();
    Ok(CloudTier::new(CloudOptions { location, local_limit, timeout: TIMEOUT, ..options }))
}
