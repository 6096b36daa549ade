//! A user: how to become it, and what it may do.

use ferric_commands::Args;
use ferric_commands::table::CommandEntry;

use super::denied::Denied;
use super::password::{Given, Password};
use super::rules::RuleError;
use super::selector::Selector;

/// A user's rules. They are never changed in place: who is checking sees all of them, or all of their successors.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct User {
    /// Whether one can log in.
    pub(super) enabled: bool,
    /// Any password will do.
    pub(super) open: bool,
    /// What was said about the payloads of RESTORE, which are always checked here.
    pub(super) sanitizes: Option<bool>,
    pub(super) passwords: Vec<Password>,
    pub(super) root: Selector,
    pub(super) selectors: Vec<Selector>,
}

impl User {
    /// One that can do nothing yet but, if `channels` says so, use any channel.
    pub(super) fn new(channels: bool) -> User {
        let mut root = Selector::new(false);
        root.all_channels = channels;
        User {
            enabled: false,
            open: false,
            sanitizes: None,
            passwords: Vec::new(),
            root,
            selectors: Vec::new(),
        }
    }

    /// One that can do everything and needs no password.
    pub(super) fn unrestricted() -> User {
        let root = Selector::new(true);
        User { enabled: true, open: true, root, ..User::new(true) }
    }

    /// Whether nothing has to be checked.
    pub(super) fn is_unrestricted(&self) -> bool {
        self.root.is_unrestricted()
    }

    /// Whether everybody becomes this user without a word.
    pub(crate) fn is_for_everybody(&self) -> bool {
        self.enabled && self.open
    }

    /// Whether any password will do.
    pub(crate) fn is_open(&self) -> bool {
        self.open
    }

    /// Forgets the passwords: any will do from now on, or none.
    pub(super) fn set_open(&mut self, open: bool) {
        self.open = open;
        self.passwords.clear();
    }

    /// Makes this the only password; an empty one says that none is needed.
    pub(super) fn require(&mut self, word: &[u8]) {
        self.set_open(word.is_empty());
        if !word.is_empty() {
            self.add_password(Password::of(word));
        }
    }

    pub(super) fn add_password(&mut self, password: Password) {
        if !self.passwords.contains(&password) {
            self.passwords.push(password);
        }
        self.open = false;
    }

    /// Adds the Argon2id of a password, in the place of its SHA-256 if that is there. Takes long.
    pub(super) fn add_slowly(&mut self, word: &[u8]) -> Result<(), RuleError> {
        let given = Given::new(word);
        self.passwords.retain(|own| own.is_slow() || !own.is(&given));
        if !self.passwords.iter().any(|own| own.is(&given)) {
            self.passwords.push(Password::slow_of(word).ok_or(RuleError::NotHashed)?);
        }
        self.open = false;
        Ok(())
    }

    /// Removes those that `is_meant`.
    pub(super) fn remove_password(
        &mut self,
        is_meant: impl Fn(&Password) -> bool,
    ) -> Result<(), RuleError> {
        let before = self.passwords.len();
        self.passwords.retain(|own| !is_meant(own));
        if self.passwords.len() == before { Err(RuleError::NoSuchPassword) } else { Ok(()) }
    }

    /// Whether one can log in with this password, as far as that is known at once.
    pub(super) fn admits_at_once(&self, given: &Given<'_>) -> bool {
        self.enabled && (self.open || self.passwords.iter().any(|own| own.is_known(given)))
    }

    /// Whether one can log in with this password. Takes as long for a name that nobody has.
    pub(super) fn admits_slowly(user: Option<&User>, given: &Given<'_>) -> bool {
        let Some(user) = user.filter(|user| user.has_slow_password()) else {
            given.hash_in_vain();
            return false;
        };
        user.passwords.iter().any(|own| own.is(given)) && user.enabled
    }

    /// The selectors: that of the rules outside of parentheses, then the others.
    pub(crate) fn selectors(&self) -> impl Iterator<Item = &Selector> {
        std::iter::once(&self.root).chain(&self.selectors)
    }

    /// Whether it may run a command with these words. If not, what is denied: the furthest of the keys and channels at
    /// which a selector ended.
    pub(crate) fn check(&self, entry: &CommandEntry, args: Args<'_>) -> Result<(), Denied> {
        let (mut keys, mut denied) = (None, Denied::Command);
        for selector in self.selectors() {
            match selector.check(entry, args, &mut keys) {
                Ok(()) => return Ok(()),
                Err(by_this) => denied = denied.max(by_this),
            }
        }
        Err(denied)
    }

    /// Whether a selector allows the command and reading every key besides.
    pub(crate) fn reads_all_keys(&self, entry: &CommandEntry, args: Args<'_>) -> bool {
        let mut keys = None;
        self.selectors().any(|selector| {
            selector.reads_all_keys() && selector.check(entry, args, &mut keys).is_ok()
        })
    }

    /// For a command that finds its keys itself: tells whether a selector that allows the command
    /// also allows reading a key.
    pub(crate) fn key_filter<'u>(
        &'u self,
        entry: &CommandEntry,
        args: Args<'_>,
    ) -> impl Fn(&[u8]) -> bool + use<'u> {
        let allows = |selector: &&Selector| selector.check(entry, args, &mut None).is_ok();
        let selectors: Vec<_> = self.selectors().filter(allows).collect();
        move |key| selectors.iter().any(|selector| selector.reads_key(key))
    }

    /// Whether it may use a channel, or subscribe to a pattern of them.
    pub(crate) fn allows_channel(&self, name: &[u8], is_pattern: bool) -> bool {
        self.selectors().any(|selector| selector.allows_channel(name, is_pattern))
    }

    /// Whether one of the passwords is kept as its Argon2id.
    pub(super) fn has_slow_password(&self) -> bool {
        self.passwords.iter().any(Password::is_slow)
    }

    /// The passwords.
    pub(crate) fn passwords(&self) -> &[Password] {
        &self.passwords
    }

    /// The flags as ACL GETUSER shows them.
    pub(crate) fn flags(&self) -> impl Iterator<Item = &'static str> {
        let sanitizes = self
            .sanitizes
            .map(|yes| if yes { "sanitize-payload" } else { "skip-sanitize-payload" });
        let state = if self.enabled { "on" } else { "off" };
        [Some(state), self.open.then_some("nopass"), sanitizes].into_iter().flatten()
    }

    /// The rules that make this user of a new one, as ACL LIST shows them.
    pub(super) fn describe(&self, text: &mut Vec<u8>) {
        for flag in self.flags() {
            text.extend_from_slice(flag.as_bytes());
            text.push(b' ');
        }
        for password in &self.passwords {
            text.extend_from_slice(password.rule().as_bytes());
            text.push(b' ');
        }
        self.root.describe(text);
        for selector in &self.selectors {
            text.extend_from_slice(b" (");
            selector.describe(text);
            text.push(b')');
        }
    }
}
