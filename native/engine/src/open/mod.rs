//! Layer 9: opens a store, and attaches the features that its options ask for.

pub(crate) mod offload;
pub(crate) mod read_only;

use std::sync::Arc;

use crate::engine::Engine;
use crate::features::cloud::Cloud;
use crate::format::error::OpenError;
use crate::maintenance::recovery;
use crate::store::options::Options;

impl Engine {
    /// Opens the store in `options.dir`, creating it if the directory has none, and recovers
    /// everything that was durable.
    ///
    /// # Errors
    /// See [`OpenError`]. Corrupt data is reported and left unchanged.
    pub fn open(options: Options) -> Result<Arc<Engine>, OpenError> {
        let recovered = recovery::open(&options)?;
        Cloud::attach(&recovered.core, &recovered.files, options.is_read_only);
        let engine = Engine::start(recovered, &options)?;
        if options.cloud.is_some() && options.maintenance && !options.is_read_only {
            Cloud::start_threads(&engine).map_err(OpenError::io("start thread", &options.dir))?;
        }
        Ok(engine)
    }
}
