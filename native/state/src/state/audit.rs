//! Audit events: ACL denials and administrative commands.
//!
//! Events are queued here until the host takes them and writes them to the configured destination.
//! They never contain passwords.

use std::collections::VecDeque;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use ferric_commands::Args;
use ferric_commands::table::{CommandEntry, Flag, Trait};
use ferric_runtime::sync::Mutex;

use crate::base::clock::wall_clock_us;
use crate::base::redaction::secrets;
use crate::state::clients::{Client, Transport};

/// Maximum number of queued events. Further ones are only counted, so that a client cannot fill a
/// disk with them.
pub const MAX_QUEUED_EVENTS: usize = 1_000;
/// Maximum bytes shown of a command's arguments.
const MAX_SHOWN_BYTES: usize = 200;

/// The queue of audit events.
#[derive(Default)]
pub struct Audit {
    on: AtomicBool,
    waiting: Mutex<EventQueue>,
}

#[derive(Default)]
struct EventQueue {
    events: VecDeque<Event>,
    dropped: u64,
}

/// An audit event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Unix time in milliseconds.
    pub time_ms: u64,
    /// One line of printable text.
    pub text: String,
}

impl Audit {
    /// Whether auditing is enabled.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.on.load(Relaxed)
    }

    /// Starts recording events.
    pub fn turn_on(&self) {
        self.on.store(true, Relaxed);
    }

    /// The events since the last call, in order.
    pub fn take(&self) -> Vec<Event> {
        let EventQueue { events, dropped } = std::mem::take(&mut *self.waiting.lock());
        let mut events = Vec::from(events);
        if dropped > 0 {
            let text =
                format!("{dropped} further events were dropped because the audit buffer was full");
            events.push(Event { time_ms: wall_clock_us() / 1000, text });
        }
        events
    }

    /// Records an ACL denial.
    #[cold]
    pub(crate) fn denied(&self, what: &str, object: &[u8], user: &[u8], client: &Client) {
        let object = object[..object.len().min(MAX_SHOWN_BYTES)].escape_ascii();
        self.note(format!("denied {what} \"{object}\""), user, client);
    }

    /// Records a command if it is administrative or wipes data.
    #[cold]
    pub fn ran(&self, entry: &CommandEntry, args: Args<'_>, client: &Client) {
        let (entry, args) = ferric_commands::table::wrapped(entry, args).unwrap_or((entry, args));
        // The server runs this itself, several times a second.
        let is_own = || {
            client.peer.transport == Transport::Embedded
                && entry.full_name == "ferricstore.consumer|replica"
        };
        if entry.is(Trait::Wipes) || entry.has(Flag::Admin) && !is_own() {
            let user = client.account.load();
            self.note(format!("ran {}", shown(entry, args)), user.name(), client);
        }
    }

    fn note(&self, what: String, user: &[u8], client: &Client) {
        let user = user[..user.len().min(MAX_SHOWN_BYTES)].escape_ascii();
        let text = format!("{what} user=\"{user}\" client={} addr={}", client.id, client.address());
        let event = Event { time_ms: wall_clock_us() / 1000, text };
        let mut waiting = self.waiting.lock();
        if waiting.events.len() < MAX_QUEUED_EVENTS {
            waiting.events.push_back(event);
        } else {
            waiting.dropped += 1;
        }
    }
}

/// Formats a command with its secret arguments omitted.
fn shown(entry: &CommandEntry, args: Args<'_>) -> String {
    let name = &entry.full_name;
    let argv = args.get(1 + usize::from(name.contains('|'))..).unwrap_or_default();
    let secrets = secrets(entry, args);
    let (shown, hidden): (Vec<&[u8]>, bool) = match name.as_str() {
        "acl|setuser" => (argv[..1].to_vec(), argv.len() > 1),
        // Only the parameter names.
        "config|set" => (argv.iter().copied().step_by(2).collect(), true),
        _ => {
            let first = args.len() - argv.len();
            let open = (first..args.len()).filter(|at| !secrets.contains(at));
            (open.map(|at| args[at]).collect(), !secrets.is_empty())
        }
    };
    let mut text = name.replace('|', " ");
    for word in shown {
        let remaining = MAX_SHOWN_BYTES.saturating_sub(text.len());
        text.push_str(&format!(" \"{}\"", word[..word.len().min(remaining)].escape_ascii()));
        if word.len() > remaining {
            return text + " …";
        }
    }
    if hidden { text + " (redacted)" } else { text }
}
