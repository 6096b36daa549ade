//! One node: its process, its files, and the status that it reports.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use super::Failure;
use super::disks::{FaultyDisk, Syncs};
use super::network::Endpoint;
use crate::server::process::Process;

/// Timeout of an HTTP request to a node.
const HTTP_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a node may take to stop when it was asked to.
const STOP_TIMEOUT: Duration = Duration::from_secs(100);

/// How long a `cluster` command may take. Most give up by themselves after 60 s without progress.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(900);

/// Exit status of a shell after SIGTERM.
const TERMINATED: i32 = 128 + libc::SIGTERM;
/// Hex digits in a reply to DEBUG DIGEST.
const DIGEST_DIGITS: usize = 40;

/// The state of a node's process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    Running,
    Frozen,
    Stopping,
    Down,
}

/// A node's role and log position, from its metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Log {
    pub(super) leads: bool,
    /// The node's last frame, and its last committed frame.
    pub(super) frames: u64,
    pub(super) committed: u64,
}

/// A `cluster` command that has been started. Dropping it kills it.
pub(super) struct RunningCommand {
    process: Process,
    output: PathBuf,
}

impl RunningCommand {
    pub(super) fn has_ended(&mut self) -> bool {
        !matches!(self.process.ended(), Ok(None))
    }
}

pub(super) struct Node {
    pub(super) name: String,
    pub(super) endpoint: Endpoint,
    pub(super) data: PathBuf,
    pub(super) state: State,
    /// The path of libfaketime, which gives the node its own clock.
    pub(super) faketime: Option<PathBuf>,
    /// The directory of the release that its next start runs.
    pub(super) release: PathBuf,
    faulty_disk: Option<FaultyDisk>,
    /// Its log file. Its other files have the same name with other extensions.
    log: PathBuf,
    settings: Vec<(String, String)>,
    process: Option<Process>,
    /// Whether it had begun to serve HTTP when it was asked to stop.
    is_up: bool,
}

impl Node {
    /// A node that is not started yet, with its files in `dir` and its data in `data`. `release`
    /// has the programs.
    pub(super) fn new(
        name: &str,
        endpoint: Endpoint,
        release: &Path,
        dir: &Path,
        data: PathBuf,
    ) -> Node {
        let (name, release) = (name.to_owned(), release.to_owned());
        let log = dir.join(format!("{}.log", name.split('@').next().unwrap_or_default()));
        let mut node = Node {
            name,
            endpoint,
            data,
            state: State::Down,
            faketime: None,
            release,
            faulty_disk: None,
            log,
            settings: Vec::new(),
            process: None,
            is_up: false,
        };
        // The test's clients are in a private network and have no password.
        node.set(&[("BIND", &endpoint.bind()), ("PROTECTED_MODE", "false")]);
        node
    }

    /// Sets environment variables, named without the `FERRICSTORE_` prefix.
    pub(super) fn set(&mut self, settings: &[(&str, &str)]) {
        let settings = settings.iter().map(|(name, value)| (name.to_string(), value.to_string()));
        self.settings.extend(settings);
    }

    fn script(&self, name: &str) -> PathBuf {
        self.release.join("bin").join(name)
    }

    /// Starts the process, without waiting until it serves.
    pub(super) fn start(&mut self) -> Result<(), Failure> {
        let log = OpenOptions::new().create(true).append(true).open(&self.log);
        let log = log.map_err(Failure::io("log file"))?;
        let errors = log.try_clone().map_err(Failure::io("log file"))?;
        fs::create_dir_all(&self.data).map_err(Failure::io("data directory"))?;
        let mut command = self.endpoint.command(&self.script("ferricstore"));
        command
            .arg("start")
            .env("FERRICSTORE_PORT", self.endpoint.port.to_string())
            .env("FERRICSTORE_HEALTH_PORT", self.endpoint.health.to_string())
            .env("FERRICSTORE_CLUSTER_PORT", self.endpoint.cluster.to_string())
            .env("FERRICSTORE_DATA_DIR", &self.data)
            .env("RELEASE_TMP", self.log.with_extension("tmp"))
            .envs(self.settings.iter().map(|(name, value)| (format!("FERRICSTORE_{name}"), value)))
            .stdin(Stdio::null())
            .stdout(log)
            .stderr(errors);
        if let Some(library) = &self.faketime {
            command
                .env("LD_PRELOAD", library)
                .env("FAKETIME_TIMESTAMP_FILE", self.log.with_extension("clock"))
                .env("FAKETIME_CACHE_DURATION", "1")
                .env("FAKETIME_DONT_FAKE_MONOTONIC", "1")
                .env("FAKETIME_FORCE_MONOTONIC_FIX", "0");
        }
        if let Some(disk) = &self.faulty_disk {
            disk.attach(&mut command);
        }
        self.process = Some(Process::spawn(command).map_err(Failure::io("a node"))?);
        self.state = State::Running;
        Ok(())
    }

    /// The ID of its process, if it has one.
    pub(super) fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(Process::id)
    }

    /// Shuts it down gracefully.
    pub(super) fn stop(&mut self) -> Result<(), Failure> {
        self.terminate();
        self.wait()
    }

    /// Kills it and deletes its data.
    pub(super) fn lose_disk(&mut self) -> Result<(), Failure> {
        self.kill();
        fs::remove_dir_all(&self.data).map_err(Failure::io("data directory"))
    }

    /// Allows [`Node::set_syncs`] from its next start on.
    pub(super) fn use_faulty_disk(&mut self) -> Result<(), Failure> {
        self.faulty_disk = Some(FaultyDisk::new(&self.log)?);
        Ok(())
    }

    pub(super) fn set_syncs(&self, syncs: Syncs) -> Result<(), Failure> {
        let missing = || Failure::Program(format!("{} has no faulty disk", self.name));
        self.faulty_disk.as_ref().ok_or_else(missing)?.set(syncs)
    }

    /// Runs `bin/ferricstore cluster …` for this node. Returns whether it succeeded, and its
    /// output.
    pub(super) fn try_command(&self, arguments: &[&str]) -> Result<(bool, String), Failure> {
        self.finish_command(self.spawn_command("command", arguments)?)
    }

    /// Starts `bin/ferricstore cluster …`. Its output goes to the node's file with this extension.
    pub(super) fn spawn_command(
        &self,
        extension: &str,
        arguments: &[&str],
    ) -> Result<RunningCommand, Failure> {
        let failed = || Failure::io("ferricstore cluster");
        let path = self.log.with_extension(extension);
        let output = File::create(&path).map_err(failed())?;
        let errors = output.try_clone().map_err(failed())?;
        let mut command = self.endpoint.command(&self.script("ferricstore"));
        command.arg("cluster").args(arguments).stdin(Stdio::null()).stdout(output).stderr(errors);
        command.env("FERRICSTORE_NODE_NAME", &self.name);
        command.env("FERRICSTORE_PORT", self.endpoint.port.to_string());
        Ok(RunningCommand { process: Process::spawn(command).map_err(failed())?, output: path })
    }

    /// Waits for a command. Returns whether it succeeded, and its output.
    pub(super) fn finish_command(
        &self,
        mut command: RunningCommand,
    ) -> Result<(bool, String), Failure> {
        let failed = || Failure::io("ferricstore cluster");
        let status = command.process.wait(COMMAND_TIMEOUT);
        let output = fs::read_to_string(command.output).map_err(failed())?.trim_end().to_owned();
        match status.map_err(failed())? {
            Some(status) => Ok((status.success(), output)),
            None => Err(self.broken(&format!("did not finish a command: {output}"))),
        }
    }

    /// Runs a `cluster` command that must succeed, and returns its output.
    pub(super) fn command(&self, arguments: &[&str]) -> Result<String, Failure> {
        match self.try_command(arguments)? {
            (true, output) => Ok(output),
            (false, output) => {
                Err(self.broken(&format!("failed `cluster {}`: {output}", arguments.join(" "))))
            }
        }
    }

    /// The parsed output of `cluster status --json`.
    pub(super) fn status(&self) -> Result<serde_json::Value, Failure> {
        let text = self.command(&["status", "--json"])?;
        serde_json::from_str(&text).map_err(|_| self.broken(&format!("has the status {text}")))
    }

    /// As `FERRICSTORE_CLUSTER_NODES` and `cluster add` name it.
    pub(super) fn listing(&self) -> String {
        format!("{}:{}", self.name, self.endpoint.cluster)
    }

    pub(super) fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill();
        }
        self.state = State::Down;
    }

    /// Stops all of its threads until [`Node::resume`].
    pub(super) fn freeze(&mut self) -> Result<(), Failure> {
        if let Some(process) = &self.process {
            process.pause().map_err(Failure::io("SIGSTOP"))?;
        }
        self.state = State::Frozen;
        Ok(())
    }

    pub(super) fn resume(&mut self) {
        if let Some(process) = &self.process {
            process.resume();
        }
        self.state = State::Running;
    }

    /// Asks it to stop, without waiting.
    pub(super) fn terminate(&mut self) {
        self.is_up = get(self.health(), "/health/live").is_ok();
        if let Some(process) = &self.process {
            process.terminate();
            self.state = State::Stopping;
        }
    }

    /// Waits for a node to exit after `terminate`.
    pub(super) fn wait(&mut self) -> Result<(), Failure> {
        self.state = State::Down;
        let Some(mut process) = self.process.take() else { return Ok(()) };
        let status = process.wait(STOP_TIMEOUT).map_err(Failure::io("a node"))?;
        match status {
            Some(status) if status.success() => Ok(()),
            // The signal arrived while the start script was still running.
            Some(status) if !self.is_up && status.code() == Some(TERMINATED) => Ok(()),
            Some(status) => Err(self.broken(&format!("ended with {status} after SIGTERM"))),
            None => Err(self.broken(&format!("is there {STOP_TIMEOUT:?} after SIGTERM"))),
        }
    }

    /// Fails if the process has exited unexpectedly.
    pub(super) fn check_alive(&mut self) -> Result<(), Failure> {
        let Some(process) = &mut self.process else { return Ok(()) };
        if self.state == State::Stopping {
            return Ok(());
        }
        match process.ended().map_err(Failure::io("a node"))? {
            Some(status) => Err(self.broken(&format!("ended by itself with {status}"))),
            None => Ok(()),
        }
    }

    pub(super) fn broken(&self, what: &str) -> Failure {
        Failure::Broken(format!("{} {what}; it has written {}", self.name, self.log.display()))
    }

    /// Everything that it has logged, over all its starts.
    pub(super) fn messages(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.log).unwrap_or_default()).into_owned()
    }

    fn health(&self) -> SocketAddr {
        SocketAddr::new(self.endpoint.ip, self.endpoint.health)
    }

    /// Reads the node's log position from its metrics; `None` if they are unavailable.
    pub(super) fn log(&self) -> Option<Log> {
        let text = get(self.health(), "/metrics").ok()?;
        let metric = |name: &str| {
            let name = format!("ferricstore_cluster_{name} ");
            text.lines().find_map(|line| line.strip_prefix(&name)?.trim().parse::<u64>().ok())
        };
        Some(Log {
            leads: metric("leader")? == 1,
            frames: metric("frames_total")?,
            committed: metric("agreed_frames_total")?,
        })
    }

    /// Whether it leads and serves.
    pub(super) fn leads(&self) -> bool {
        self.passes("/health/leader")
    }

    /// Whether it runs, and this health check succeeds.
    pub(super) fn passes(&self, path: &str) -> bool {
        self.state == State::Running
            && get(self.health(), path).is_ok_and(|reply| reply.starts_with("HTTP/1.1 200 "))
    }

    /// The digest of all data. The node must be the leader.
    pub(super) fn digest(&self) -> Result<String, Failure> {
        self.digest_after("")
    }

    /// The digest, on a connection that first sends these lines, which must be answered with OK.
    pub(super) fn digest_after(&self, commands: &str) -> Result<String, Failure> {
        // DEBUG is only allowed for local clients.
        let mut command = self.endpoint.command(Path::new("redis-cli"));
        command.args(["-h", "127.0.0.1", "-p", &self.endpoint.port.to_string()]);
        let mut run = || {
            let (input, mut writer) = std::io::pipe()?;
            std::io::Write::write_all(&mut writer, format!("{commands}DEBUG DIGEST\n").as_bytes())?;
            drop(writer);
            command.stdin(input).output()
        };
        let output = run().map_err(Failure::io("redis-cli"))?;
        let text = String::from_utf8_lossy(&output.stdout);
        let text = text.trim_start_matches("OK\n").trim().to_owned();
        match text.len() == DIGEST_DIGITS && text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            true => Ok(text),
            false => Err(self.broken(&format!("answered DEBUG DIGEST with '{text}'"))),
        }
    }

    /// Offsets the node's wall clock by `seconds`, if it runs with libfaketime.
    pub(super) fn set_clock(&self, seconds: i64) -> Result<(), Failure> {
        let next = self.log.with_extension("next-clock");
        let written = fs::write(&next, format!("{seconds:+}\n"));
        written
            .and_then(|()| fs::rename(next, self.log.with_extension("clock")))
            .map_err(Failure::io("clock"))
    }

    /// The store's directory: the data directory, or one of its subdirectories.
    fn store(&self) -> PathBuf {
        let below = fs::read_dir(&self.data).into_iter().flatten().flatten();
        let mut places = below.map(|entry| entry.path());
        places.find(|path| path.join("STORE").is_file()).unwrap_or_else(|| self.data.clone())
    }

    /// Runs `ferricstore-tool check` on the files of a stopped node.
    pub(super) fn check_files(&self) -> Result<(), Failure> {
        let report = self.log.with_extension("check");
        let file = File::create(&report).map_err(Failure::io("report"))?;
        let errors = file.try_clone().map_err(Failure::io("report"))?;
        let mut tool = Command::new(self.script("ferricstore-tool"));
        let status = tool.arg("check").arg(self.store()).stdout(file).stderr(errors).status();
        let status = status.map_err(Failure::io("ferricstore-tool"))?;
        match status.success() {
            true => Ok(()),
            false => Err(self.broken(&format!("has damaged files, see {}", report.display()))),
        }
    }
}

/// Sends an HTTP GET and returns the whole response.
fn get(address: SocketAddr, path: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&address, HTTP_TIMEOUT)?;
    stream.set_read_timeout(Some(HTTP_TIMEOUT))?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes())?;
    let mut reply = Vec::new();
    stream.read_to_end(&mut reply)?;
    Ok(String::from_utf8_lossy(&reply).into_owned())
}
