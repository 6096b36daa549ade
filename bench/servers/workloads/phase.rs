//! Measures the phases of a client program, which reports when each begins and ends.

use std::io;
use std::time::Instant;

use ferric_harness::machine::cpu_seconds;

/// The result of a phase.
#[derive(Debug, Clone)]
pub struct Phase {
    /// The name of the operation, in the plural.
    pub name: String,
    /// Operations per second.
    pub rate: f64,
    /// Server CPU time per operation, in microseconds; NaN if unknown.
    pub cpu: f64,
}

/// Times phases.
pub struct Meter {
    /// The server's process ID, if the benchmark started it.
    server: Option<u32>,
    running: Option<(String, Instant, f64)>,
}

impl Meter {
    pub fn new(server: Option<u32>) -> Meter {
        Meter { server, running: None }
    }

    pub fn begin(&mut self, name: &str) -> io::Result<()> {
        let cpu = self.cpu()?;
        self.running = Some((name.to_owned(), Instant::now(), cpu));
        Ok(())
    }

    /// Ends the phase after `operations` operations. Returns `None` if no phase has begun.
    pub fn end(&mut self, operations: u64) -> io::Result<Option<Phase>> {
        let Some((name, begun, cpu)) = self.running.take() else { return Ok(None) };
        let (seconds, operations) = (begun.elapsed().as_secs_f64(), operations as f64);
        let cpu = (self.cpu()? - cpu) * 1e6 / operations;
        Ok(Some(Phase { name, rate: operations / seconds, cpu }))
    }

    fn cpu(&self) -> io::Result<f64> {
        self.server.map_or(Ok(f64::NAN), cpu_seconds)
    }
}
