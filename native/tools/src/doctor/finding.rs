//! The result of one check.

use std::fmt;
use std::path::Path;

/// Reads a file of the system as text; `None` if it cannot be read.
pub(super) type Read<'r> = &'r dyn Fn(&Path) -> Option<String>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Severity {
    Good,
    /// The setup works, but could be improved.
    Advice,
    /// Data may be lost or exposed, clients cannot connect, or the server would not start.
    Problem,
}

#[derive(Debug)]
pub(super) struct Finding {
    pub severity: Severity,
    pub subject: &'static str,
    found: String,
    remedy: String,
}

impl Finding {
    /// A finding that is `Good` until `advise` or `problem` changes it.
    pub(super) fn new(subject: &'static str, found: impl Into<String>) -> Finding {
        Finding { severity: Severity::Good, subject, found: found.into(), remedy: String::new() }
    }

    /// Its subject and severity, with another text and no remedy.
    pub(super) fn with_text(&self, found: &str) -> Finding {
        Finding { severity: self.severity, ..Finding::new(self.subject, found) }
    }

    pub(super) fn advise(self, remedy: &str) -> Finding {
        Finding { severity: Severity::Advice, remedy: remedy.into(), ..self }
    }

    pub(super) fn advise_if(self, is_needed: bool, remedy: &str) -> Finding {
        if is_needed { self.advise(remedy) } else { self }
    }

    pub(super) fn problem(self, remedy: &str) -> Finding {
        Finding { severity: Severity::Problem, ..self.advise(remedy) }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let severity = match self.severity {
            Severity::Good => "ok",
            Severity::Advice => "advice",
            Severity::Problem => "PROBLEM",
        };
        writeln!(f, "{severity:9}{:16}{}", self.subject, self.found)?;
        self.remedy.lines().try_for_each(|line| writeln!(f, "{:25}{line}", ""))
    }
}
