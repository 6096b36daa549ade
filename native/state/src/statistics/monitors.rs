//! MONITOR: clients that receive every command.
//!
//! A line is encoded once and put into each monitor's mailbox, so a monitor that does not read is
//! disconnected like a slow subscriber.

use std::fmt::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ferric_commands::Args;
use ferric_commands::table::{CommandEntry, Flag};
use ferric_runtime::sync::Mutex;

use super::observation::Observation;
use crate::base::redaction;
use crate::clients::output_limits::OutputLimit;
use crate::clients::{Client, Transport};
use crate::forward::mesh::{Interest, Mesh};

/// The clients in MONITOR mode.
#[derive(Default)]
pub struct Monitors {
    /// Their number, counting another node's as one. At 0, commands cost one atomic load.
    active: AtomicUsize,
    clients: Mutex<Vec<Arc<Client>>>,
    mesh: Arc<Mesh>,
}

impl Monitors {
    pub fn new(mesh: &Arc<Mesh>) -> Monitors {
        Monitors { mesh: Arc::clone(mesh), ..Monitors::default() }
    }

    /// Must be called when the monitors of any node have changed.
    pub fn recount(&self) {
        let clients = self.clients.lock();
        self.active.store(clients.len() + self.mesh.len(Interest::Monitor), Ordering::Relaxed);
    }

    /// Whether there is any monitor.
    #[inline]
    pub fn any(&self) -> bool {
        self.active.load(Ordering::Relaxed) > 0
    }

    fn add(&self, client: &Arc<Client>) {
        self.clients.lock().push(Arc::clone(client));
        self.mesh.note(Interest::Monitor, b"", 1);
        self.recount();
    }

    fn remove(&self, client: &Client) {
        self.clients.lock().retain(|other| other.id != client.id);
        self.mesh.note(Interest::Monitor, b"", -1);
        self.recount();
    }

    /// Sends a line to all monitors; see [`fn@line`].
    pub fn show(&self, line: &Arc<[u8]>, limit: OutputLimit, now_ms: u64) {
        self.mesh.show(line);
        self.show_here(line, limit, now_ms);
    }

    /// Sends a line to this node's monitors only.
    pub fn show_here(&self, line: &Arc<[u8]>, limit: OutputLimit, now_ms: u64) {
        for client in self.clients.lock().iter() {
            client.deliver(line, None, limit, || now_ms);
        }
    }
}

/// Keeps a client in MONITOR mode until dropped.
pub struct MonitorGuard {
    observation: Arc<Observation>,
    client: Arc<Client>,
}

impl MonitorGuard {
    pub fn new(observation: &Arc<Observation>, client: &Arc<Client>) -> MonitorGuard {
        observation.monitors.add(client);
        client.monitor.store(true, Ordering::Relaxed);
        MonitorGuard { observation: Arc::clone(observation), client: Arc::clone(client) }
    }
}

impl Drop for MonitorGuard {
    fn drop(&mut self) {
        self.client.monitor.store(false, Ordering::Relaxed);
        self.observation.monitors.remove(&self.client);
    }
}

/// Where a command comes from.
#[derive(Clone, Copy)]
pub enum Origin<'a> {
    Client(&'a Client),
    Script,
}

/// The line that monitors see for a command, as a reply; `None` for an administrative command.
pub fn line(
    origin: Origin<'_>,
    db: u16,
    entry: &CommandEntry,
    args: Args<'_>,
    now_us: u64,
) -> Option<Arc<[u8]>> {
    if entry.has(Flag::Admin) {
        return None;
    }
    let origin = match origin {
        Origin::Script => "lua".to_owned(),
        Origin::Client(client) if client.peer.transport == Transport::Unix => {
            format!("unix:{}", client.peer.local)
        }
        Origin::Client(client) => client.address(),
    };
    let (seconds, micros) = (now_us / 1_000_000, now_us % 1_000_000);
    let mut text = format!("+{seconds}.{micros:06} [{db} {origin}]");
    let secrets = redaction::secrets(entry, args);
    for (at, arg) in args.iter().enumerate() {
        text.push(' ');
        quote(&mut text, if secrets.contains(&at) { redaction::HIDDEN } else { arg });
    }
    text.push_str("\r\n");
    Some(text.into_bytes().into())
}

/// Writes bytes as a quoted C string.
fn quote(text: &mut String, bytes: &[u8]) {
    text.push('"');
    for &byte in bytes {
        match byte {
            b'"' | b'\\' => text.extend(['\\', char::from(byte)]),
            b'\n' => text.push_str("\\n"),
            b'\r' => text.push_str("\\r"),
            b'\t' => text.push_str("\\t"),
            0x07 => text.push_str("\\a"),
            0x08 => text.push_str("\\b"),
            b' '..=b'~' => text.push(char::from(byte)),
            // Writing to a String cannot fail.
            _ => drop(write!(text, "\\x{byte:02x}")),
        }
    }
    text.push('"');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_quoted_as_in_c() {
        let mut text = String::new();
        quote(&mut text, b"a \"\\\n\r\t\x07\x08\x00\x7f\xff~");
        assert_eq!(text, r#""a \"\\\n\r\t\a\b\x00\x7f\xff~""#);
    }
}
