//! A server under a memory limit that includes its page cache.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::time::Duration;

use ferric_harness::options::Options;
use ferric_harness::server::{Durability, Kvrocks, Product, Server, Settings};

type Failure = Box<dyn std::error::Error + Send + Sync>;

const STOP_TIMEOUT: Duration = Duration::from_secs(300);

/// Bytes that a control group allows beyond twice the budget.
const GROUP_SLACK_BYTES: u64 = 64 << 20;

/// A running server.
pub enum Process {
    /// FerricStore or Redis.
    Server(Box<Server>),
    /// Kvrocks, which syncs every write.
    Kvrocks(Kvrocks),
}

/// A server and its control group.
pub struct Contender {
    process: Process,
    /// The control group that limits its memory, including the page cache.
    group: Option<PathBuf>,
}

/// The control group `name` below `--groups`, if that is given, with its limit set for `budget`.
pub fn group(options: &Options, name: &str, budget: u64) -> Result<Option<PathBuf>, Failure> {
    let Some(groups) = options.text("groups") else { return Ok(None) };
    let group = Path::new(groups).join(name);
    let files = ["memory.max", "memory.limit_in_bytes"].map(|file| group.join(file));
    let file = files.iter().find(|file| file.exists());
    let file = file.ok_or(format!("{} is not a memory control group", group.display()))?;
    fs::write(file, (2 * budget + GROUP_SLACK_BYTES).to_string())?;
    Ok(Some(group))
}

/// A program that runs `program` inside `group`, if there is one, so that it can read its limit
/// when it starts. Its files are written beside the data directory `dir`.
pub fn in_group(program: &Path, group: Option<&Path>, dir: &Path) -> Result<PathBuf, Failure> {
    let Some(group) = group else { return Ok(program.to_owned()) };
    let script = dir.with_extension("start");
    // Links, so that no path needs quoting.
    symlink(group.canonicalize()?, dir.with_extension("start.group"))?;
    symlink(program.canonicalize()?, dir.with_extension("start.program"))?;
    let text = r#"echo $$ >"$0.group/cgroup.procs" && exec "$(readlink "$0.program")" "$@""#;
    fs::write(&script, format!("#!/bin/sh\n{text}\n"))?;
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
    Ok(script)
}

/// Starts FerricStore with a memory budget and synced writes.
pub fn ferricstore(product: Product, dir: &Path, budget: u64) -> Result<Process, Failure> {
    let mut settings = Settings::new(product, Durability::Synced, dir.to_owned());
    settings.more.push(("FERRICSTORE_MAX_MEMORY".into(), budget.to_string()));
    Ok(Process::Server(Box::new(Server::start(settings)?)))
}

impl Contender {
    /// The process joins `group` now, so that limit is for what data adds. To limit all of its
    /// memory, start it [`in_group`] instead.
    pub fn new(process: Process, group: Option<PathBuf>) -> Result<Contender, Failure> {
        let contender = Contender { process, group };
        if let Some(group) = &contender.group {
            fs::write(group.join("cgroup.procs"), contender.pid().to_string())?;
        }
        Ok(contender)
    }

    /// The server, unless it is Kvrocks.
    pub fn server(&self) -> Option<&Server> {
        if let Process::Server(server) = &self.process { Some(server) } else { None }
    }

    /// Stops it. Fails if FerricStore or Redis does not exit cleanly.
    pub fn stop(self) -> Result<(), Failure> {
        let Process::Server(server) = self.process else { return Ok(()) };
        server.terminate();
        let (status, output) = server.wait(STOP_TIMEOUT)?;
        if !status.success() {
            return Err(format!("the server ended with {status}\n{output}").into());
        }
        Ok(())
    }

    /// Its TCP port.
    pub fn port(&self) -> u16 {
        match &self.process {
            Process::Server(server) => server.port(),
            Process::Kvrocks(server) => server.port(),
        }
    }

    /// Its process ID.
    pub fn pid(&self) -> u32 {
        match &self.process {
            Process::Server(server) => server.pid(),
            Process::Kvrocks(server) => server.pid(),
        }
    }

    /// Pauses it, so that its background work does not fall into another server's turn.
    pub fn pause(&self) -> Result<(), Failure> {
        match &self.process {
            Process::Server(server) => Ok(server.pause()?),
            Process::Kvrocks(server) => Ok(server.pause()?),
        }
    }

    /// Resumes it after a pause.
    pub fn resume(&self) {
        match &self.process {
            Process::Server(server) => server.resume(),
            Process::Kvrocks(server) => server.resume(),
        }
    }

    /// Bytes that it has sent to the disk.
    pub fn written_bytes(&self) -> Result<u64, Failure> {
        Ok(crate::written_bytes(self.pid())?)
    }

    /// Stops FerricStore cleanly, and starts it again.
    pub fn restarted(self) -> Result<Contender, Failure> {
        let Process::Server(server) = self.process else { return Ok(self) };
        let settings = server.settings().clone();
        server.resume();
        server.terminate();
        server.wait(STOP_TIMEOUT)?;
        Contender::new(Process::Server(Box::new(Server::start(settings)?)), self.group)
    }
}
