//! The sections that a running server supplies. None of them needs its password.

use std::sync::Arc;
use std::time::Duration;

use ferric_config::{Environment, table};

use super::{Section, redaction, unavailable};
use crate::instance::{Server, TOKEN};
use crate::{Outcome, health, variables};

const TIMEOUT: Duration = Duration::from_secs(5);
const MAX_ANSWER_BYTES: usize = 1 << 20;

/// The sections of INFO that lock no shard come first, because a stuck server may still have them.
/// `errorstats` is left out, since a script can put any text into an error's code.
const INFO_REQUESTS: [(&str, &[&str]); 2] = [
    ("INFO", &["info", "server", "clients", "replication", "cpu", "commandstats", "cluster"]),
    ("INFO of the store", &["info", "memory", "persistence", "stats", "keyspace", "ferricstore"]),
];

/// How to reach a server.
struct Address {
    /// Without a socket.
    process: Server,
    settings: Environment,
}

pub(super) fn start_sections(server: &Server, settings: Environment) -> Vec<Section> {
    let process = Server { pid: server.pid, socket: None, env: server.env.clone() };
    let address = Arc::new(Address { process, settings });
    let mut sections = Vec::new();
    for path in ["/health/live", "/health/ready", "/health/leader", "/metrics"] {
        let address = Arc::clone(&address);
        sections.push(Section::start(path, move || address.get(path).unwrap_or_else(unavailable)));
    }
    for (title, request) in INFO_REQUESTS {
        let address = Arc::clone(&address);
        let info = move || address.ask(request).map_or_else(unavailable, |it| redaction::info(&it));
        sections.push(Section::start(title, info));
    }
    sections
}

impl Address {
    /// The status and the body of an endpoint. The health port shows what a probe would get.
    fn get(&self, path: &str) -> Outcome<String> {
        let port = self.settings.value(table::get("health-port"))?.integer().unwrap_or_default();
        if port == 0 {
            return self.ask(&["get", path]);
        }
        let host = variables::own_host(&self.settings, &["health-bind", "bind"])?;
        let answer = health::ask(&host, port, path).map_err(|error| match error.kind() {
            std::io::ErrorKind::WouldBlock => "the server does not respond".to_owned(),
            _ => error.to_string(),
        })?;
        let (head, body) = answer.split_once("\r\n\r\n").ok_or("the response is not HTTP")?;
        Ok(format!("{}\n{body}", head.split(' ').nth(1).unwrap_or_default()))
    }

    /// Runs a command through the control socket.
    fn ask(&self, command: &[&str]) -> Outcome<String> {
        let process = &self.process;
        let token = process.variable(TOKEN).ok_or("run this as the server's user or as root")?;
        let again = process.variable("RELEASE_NODE").and_then(Server::named);
        // No other process may be sent the token.
        let socket = again.filter(|again| again.pid == process.pid).and_then(|again| again.socket);
        let socket = socket.ok_or("the server's control socket is not open")?;
        socket.set_timeout(TIMEOUT)?;
        let answer = socket.ask(token, command, MAX_ANSWER_BYTES);
        Ok(answer.ok_or("the server does not respond, or cannot answer this now")?)
    }
}
