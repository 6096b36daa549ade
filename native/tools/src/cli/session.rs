//! Runs commands one at a time, and tracks the connection's state so that a reconnect can restore
//! it.

use std::io::{self, Write, stdout};

use ferric_resp::Value;

use super::format::{Delimiters, Format};
use super::options::Options;
use crate::Outcome;
use crate::client::command::encode;
use crate::client::{Connection, Endpoint};

/// Commands whose reply is human-readable text, which is shown without quotes.
const TEXT_COMMANDS: [&str; 8] = [
    "info",
    "lolwut",
    "client list",
    "client info",
    "cluster info",
    "memory doctor",
    "latency doctor",
    "latency graph",
];
/// Commands after which the server keeps sending.
const STREAMING_COMMANDS: [&str; 4] = ["subscribe", "psubscribe", "ssubscribe", "monitor"];

pub(super) struct Session {
    pub connection: Connection,
    endpoint: Endpoint,
    format: Format,
    delimiters: Delimiters,
    in_transaction: bool,
    is_watching: bool,
}

impl Session {
    pub(super) fn new(connection: Connection, options: &Options) -> Session {
        let (endpoint, format) = (options.endpoint.clone(), options.format);
        let delimiters = options.delimiters.clone();
        Session {
            connection,
            endpoint,
            format,
            delimiters,
            in_transaction: false,
            is_watching: false,
        }
    }

    pub(super) fn is_in_transaction(&self) -> bool {
        self.in_transaction
    }

    pub(super) fn prompt(&self) -> String {
        let db =
            if self.endpoint.db == 0 { String::new() } else { format!("[{}]", self.endpoint.db) };
        format!("{}{db}{}> ", self.endpoint, if self.in_transaction { "(TX)" } else { "" })
    }

    /// Reconnects if the server has closed the connection. No command is ever sent twice.
    ///
    /// # Errors
    /// The server cannot be reached, or the next command would rely on a transaction that was lost.
    pub(super) fn reconnect_if_closed(&mut self) -> Outcome<()> {
        if self.connection.has_ended() {
            self.connection = Connection::open(&self.endpoint)?;
            if std::mem::take(&mut self.in_transaction) | std::mem::take(&mut self.is_watching) {
                return Err(
                    "the connection was lost during a transaction; the command was not sent".into(),
                );
            }
        }
        Ok(())
    }

    /// Runs a non-empty command and prints its reply. Returns false if the reply is an error.
    pub(super) fn run(&mut self, args: &[Vec<u8>]) -> io::Result<bool> {
        let names: Vec<String> =
            args.iter().take(2).map(|arg| String::from_utf8_lossy(arg).to_lowercase()).collect();
        let name = &*names[0];
        let is_text = TEXT_COMMANDS.contains(&name) || TEXT_COMMANDS.contains(&&*names.join(" "));
        self.connection.send(&encode(args))?;
        let is_queued = self.in_transaction;
        // Each unsubscribed channel has its own reply, which in RESP3 is a push message.
        let leaves = name.ends_with("unsubscribe") && !is_queued;
        let mut awaited = if leaves { (args.len() - 1).max(1) } else { 1 };
        if matches!(name, "exec" | "discard" | "reset") {
            (self.in_transaction, self.is_watching) = (false, false);
        }
        while awaited > 0 {
            let reply = match self.connection.reply() {
                Err(_) if name == "shutdown" => break,
                reply => reply?,
            };
            self.show(&reply, is_text)?;
            match reply {
                Value::Error(_) => return Ok(false),
                Value::Push(_) if !leaves => {}
                _ if STREAMING_COMMANDS.contains(&name) && !is_queued => {}
                _ => awaited -= 1,
            }
        }
        if !self.in_transaction {
            self.track_state(name, &args[1..]);
        }
        Ok(true)
    }

    fn show(&self, reply: &Value, is_text: bool) -> io::Result<()> {
        let text = match (reply, self.format) {
            (Value::Bulk(text) | Value::Verbatim { text, .. }, Format::Human | Format::Raw)
                if is_text =>
            {
                text.clone()
            }
            _ => self.format.of(reply, &self.delimiters),
        };
        stdout().write_all(&text)?;
        stdout().flush()
    }

    /// Records how a successful command has changed the connection's state.
    fn track_state(&mut self, name: &str, arguments: &[Vec<u8>]) {
        let endpoint = &mut self.endpoint;
        match (name, arguments) {
            ("multi", _) => self.in_transaction = true,
            ("watch" | "unwatch", _) => self.is_watching = name == "watch",
            ("select", [db]) => endpoint.db = String::from_utf8_lossy(db).parse().unwrap_or(0),
            ("hello", [version, ..]) => endpoint.resp3 = version == b"3",
            ("auth", [user @ .., password]) => {
                (endpoint.user, endpoint.password) = (user.first().cloned(), Some(password.clone()))
            }
            ("reset", _) => (endpoint.db, endpoint.resp3, endpoint.password) = (0, false, None),
            _ => {}
        }
    }
}
