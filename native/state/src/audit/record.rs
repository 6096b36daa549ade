//! The kinds of events, and the fields of their lines.

use std::sync::atomic::Ordering::Relaxed;

use ferric_commands::Args;
use ferric_commands::table::CommandEntry;

use super::arguments::{self, quoted};
use crate::acl::User;
use crate::acl::tokens::{id_of_key, is_token, key_of};
use crate::base::clock::wall_clock_us;
use crate::clients::Client;

/// Each class has its own room in the queue.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Class {
    Effect,
    Login,
    /// Has changed nothing, and may come from anyone.
    Attempt,
}

/// Who has done what. Events are limited per source.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Source {
    pub(super) class: Class,
    pub(super) verb: &'static str,
    /// A command's name in the table, or what has been denied.
    pub(super) subject: &'static str,
    user: String,
    /// Without the port, which each connection changes.
    host: String,
}

/// How a command has ended.
#[derive(Clone, Copy)]
pub enum CommandOutcome<'r> {
    /// With this encoded reply.
    Succeeded(&'r [u8]),
    /// With this error line, without its `-`.
    Failed(&'r [u8]),
    /// It has begun, and may have had its effect.
    Unknown,
}

/// An event that has yet to be queued.
pub struct Record {
    pub(super) source: Source,
    pub(super) time_ms: u64,
    /// How many events it stands for.
    pub(super) count: u64,
    /// In these three, each word begins with a space.
    object: String,
    fields: String,
    outcome: String,
}

impl Record {
    fn new(
        class: Class,
        verb: &'static str,
        subject: &'static str,
        object: String,
        user: &[u8],
        client: &Client,
    ) -> Record {
        let address = client.address();
        let host = address.rsplit_once(':').map_or(&*address, |(host, _port)| host).to_owned();
        let is_sentinel = client.is_sentinel.load(Relaxed);
        let class = if is_sentinel { Class::Attempt } else { class };
        let port = if is_sentinel { " port=sentinel" } else { "" };
        Record {
            source: Source { class, verb, subject, user: quoted(user), host },
            time_ms: wall_clock_us() / 1000,
            count: 1,
            object,
            fields: format!(" client={} addr={address}{port}", client.id),
            outcome: String::new(),
        }
    }

    /// An event of the user that the client is logged in as.
    fn of(
        class: Class,
        verb: &'static str,
        subject: &'static str,
        object: String,
        client: &Client,
    ) -> Record {
        let mut record =
            Record::new(class, verb, subject, object, client.account.load().name(), client);
        if let Some(token) = &client.credential.lock().token {
            record.add_field("token", &id_of_key(&key_of(token)));
        }
        record
    }

    /// A failed login, or a denial by the user's rules.
    pub fn denial(what: &'static str, object: &[u8], user: &[u8], client: &Client) -> Record {
        Record::new(Class::Attempt, "denied", what, format!(" {}", quoted(object)), user, client)
    }

    /// The client's current login.
    pub fn login(client: &Client) -> Record {
        let mut record = Record::of(Class::Login, "accepted", "login", String::new(), client);
        let has_token = client.credential.lock().token.is_some();
        record.add_field("auth", if has_token { "token" } else { "password" });
        record
    }

    /// A user's new rules, or its removal, by a command that does not name them.
    pub fn change_of_user(name: &[u8], user: Option<&User>, client: &Client) -> Record {
        let verb = if user.is_some() { "changed" } else { "removed" };
        let rules = user.map(User::rules).unwrap_or_default();
        Record::of(Class::Effect, verb, "user", arguments::of_user(name, &rules), client)
    }

    /// A command that has run.
    pub fn command(
        entry: &'static CommandEntry,
        args: Args<'_>,
        outcome: CommandOutcome<'_>,
        client: &Client,
    ) -> Record {
        let is_valid = matches!(outcome, CommandOutcome::Succeeded(_));
        let (object, has_secrets) = arguments::of_command(entry, args, is_valid);
        let (class, verb, outcome) = match outcome {
            CommandOutcome::Succeeded(reply) => (Class::Effect, "ran", success(reply)),
            CommandOutcome::Unknown => (Class::Effect, "ran", UNKNOWN.into()),
            CommandOutcome::Failed(text) => {
                // An error may repeat an argument, so only its code is always safe.
                let mut parts = text.split(|byte| has_secrets && *byte == b' ');
                let error = quoted(parts.next().unwrap_or_default().trim_ascii_end());
                (Class::Attempt, "failed", format!(" outcome=error error={error}"))
            }
        };
        let mut record = Record::of(class, verb, &entry.full_name, object, client);
        record.add_field("db", &client.db.load(Relaxed).to_string());
        Record { outcome, ..record }
    }

    /// Adds a field whose value needs no quotes.
    pub fn add_field(&mut self, name: &str, value: &str) {
        self.fields.extend([" ", name, "=", value]);
    }

    pub(super) fn with_unknown_outcome(self) -> Record {
        Record { outcome: UNKNOWN.into(), ..self }
    }

    /// Without all that distinguishes it from the other events of its source.
    pub(super) fn summarized(self) -> Record {
        let fields = format!(" client=0 addr={}:0", self.source.host);
        Record { object: " (various)".into(), fields, outcome: String::new(), ..self }
    }

    /// The line, without its time and count.
    pub(super) fn text(&self) -> String {
        let Record { source: Source { verb, subject, user, .. }, object, fields, outcome, .. } =
            self;
        format!("{verb} {}{object} user={user}{fields}{outcome}", subject.replace('|', " "))
    }
}

const UNKNOWN: &str = " outcome=unknown";

/// The fields for a reply. A number tells how much has changed, and a new token is shown by its ID.
fn success(reply: &[u8]) -> String {
    let last_line = || reply.splitn(2, |byte| *byte == b'\n').last().unwrap_or_default();
    let result = match reply {
        [b':', digits @ ..] => digits.trim_ascii_end().escape_ascii().to_string(),
        [b'$', ..] if is_token(last_line().trim_ascii_end()) => {
            id_of_key(&key_of(last_line().trim_ascii_end()))
        }
        _ => return " outcome=ok".into(),
    };
    format!(" outcome=ok result={result}")
}
