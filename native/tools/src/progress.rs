//! Shows a command's progress on the standard error.

use std::cell::Cell;
use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

use ferric_engine::tools::Progress;

/// Time between two lines, on a terminal and elsewhere.
const TERMINAL_INTERVAL: Duration = Duration::from_millis(200);
const LOG_INTERVAL: Duration = Duration::from_secs(5);
/// A stage shows no progress until it has run for this long.
const INITIAL_DELAY: Duration = Duration::from_secs(1);

/// Shows progress towards a known total, if progress is enabled.
pub(crate) struct Display {
    wanted: bool,
    terminal: bool,
    /// When the stage began, and when it was last shown.
    began: Cell<Instant>,
    shown: Cell<Instant>,
    stage: Cell<&'static str>,
}

impl Display {
    /// Shows progress on a terminal, or `always`.
    pub(crate) fn new(always: bool) -> Display {
        let terminal = std::io::stderr().is_terminal();
        let now = Cell::new(Instant::now());
        let (began, shown) = (now.clone(), now);
        Display { wanted: always || terminal, terminal, began, shown, stage: Cell::new("") }
    }

    /// Shows a progress line, if one is due.
    pub(crate) fn show(&self, progress: Progress) {
        let now = Instant::now();
        let done = progress.done >= progress.total;
        if self.stage.get() != progress.stage || progress.done == 0 {
            self.stage.set(progress.stage);
            self.began.set(now);
        }
        let pause = if self.terminal { TERMINAL_INTERVAL } else { LOG_INTERVAL };
        let due = now - self.shown.get() >= pause && now - self.began.get() >= INITIAL_DELAY;
        if !self.wanted || !(due || done && self.shown.get() > self.began.get()) {
            return;
        }
        self.shown.set(now);
        let line = line(progress, now - self.began.get());
        let (begin, end) = match (self.terminal, done) {
            (true, false) => ("\r\x1b[K", ""),
            (true, true) => ("\r\x1b[K", "\n"),
            (false, _) => ("", "\n"),
        };
        // Ignore errors: the command does not depend on the progress display.
        let _ = write!(std::io::stderr(), "{begin}{line}{end}");
    }
}

/// Shows progress whose total is not known.
pub(crate) struct Counter {
    is_wanted: bool,
    is_terminal: bool,
    shown: Instant,
    /// The terminal shows a line that has not been ended.
    has_line: bool,
}

impl Counter {
    /// Shows progress on a terminal, or `always`.
    pub(crate) fn new(always: bool) -> Counter {
        let is_terminal = std::io::stderr().is_terminal();
        let is_wanted = always || is_terminal;
        Counter { is_wanted, is_terminal, shown: Instant::now(), has_line: false }
    }

    /// Shows a line, if one is due.
    pub(crate) fn show(&mut self, line: impl FnOnce() -> String) {
        let interval = if self.is_terminal { TERMINAL_INTERVAL } else { LOG_INTERVAL };
        if self.is_wanted && self.shown.elapsed() >= interval {
            (self.shown, self.has_line) = (Instant::now(), self.is_terminal);
            let (begin, end) = if self.is_terminal { ("\r\x1b[K", "") } else { ("", "\n") };
            // Ignore errors: the command does not depend on the progress display.
            let _ = write!(std::io::stderr(), "{begin}{}{end}", line());
        }
    }
}

impl Drop for Counter {
    fn drop(&mut self) {
        if self.has_line {
            let _ = write!(std::io::stderr(), "\r\x1b[K");
        }
    }
}

fn line(progress: Progress, elapsed: Duration) -> String {
    let Progress { stage, done, total } = progress;
    let percent = (u128::from(done) * 100).checked_div(u128::from(total)).unwrap_or(100);
    let rate = done as f64 / elapsed.as_secs_f64().max(0.001);
    if stage == "frames" || stage.contains("keys") && stage.starts_with("writing") {
        format!("{stage}: {percent} % of {total} ({rate:.0}/s)")
    } else {
        format!("{stage}: {percent} % of {} MB ({:.0} MB/s)", total / 1_000_000, rate / 1e6)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_progress_line_shows_the_percentage_and_the_rate() {
        let second = Duration::from_secs(2);
        let reading = Progress { stage: "reading", done: 50_000_000, total: 200_000_000 };
        assert_eq!(line(reading, second), "reading: 25 % of 200 MB (25 MB/s)");
        let writing = Progress { stage: "writing keys", done: 10, total: 10 };
        assert_eq!(line(writing, second), "writing keys: 100 % of 10 (5/s)");
        assert!(line(Progress { total: 0, done: 0, ..reading }, second).contains("100 %"));
    }
}
