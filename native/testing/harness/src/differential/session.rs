//! The steps of a session, and their text form for reports.

use std::fmt;
use std::time::Duration;

use super::Command;
use crate::text::command_line;

/// Connections of a session.
pub const CONNECTIONS: usize = 3;

/// The password of sessions in which the servers have one.
pub const PASSWORD: &str = "sesame";

/// One step of a session.
#[derive(Debug, Clone)]
pub enum Step {
    /// Commands sent at once on a connection.
    Pipeline {
        /// Index of the connection.
        connection: usize,
        /// The commands to send.
        commands: Vec<Command>,
        /// Where the bytes are cut into packets, in thousandths of their length.
        cuts: Vec<u16>,
    },
    /// A whole iteration: SCAN with these options until its cursor is 0.
    ScanAll {
        /// Index of the connection.
        connection: usize,
        /// The arguments after the cursor.
        options: Command,
    },
    /// Some clients block while another runs commands; then those still blocked are unblocked.
    Waits {
        /// One command for each of the first connections, which may block indefinitely.
        waiting: Vec<Command>,
        /// The commands that the last connection then sends.
        meanwhile: Vec<Command>,
    },
    /// Each server restores the other's DUMP.
    Exchange {
        /// Index of the connection.
        connection: usize,
        /// The value's key.
        key: Vec<u8>,
    },
    /// Sleeps for this long.
    Pause(Duration),
}

/// A sequence of steps against servers that start empty.
#[derive(Debug, Clone, Default)]
pub struct Session {
    /// Whether clients need [`PASSWORD`].
    pub password: bool,
    /// The steps, in order.
    pub steps: Vec<Step>,
}

impl Session {
    /// Number of commands.
    pub fn commands(&self) -> usize {
        let count = |step: &Step| match step {
            Step::Pipeline { commands, .. } => commands.len(),
            Step::Waits { waiting, meanwhile } => waiting.len() + meanwhile.len(),
            Step::Exchange { .. } => 2,
            Step::ScanAll { .. } => 1,
            Step::Pause(_) => 0,
        };
        self.steps.iter().map(count).sum()
    }
}

impl fmt::Display for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.password {
            writeln!(f, "  (clients need the password {PASSWORD})")?;
        }
        for step in &self.steps {
            match step {
                Step::Pipeline { connection, commands, cuts } => {
                    for command in commands {
                        writeln!(f, "  {connection}> {}", command_line(command))?;
                    }
                    if !cuts.is_empty() {
                        writeln!(f, "  {connection}  (cut at {cuts:?} thousandths)")?;
                    }
                }
                Step::ScanAll { connection, options } => {
                    writeln!(f, "  {connection}> SCAN (all) {}", command_line(options))?;
                }
                Step::Waits { waiting, meanwhile } => {
                    for (connection, command) in waiting.iter().enumerate() {
                        writeln!(f, "  {connection}> {} (waits)", command_line(command))?;
                    }
                    for command in meanwhile {
                        writeln!(f, "  {}> {}", CONNECTIONS - 1, command_line(command))?;
                    }
                }
                Step::Exchange { connection, key } => {
                    let command = [b"DUMP".to_vec(), key.clone()];
                    writeln!(f, "  {connection}> {} (and RESTORE)", command_line(&command))?;
                }
                Step::Pause(time) => writeln!(f, "  pause {time:?}")?,
            }
        }
        Ok(())
    }
}
