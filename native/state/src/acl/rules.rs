//! Parses the rules of ACL SETUSER and the ACL file.

use std::fmt;

use ferric_commands::table::{lookup, lookup_full};
use ferric_values::pattern::is_option;

use super::absent::is_absent;
use super::command_set::{CATEGORIES, Commands, Subject};
use super::databases::Databases;
use super::password::{Candidate, Password};
use super::selector::{Access, KeyPattern, Selector};
use super::user::User;

/// An invalid rule, with Redis's error texts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RuleError {
    Syntax,
    UnknownCommand,
    ArgumentOfSubcommand,
    AfterAllKeys,
    AfterAllChannels,
    NoSuchPassword,
    NotADigest,
    NotHashed,
    DatabaseOutOfRange,
}

impl fmt::Display for RuleError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            RuleError::Syntax => "Syntax error",
            RuleError::UnknownCommand => "Unknown command or category name in ACL",
            RuleError::ArgumentOfSubcommand => {
                "Allowing first-arg of a subcommand is not supported"
            }
            RuleError::AfterAllKeys => {
                "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does \
                 not have any effect. Try 'resetkeys' to start with an empty list of patterns"
            }
            RuleError::AfterAllChannels => {
                "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and \
                 does not have any effect. Try 'resetchannels' to start with an empty list of \
                 channels"
            }
            RuleError::NoSuchPassword => {
                "The password you are trying to remove from the user does not exist"
            }
            RuleError::NotADigest => {
                "The password hash must be exactly 64 characters and contain only lowercase \
                 hexadecimal characters"
            }
RuleError::DatabaseOutOfRange => "The provided database ID is out of range",
RuleError::NotHashed => "Cannot generate random bytes to hash the password",
        })
    }
}

impl User {
    /// Applies a rule. With `open`, new selectors allow all channels (`acl-pubsub-default`).
    /// Removing a password by its text is slow if the user has Argon2id hashes.
    pub(super) fn apply(&mut self, rule: &[u8], open: bool) -> Result<(), RuleError> {
        let is = |name| is_option(rule, name);
        match rule {
            [] => {}
            _ if is("on") => self.enabled = true,
            _ if is("off") => self.enabled = false,
            _ if is("sanitize-payload") => self.sanitizes = Some(true),
            _ if is("skip-sanitize-payload") => self.sanitizes = Some(false),
            _ if is("nopass") => self.set_open(true),
            _ if is("resetpass") => self.set_open(false),
            _ if is("clearselectors") => self.selectors.clear(),
            _ if is("reset") => {
                *self = User { sanitizes: Some(true), ..User::new(open) };
            }
            [b'>', word @ ..] => self.add_password(Password::of(word)),
            [b'#', digits @ ..] => self.add_password(digest(digits)?),
            [b'$', ..] => self.add_password(digest(rule)?),
            [b'<', word @ ..] => self.remove_password(|own| own.is(&Candidate::new(word)))?,
            [b'!', digits @ ..] => {
                let password = digest(digits)?;
                self.remove_password(|own| *own == password)?;
            }
            [b'(', rules @ .., b')'] => {
                let mut selector = Selector::new(false);
                selector.all_channels = open;
                for rule in rules.split(u8::is_ascii_whitespace).filter(|rule| !rule.is_empty()) {
                    // In the ACL file this would end the selector too early.
                    if rule.ends_with(b")") {
                        return Err(RuleError::Syntax);
                    }
                    selector.apply(rule)?;
                }
                self.selectors.push(selector);
            }
            _ => self.root.apply(rule)?,
        }
        Ok(())
    }
}

fn digest(digits: &[u8]) -> Result<Password, RuleError> {
    Password::parse(digits).ok_or(RuleError::NotADigest)
}

impl Selector {
    fn apply(&mut self, rule: &[u8]) -> Result<(), RuleError> {
        let is = |name| is_option(rule, name);
        match rule {
            _ if is("allkeys") || is("~*") => self.set_all_keys(true),
            _ if is("resetkeys") => self.set_all_keys(false),
            _ if is("allchannels") || is("&*") => self.set_all_channels(true),
            _ if is("resetchannels") => self.set_all_channels(false),
            _ if is("allcommands") || is("+@all") => self.commands = Commands::new(true),
            _ if is("nocommands") || is("-@all") => self.commands = Commands::new(false),
            _ if is("alldbs") => self.databases = Databases::All,
            _ if is("resetdbs") => self.databases = Databases::NONE,
            [b'd' | b'D', b'b' | b'B', b'=', list @ ..] => self.databases = Databases::parse(list)?,
            [b'-', name @ ..] if is_absent(name) => {}
            [b'~', glob @ ..] => self.add_keys(Access { read: true, write: true }, glob)?,
            [b'%', rest @ ..] => {
                let (access, glob) = access(rest).ok_or(RuleError::Syntax)?;
                self.add_keys(access, glob)?;
            }
            [b'&', glob @ ..] => self.add_channels(glob)?,
            [sign @ (b'+' | b'-'), b'@', name @ ..] => {
                let known = CATEGORIES.iter().find(|category| is_option(name, category));
                let category = known.ok_or(RuleError::UnknownCommand)?;
                self.commands.put(*sign == b'+', Subject::Category(category));
            }
            [b'+', name @ ..] if name.contains(&b'|') => self.allow_part(name)?,
            [sign @ (b'+' | b'-'), name @ ..] => {
                let entry = lookup_full(name).ok_or(RuleError::UnknownCommand)?;
                self.commands.put(*sign == b'+', Subject::Command(entry.index));
            }
            _ => return Err(RuleError::Syntax),
        }
        Ok(())
    }

    fn set_all_keys(&mut self, all: bool) {
        self.all_keys = all;
        self.keys.clear();
    }

    fn set_all_channels(&mut self, all: bool) {
        self.all_channels = all;
        self.channels.clear();
    }

    fn add_keys(&mut self, access: Access, glob: &[u8]) -> Result<(), RuleError> {
        if self.all_keys {
            return Err(RuleError::AfterAllKeys);
        }
        if !is_word(glob) {
            return Err(RuleError::Syntax);
        }
        match self.keys.iter_mut().find(|key| *key.glob == *glob) {
            Some(key) => {
                key.access.read |= access.read;
                key.access.write |= access.write;
            }
            None => self.keys.push(KeyPattern { access, glob: glob.into() }),
        }
        Ok(())
    }

    fn add_channels(&mut self, glob: &[u8]) -> Result<(), RuleError> {
        if self.all_channels {
            return Err(RuleError::AfterAllChannels);
        }
        if !is_word(glob) {
            return Err(RuleError::Syntax);
        }
        if !self.channels.iter().any(|known| **known == *glob) {
            self.channels.push(glob.into());
        }
        Ok(())
    }

    /// `command|subcommand`, or `command|argument` of a command without subcommands.
    fn allow_part(&mut self, name: &[u8]) -> Result<(), RuleError> {
        let bar = name.iter().rposition(|&byte| byte == b'|').ok_or(RuleError::Syntax)?;
        let (command, part) = (&name[..bar], &name[bar + 1..]);
        let entry = lookup_full(command).ok_or(RuleError::UnknownCommand)?;
        if lookup(command).is_none() {
            return Err(RuleError::ArgumentOfSubcommand);
        }
        if !is_word(part) || part.is_empty() {
            return Err(RuleError::Syntax);
        }
        if entry.subcommands().is_empty() {
            self.commands.allow_with(entry, part);
        } else {
            let entry = entry.subcommand(part).ok_or(RuleError::UnknownCommand)?;
            self.commands.put(true, Subject::Command(entry.index));
        }
        Ok(())
    }
}

/// Parses the access mode between `%` and `~` (R, W or both) and the pattern after it.
fn access(rule: &[u8]) -> Option<(Access, &[u8])> {
    let tilde = rule.iter().position(|&byte| byte == b'~')?;
    let access = match rule[..tilde].to_ascii_uppercase().as_slice() {
        b"R" => Access { read: true, write: false },
        b"W" => Access { read: false, write: true },
        b"RW" | b"WR" => Access { read: true, write: true },
        _ => return None,
    };
    Some((access, &rule[tilde + 1..]))
}

/// Whether a name can appear in a space-separated list of rules.
pub fn is_word(name: &[u8]) -> bool {
    // Redis uses C's `isspace`, which includes the vertical tab.
    !name.iter().any(|byte| matches!(byte, 0 | b'\t'..=b'\r' | b' '))
}

/// Joins selectors that span several arguments: `(~a`, `+get)`.
///
/// # Errors
/// The first argument of an unterminated selector.
pub(crate) fn join_selectors<'a>(words: &[&'a [u8]]) -> Result<Vec<Vec<u8>>, &'a [u8]> {
    let mut joined: Vec<Vec<u8>> = Vec::with_capacity(words.len());
    let mut open: Option<&[u8]> = None;
    for &word in words {
        match joined.last_mut() {
            Some(selector) if open.is_some() => {
                selector.push(b' ');
                selector.extend_from_slice(word);
            }
            _ => {
                joined.push(word.to_vec());
                open = word.starts_with(b"(").then_some(word);
            }
        }
        if word.ends_with(b")") {
            open = None;
        }
    }
    open.map_or(Ok(joined), Err)
}
