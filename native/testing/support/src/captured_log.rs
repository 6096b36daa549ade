//! A logger that keeps the lines for assertions.

use std::sync::{Mutex, MutexGuard, PoisonError};

use log::{Level, LevelFilter, Log, Metadata, Record};

/// Everything that this process logs, from any thread. nextest gives each test a process; under
/// `cargo test` they share the log.
pub struct CapturedLog(Mutex<Vec<(Level, String)>>);

impl CapturedLog {
    /// Installs the logger, unless it is installed. Earlier lines are not captured.
    pub fn start() -> &'static CapturedLog {
        static LOG: CapturedLog = CapturedLog(Mutex::new(Vec::new()));
        let _ = log::set_logger(&LOG);
        log::set_max_level(LevelFilter::Debug);
        &LOG
    }

    /// The lines so far that contain `text`.
    pub fn lines_with(&self, text: &str) -> Vec<String> {
        self.lines().iter().filter(|it| it.1.contains(text)).map(|it| it.1.clone()).collect()
    }

    /// Removes and returns the lines of the level `Error`.
    pub fn take_errors(&self) -> Vec<String> {
        self.lines().extract_if(.., |it| it.0 == Level::Error).map(|it| it.1).collect()
    }

    fn lines(&self) -> MutexGuard<'_, Vec<(Level, String)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Log for CapturedLog {
    fn enabled(&self, _: &Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &Record<'_>) {
        let line = record.args().to_string();
        self.lines().push((record.level(), line));
    }

    fn flush(&self) {}
}
