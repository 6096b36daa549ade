//! Checks whether a store is intact.

use std::path::Path;

use super::inspect::inspect;
use super::layout::expect_store;
use super::prediction::predict_start;
use super::progress::Meter;
use super::{CheckReport, Settings, lock};
use crate::format::error::OpenError;

/// Reads everything in the data directory `dir` and reports corruption. Writes nothing, except an
/// empty lock file if there is none.
///
/// # Errors
/// The store is in use, there is none, or the directory cannot be read. Corruption is not an error.
pub fn check(dir: &Path, settings: &mut Settings<'_>) -> Result<CheckReport, OpenError> {
    let io = &settings.source();
    expect_store(&**io, dir)?;
    let _lock = lock(&**io, dir)?;
    let meter = Meter::new(&mut *settings.progress);
    let mut report = inspect(io, dir, settings.memory, settings.clock.now_ms(), &meter)?.report;
    predict_start(&settings.io, dir, &mut report);
    settings.expect_no_outage().map(|()| report)
}
