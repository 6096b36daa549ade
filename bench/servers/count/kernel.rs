//! Counts a server's system calls and context switches with perf(1).

use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

use crate::Failure;

const EVENTS: [&str; 2] = ["raw_syscalls:sys_enter", "context-switches"];

/// Event counts of one measurement.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Counted {
    pub calls: f64,
    pub switches: f64,
}

/// Counts system calls and context switches of a process while `work` is done.
pub fn during(pid: u32, work: impl FnOnce() -> Result<(), Failure>) -> Result<Counted, Failure> {
    // perf counts for as long as its child runs. `cat` echoes a line to show that counting has
    // started, and exits when its input is closed.
    let mut perf = Command::new("perf")
        .args(["stat", "-x", ",", "-e", &EVENTS.join(","), "-p", &pid.to_string(), "--", "cat"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|error| format!("perf (Debian: linux-perf): {error}"))?;
    let (input, output) = (perf.stdin.take(), perf.stdout.take());
    let mut input = input.ok_or("perf has no input")?;
    let mut echo = String::new();
    // If perf has already exited, its stderr gives the reason.
    let begun = input.write_all(b"begin\n");
    if let (Ok(()), Some(output)) = (begun, output) {
        BufReader::new(output).read_line(&mut echo)?;
    }
    let done = if echo.is_empty() { Ok(()) } else { work() };
    drop(input);
    let output = perf.wait_with_output()?;
    done?;
    parse(&String::from_utf8_lossy(&output.stderr))
}

fn parse(text: &str) -> Result<Counted, Failure> {
    let count = |event: &str| {
        let line = text.lines().find(|line| line.contains(event));
        line.and_then(|line| line.split(',').next()?.parse::<f64>().ok())
            .ok_or_else(|| format!("perf does not count {event}: {}", text.trim()))
    };
    Ok(Counted { calls: count(EVENTS[0])?, switches: count(EVENTS[1])? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn perf_output_is_parsed() {
        let text =
            "29,,raw_syscalls:sys_enter,463188,100.00,,\n1,,context-switches,463188,100.00,,\n";
        assert_eq!(parse(text).expect("counts"), Counted { calls: 29.0, switches: 1.0 });
        assert!(parse("<not supported>,,raw_syscalls:sys_enter,0,100.00,,\n").is_err());
    }
}
