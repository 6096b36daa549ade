//! A simulated disk on which durable writes take time, and overlap.

use std::io::Result;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferric_runtime::{thread, time};

use super::SimIo;
use crate::{File, QueuedWrite, WriteQueue};

/// How long a write of the log takes, by its offset in the file.
pub type Latency = Arc<dyn Fn(u64) -> Duration + Send + Sync>;

impl SimIo {
    /// Makes writes of the log take time, and lets them overlap. Each reaches the disk when its
    /// time is over, so that different latencies reorder them. Images do not inherit this.
    pub fn set_latency(&self, latency: Latency) {
        *self.0.latency.lock() = Some(latency);
    }

    pub(super) fn latency(&self, offset: u64) -> Option<Duration> {
        let latency = self.0.latency.lock().clone();
        latency.map(|latency| latency(offset))
    }
}

pub(super) struct SimWrites {
    pub io: SimIo,
    pub running: Vec<(Instant, QueuedWrite)>,
}

impl WriteQueue for SimWrites {
    fn accepts(&self, _: &dyn File) -> bool {
        self.io.0.latency.lock().is_some()
    }

    fn submit(&mut self, write: QueuedWrite) {
        let due = time::now() + self.io.latency(write.offset).unwrap_or_default();
        self.running.push((due, write));
    }

    fn complete(&mut self, timeout: Option<Duration>) -> Option<(u64, Result<()>)> {
        let (at, (due, _)) = self.running.iter().enumerate().min_by_key(|(_, (due, _))| *due)?;
        let left = due.saturating_duration_since(time::now());
        let wait = timeout.map_or(left, |timeout| timeout.min(left));
        if !wait.is_zero() {
            thread::sleep(wait);
        }
        let (_, write) = (wait == left).then(|| self.running.remove(at))?;
        Some((write.tag, write.file.write_durable(write.bytes(), write.offset)))
    }
}
