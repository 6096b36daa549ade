//! The client programs. Each language has a folder, whose `run` script installs the dependencies.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use super::Failure;

/// Maximum time without output from a program. It is long because the first run installs
/// dependencies.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(300);

/// Exit status of a program that cannot be installed on this machine.
const SKIPPED: i32 = 77;

/// A selectable workload.
pub struct Workload {
    /// Its name on the command line.
    pub name: &'static str,
    folder: &'static str,
    program: &'static str,
    pub(super) max_jobs: Option<u32>,
}

/// All workloads.
pub const WORKLOADS: [Workload; 6] = [
    Workload::new("bullmq", "node", "bullmq.js"),
    Workload::new("sidekiq", "ruby", "sidekiq.rb"),
    Workload::new("celery", "python", "celery_tasks.py"),
    Workload::new("sessions", "node", "sessions.js"),
    Workload::new("limiter", "node", "limiter.js"),
    Workload::new("cache", "node", "cache.js"),
];

/// A line of a program's output.
pub enum Line<'a> {
    /// A measured phase begins.
    Begin(&'a str),
    /// The phase ends, after this many operations.
    End(u64),
}

/// Kills the program on drop.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        // Fails harmlessly if the program has already exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Workload {
    const fn new(name: &'static str, folder: &'static str, program: &'static str) -> Workload {
        Workload { name, folder, program, max_jobs: None }
    }

    /// The same program, whose phases also end after this many jobs. Only for BullMQ and Sidekiq.
    #[must_use]
    pub fn with_jobs(&self, count: u32) -> Workload {
        Workload { max_jobs: Some(count), ..*self }
    }

    /// Runs the program against the server at `port`, with phases of `seconds`. Returns whether it
    /// could be installed.
    ///
    /// # Errors
    /// The program fails or stays silent, or `on_line` fails.
    pub fn run(
        &self,
        port: u16,
        seconds: f64,
        mut on_line: impl FnMut(Line<'_>) -> Result<(), Failure>,
    ) -> Result<bool, Failure> {
        // `run` execs the program, which is killed when this process exits.
        let mut child = Command::new("setpriv")
            .args(["--pdeathsig", "KILL", "--"])
            .arg(format!("bench/servers/workloads/{}/run", self.folder))
            .arg(self.program)
            .env("SERVER_PORT", port.to_string())
            .env("SECONDS", seconds.to_string())
            .envs(self.max_jobs.map(|count| ("MAX_JOBS", count.to_string())))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()?;
        let output = child.stdout.take().ok_or("the program has no output")?;
        let mut child = Running(child);
        let (sender, lines) = mpsc::channel();
        std::thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                if sender.send(line).is_err() {
                    break;
                }
            }
        });
        loop {
            match lines.recv_timeout(OUTPUT_TIMEOUT) {
                Ok(line) => match line.split_once(' ') {
                    Some(("begin", name)) => on_line(Line::Begin(name))?,
                    Some(("end", operations)) => on_line(Line::End(operations.parse()?))?,
                    _ => eprintln!("{}: {line}", self.name),
                },
                Err(mpsc::RecvTimeoutError::Disconnected) => break,
                Err(mpsc::RecvTimeoutError::Timeout) => {
                    return Err(format!("{} says nothing for {OUTPUT_TIMEOUT:?}", self.name).into());
                }
            }
        }
        let status = child.0.wait()?;
        match status.code() {
            Some(0) => Ok(true),
            Some(SKIPPED) => Ok(false),
            _ => Err(format!("{} ended with {status}", self.name).into()),
        }
    }
}
