//! A selector: commands, and the databases, keys and channels that they may access. A single
//! selector must allow the whole call.

use ferric_commands::Args;
use ferric_commands::table::{self, Begin, CommandEntry, Find, Flag, KeyAt, Keys};
use ferric_values::pattern::{self, is_option};

use super::command_set::Commands;
use super::databases::{DatabaseScope, Databases};
use super::denied::Denied;

/// The kinds of access to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Access {
    pub(super) read: bool,
    pub(super) write: bool,
}

impl Access {
    /// The access that a command needs to one of its keys. Checking only existence or length needs
    /// neither kind.
    fn of(key: &KeyAt) -> Access {
        let has = |flag| key.flags.contains(&flag);
        Access { read: has("access"), write: has("update") || has("insert") || has("delete") }
    }

    /// Whether this allows all that `other` does.
    fn covers(self, other: Access) -> bool {
        (self.read || !other.read) && (self.write || !other.write)
    }
}

/// Keys that may be read or written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KeyPattern {
    pub(super) access: Access,
    pub(super) glob: Box<[u8]>,
}

/// A set of command, key and channel permissions that apply together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selector {
    pub(super) commands: Commands,
    pub(super) databases: Databases,
    pub(super) all_keys: bool,
    pub(super) keys: Vec<KeyPattern>,
    pub(super) all_channels: bool,
    pub(super) channels: Vec<Box<[u8]>>,
}

impl Selector {
    /// Allows everything, or nothing. All databases are allowed until a rule names some.
    pub(super) fn new(all: bool) -> Selector {
        Selector {
            commands: Commands::new(all),
            databases: Databases::All,
            all_keys: all,
            keys: Vec::new(),
            all_channels: all,
            channels: Vec::new(),
        }
    }

    /// Whether the selector allows everything.
    pub(super) fn is_unrestricted(&self) -> bool {
        self.all_keys
            && self.all_channels
            && self.commands.are_all()
            && self.databases == Databases::All
    }

    /// Checks a call. `keys` caches its keys across selectors.
    pub(super) fn check(
        &self,
        entry: &CommandEntry,
        args: Args<'_>,
        scope: DatabaseScope,
        keys: &mut Option<Keys>,
    ) -> Result<(), Denied> {
        self.databases.check(entry, args, scope)?;
        self.check_in_any_database(entry, args, keys)
    }

    pub(super) fn check_in_any_database(
        &self,
        entry: &CommandEntry,
        args: Args<'_>,
        keys: &mut Option<Keys>,
    ) -> Result<(), Denied> {
        if !self.commands.allow(entry, args) && !entry.has(Flag::NoAuth) {
            return Err(Denied::Command);
        }
        if !self.all_keys {
            let keys = keys.get_or_insert_with(|| keys_of(entry, args));
            let denied = |key: &&KeyAt| !self.allows_key(args[key.position], Access::of(key));
            if let Some(key) = keys.iter().find(denied) {
                return Err(Denied::Key(key.position));
            }
        }
        if !self.all_channels {
            let (channels, is_pattern) = channels(entry, args);
            let denied = |channel: &&[u8]| !self.allows_channel(channel, is_pattern);
            if let Some(at) = channels.iter().position(denied) {
                return Err(Denied::Channel(1 + at));
            }
        }
        Ok(())
    }

    pub(super) fn allows_key(&self, name: &[u8], access: Access) -> bool {
        let allows = |key: &KeyPattern| {
            key.access.covers(access) && (*key.glob == *b"*" || pattern::matches(&key.glob, name))
        };
        self.all_keys || self.keys.iter().any(allows)
    }

    /// Whether this key may be read.
    pub(crate) fn reads_key(&self, name: &[u8]) -> bool {
        self.allows_key(name, Access { read: true, write: false })
    }

    /// Whether one pattern allows this access to every key that begins with `prefix`.
    pub(super) fn allows_prefix(&self, prefix: &[u8], access: Access) -> bool {
        let allows = |key: &KeyPattern| match key.glob.strip_suffix(b"*") {
            Some([]) => true,
            // After a backslash or an open bracket, the last character may be no wildcard.
            Some(start) if !start.ends_with(b"\\") && !start.contains(&b'[') => {
                pattern::matches(&key.glob, prefix)
            }
            _ => false,
        };
        self.all_keys || self.keys.iter().any(|key| key.access.covers(access) && allows(key))
    }

    /// Whether every key may be read.
    pub(super) fn reads_all_keys(&self) -> bool {
        self.all_keys || self.keys.iter().any(|key| key.access.read && *key.glob == *b"*")
    }

    /// Whether all channels may be used.
    pub fn allows_all_channels(&self) -> bool {
        self.all_channels
    }

    /// Whether a client may subscribe, or publish, to this channel; or subscribe to this pattern,
    /// which has to be allowed literally.
    pub(super) fn allows_channel(&self, name: &[u8], is_pattern: bool) -> bool {
        let allows =
            |glob: &[u8]| if is_pattern { glob == name } else { pattern::matches(glob, name) };
        self.all_channels || self.channels.iter().any(|glob| allows(glob))
    }

    /// Writes the key patterns, separated by spaces.
    pub fn describe_keys(&self, text: &mut Vec<u8>) {
        if self.all_keys {
            text.extend_from_slice(b"~*");
        }
        for (number, key) in self.keys.iter().enumerate() {
            if number > 0 {
                text.push(b' ');
            }
            text.extend_from_slice(match key.access {
                Access { write: false, .. } => b"%R~",
                Access { read: false, .. } => b"%W~",
                Access { .. } => b"~",
            });
            text.extend_from_slice(&key.glob);
        }
    }

    /// Writes the channel patterns, separated by spaces.
    pub fn describe_channels(&self, text: &mut Vec<u8>) {
        if self.all_channels {
            text.extend_from_slice(b"&*");
        }
        for (number, glob) in self.channels.iter().enumerate() {
            text.extend_from_slice(if number > 0 { b" &" } else { b"&" });
            text.extend_from_slice(glob);
        }
    }

    /// Writes the databases as ACL GETUSER shows them.
    pub fn describe_databases(&self, text: &mut Vec<u8>) {
        if self.databases != Databases::NONE {
            text.extend_from_slice(self.databases.rule().as_bytes());
        }
    }

    /// Writes the command rules.
    pub fn describe_commands(&self, text: &mut Vec<u8>) {
        self.commands.describe(text);
    }

    /// Writes the rules that recreate this selector.
    pub(super) fn describe(&self, text: &mut Vec<u8>) {
        self.describe_keys(text);
        if self.all_keys || !self.keys.is_empty() {
            text.push(b' ');
        }
        if !self.all_channels {
            text.extend_from_slice(b"resetchannels ");
        }
        self.describe_channels(text);
        if self.all_channels || !self.channels.is_empty() {
            text.push(b' ');
        }
        // Redis and earlier releases cannot read `alldbs`.
        if self.databases != Databases::All {
            text.extend_from_slice(self.databases.rule().as_bytes());
            text.push(b' ');
        }
        self.commands.describe(text);
    }
}

/// The keys of a call. Invalid arguments yield none, and the command reports the error.
fn keys_of(entry: &CommandEntry, args: Args<'_>) -> Keys {
    if entry.is(table::Trait::Wraps) {
        // The wrapped command is checked separately, so another selector may allow it.
        return Keys::new();
    }
    let mut keys = table::keys_of(entry, args).unwrap_or_default();
    for spec in entry.command.keys {
        let (Begin::Keyword(word, from @ 0..), Find::Range { last: 0, .. }) =
            (&spec.begin, &spec.find)
        else {
            continue;
        };
        // If such an option is repeated (GEORADIUS … STORE a STORE b), the key specification finds
        // the first key but the command uses the last.
        let mut at = *from as usize;
        while let Some([option, _]) = args.get(at..at + 2) {
            let is_given = is_option(option, word);
            if is_given {
                keys.push(KeyAt { position: at + 1, flags: spec.flags });
            }
            at += 1 + usize::from(is_given);
        }
    }
    keys
}

/// The channels that a command publishes or subscribes to, which are its first arguments, and
/// whether they are patterns. Unsubscribing is always allowed.
fn channels<'a>(entry: &CommandEntry, args: Args<'a>) -> (Args<'a>, bool) {
    match entry.full_name.as_str() {
        "publish" | "spublish" => (&args[1..2], false),
        "subscribe" | "ssubscribe" => (&args[1..], false),
        "psubscribe" => (&args[1..], true),
        _ => (&[], false),
    }
}
