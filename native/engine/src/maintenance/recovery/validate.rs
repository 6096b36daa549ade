//! Tells the tools what a start would do, by reading the store with the start's own code.

use std::path::Path;
use std::sync::Arc;

use ferric_io::Io;

use super::load::{Purpose, Source};
use super::reading::Found;
use super::{completeness, directory};
use crate::format::error::{Corruption, OpenError};
use crate::store::options::Options;

/// What a start does with a store.
#[derive(Default)]
pub(crate) struct Verdict {
    /// Why it refuses the store.
    pub refusal: Option<Corruption>,
    /// The checkpoint that it loads; 0 if it loads none.
    pub checkpoint: u64,
}

/// Reads the store in `dir` as a start does, but builds no index, takes no lock and changes
/// nothing. With `rebuilds`, it is a start that loads no checkpoint.
///
/// # Errors
/// A file cannot be read, for another reason than corruption.
pub(crate) fn validate(io: &Arc<dyn Io>, dir: &Path, rebuilds: bool) -> Result<Verdict, OpenError> {
    let purpose = if rebuilds { Purpose::ValidateRebuild } else { Purpose::Validate };
    match read(&Options::new(dir, Arc::clone(io)), purpose) {
        Ok(checkpoint) => Ok(Verdict { refusal: None, checkpoint }),
        Err(OpenError::Corrupt { file, offset, what }) => {
            Ok(Verdict { refusal: Some(Corruption { file, offset, what }), checkpoint: 0 })
        }
        Err(error) => Err(error),
    }
}

fn read(options: &Options, purpose: Purpose) -> Result<u64, OpenError> {
    let Some((manifest, version)) = directory::find_manifest(options)? else { return Ok(0) };
    let files = directory::files(options, &manifest);
    let expected_end = completeness::verify_files(&files, options, version)?;
    let source = Source { files: &files, options, manifest: &manifest, purpose };
    Ok(Found::read(source, expected_end, false)?.index.used.id)
}
