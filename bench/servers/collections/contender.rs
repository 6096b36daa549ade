//! The two servers of a comparison. Only one runs at a time, so that its background work is done in
//! its own turns.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ferric_harness::server::{Durability, Kvrocks, Product, Server, Settings};

use crate::Failure;

const STOP_TIMEOUT: Duration = Duration::from_secs(300);

pub enum Process {
    FerricStore(Box<Server>),
    Kvrocks(Kvrocks),
}

pub struct Contender {
    process: Process,
    /// The control group that limits its memory, including the page cache.
    group: Option<PathBuf>,
}

pub fn ferricstore(product: Product, dir: &Path, budget: u64) -> Result<Process, Failure> {
    let mut settings = Settings::new(product, Durability::Synced, dir.to_owned());
    settings.more.push(("FERRICSTORE_MAX_MEMORY".into(), budget.to_string()));
    Ok(Process::FerricStore(Box::new(Server::start(settings)?)))
}

impl Contender {
    /// The process joins its group once it has started, so the limit is for what data adds.
    pub fn new(process: Process, group: Option<PathBuf>) -> Result<Contender, Failure> {
        let contender = Contender { process, group };
        if let Some(group) = &contender.group {
            fs::write(group.join("cgroup.procs"), contender.pid().to_string())?;
        }
        Ok(contender)
    }

    pub fn port(&self) -> u16 {
        match &self.process {
            Process::FerricStore(server) => server.port(),
            Process::Kvrocks(server) => server.port(),
        }
    }

    pub fn pid(&self) -> u32 {
        match &self.process {
            Process::FerricStore(server) => server.pid(),
            Process::Kvrocks(server) => server.pid(),
        }
    }

    pub fn pause(&self) -> Result<(), Failure> {
        match &self.process {
            Process::FerricStore(server) => Ok(server.pause()?),
            Process::Kvrocks(server) => Ok(server.pause()?),
        }
    }

    pub fn resume(&self) {
        match &self.process {
            Process::FerricStore(server) => server.resume(),
            Process::Kvrocks(server) => server.resume(),
        }
    }

    /// Bytes that it has sent to the disk.
    pub fn written_bytes(&self) -> Result<u64, Failure> {
        let counters = fs::read_to_string(format!("/proc/{}/io", self.pid()))?;
        let line = counters.lines().find_map(|line| line.strip_prefix("write_bytes: "));
        Ok(line.ok_or("the kernel does not count written bytes")?.parse()?)
    }

    /// Stops FerricStore cleanly, and starts it again.
    pub fn restarted(self) -> Result<Contender, Failure> {
        let Process::FerricStore(server) = self.process else { return Ok(self) };
        let settings = server.settings().clone();
        server.resume();
        server.terminate();
        server.wait(STOP_TIMEOUT)?;
        Contender::new(Process::FerricStore(Box::new(Server::start(settings)?)), self.group)
    }
}
