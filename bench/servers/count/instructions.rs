//! Counts the user-space instructions of a server's connection threads with callgrind(1).

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use ferric_harness::client::Client;
use ferric_harness::server::free_port;

use crate::Failure;

/// Generous, because a program starts about fifty times slower under callgrind.
const START_TIMEOUT: Duration = Duration::from_secs(120);

/// The threads whose instructions count.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Threads {
    Connections,
    ConnectionsAndWorkers,
}

/// A server running under callgrind. Killed on drop.
pub struct ProfiledServer {
    process: Child,
    pub port: u16,
    /// Path prefix of callgrind's output files.
    counts: PathBuf,
    dumps: u32,
    /// Directory in which profiles are kept, if requested.
    profiles: Option<PathBuf>,
}

impl ProfiledServer {
    /// Starts a program whose arguments may depend on the port and on a directory for its data.
    pub fn start(
        dir: &Path,
        program: &str,
        threads: Threads,
        arguments: impl FnOnce(u16, &Path) -> Vec<String>,
    ) -> Result<ProfiledServer, Failure> {
        let (port, data, counts) = (free_port()?, dir.join("data"), dir.join("callgrind"));
        fs::create_dir_all(&data)?;
        let log = File::create(dir.join("log"))?;
        let process = Command::new("setpriv")
            .args(["--pdeathsig", "KILL", "--", "valgrind", "--tool=callgrind"])
            .arg("--collect-atstart=no")
            .env("LD_PRELOAD", build_preload(dir, threads)?)
            .arg(format!("--callgrind-out-file={}", counts.display()))
            .arg(program)
            .args(arguments(port, &data))
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        let mut observed = ProfiledServer { process, port, counts, dumps: 0, profiles: None };
        let began = Instant::now();
        while Client::connect(port)
            .and_then(|mut client| client.call(&["PING"]).map_err(std::io::Error::other))
            .is_err()
        {
            if observed.process.try_wait()?.is_some() || began.elapsed() > START_TIMEOUT {
                let log = fs::read_to_string(dir.join("log"))?;
                return Err(format!("{program} does not run in valgrind:\n{log}").into());
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        Ok(observed)
    }

    /// Sets the directory to which callgrind's files are copied.
    pub fn keep_profiles(&mut self, dir: Option<PathBuf>) -> Result<(), Failure> {
        dir.iter().try_for_each(fs::create_dir_all)?;
        self.profiles = dir;
        Ok(())
    }

    /// Counts the instructions executed during `work`; see [`ProfiledServer::end`].
    pub fn during(
        &mut self,
        name: &str,
        work: impl FnOnce() -> Result<(), Failure>,
    ) -> Result<f64, Failure> {
        self.begin()?;
        work()?;
        self.end(name)
    }

    /// Starts a count.
    pub fn begin(&mut self) -> Result<(), Failure> {
        self.dump().map(drop)
    }

    /// The instructions since [`ProfiledServer::begin`]. If profiles are kept, saves one under
    /// `name`.
    pub fn end(&mut self, name: &str) -> Result<f64, Failure> {
        let count = self.dump()?;
        if count == 0.0 {
            return Err("nothing was counted: no thread of the server calls epoll_wait".into());
        }
        if let Some(dir) = &self.profiles {
            fs::copy(self.last_dump(), dir.join(name))?;
        }
        Ok(count)
    }

    fn last_dump(&self) -> PathBuf {
        PathBuf::from(format!("{}.{}", self.counts.display(), self.dumps))
    }

    /// Instructions since the previous dump.
    fn dump(&mut self) -> Result<f64, Failure> {
        let pid = self.process.id().to_string();
        let output = Command::new("callgrind_control").args(["--dump", &pid]).output()?;
        self.dumps += 1;
        let text = fs::read(self.last_dump()).map_err(|_| {
            format!("callgrind_control: {}", String::from_utf8_lossy(&output.stderr).trim())
        })?;
        let text = String::from_utf8_lossy(&text);
        let total = text.lines().find_map(|line| line.strip_prefix("totals: "));
        Ok(total.ok_or("callgrind has written no sum")?.trim().parse()?)
    }
}

/// Compiles the library that selects the counted threads and holds their clocks.
fn build_preload(dir: &Path, threads: Threads) -> Result<PathBuf, Failure> {
    let (source, library) = (dir.join("event_loop.c"), dir.join("event_loop.so"));
    fs::write(&source, include_str!("event_loop.c"))?;
    let flags = ["-O2", "-shared", "-fPIC", "-ftls-model=initial-exec", "-o"];
    let define = (threads == Threads::ConnectionsAndWorkers).then_some("-DCOUNT_WORKERS");
    if !Command::new("cc").args(define).args(flags).arg(&library).arg(source).status()?.success() {
        return Err("cannot compile event_loop.c, which needs valgrind's headers".into());
    }
    Ok(library)
}

impl Drop for ProfiledServer {
    fn drop(&mut self) {
        // Fails harmlessly if the process has already exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
