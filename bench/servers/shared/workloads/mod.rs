//! Real client programs, and recorded traces of the commands that they send.

mod program;
mod record;
mod replay;
mod trace;

use std::fs;
use std::path::Path;

pub use program::{Line, WORKLOADS, Workload};
pub use replay::replay;

type Failure = Box<dyn std::error::Error>;

/// Directory of the recorded traces.
const TRACES: &str = "target/workloads";

impl Workload {
    /// The trace of the program with phases of `milliseconds`. It is recorded on first use.
    ///
    /// # Errors
    /// The program cannot be installed, or fails.
    pub fn trace(&self, milliseconds: u32) -> Result<Vec<u8>, Failure> {
        let jobs = self.max_jobs.map(|count| format!("-{count}")).unwrap_or_default();
        let path = Path::new(TRACES).join(format!("{}-{milliseconds}ms{jobs}.trace", self.name));
        if !path.exists() && !record::record(self, f64::from(milliseconds) / 1e3, &path)? {
            fs::remove_file(&path)?;
            let name = self.name;
            return Err(format!("{name} cannot be installed, so there is no trace of it").into());
        }
        Ok(fs::read(path)?)
    }
}
