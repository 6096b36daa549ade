//! A user's credentials and permissions.

use ferric_commands::Args;
use ferric_commands::table::{CommandEntry, lookup_full};

use super::databases::{DatabaseScope, Databases};
use super::denied::Denied;
use super::password::{Candidate, Password};
use super::rules::RuleError;
use super::selector::{Access, Selector};

/// A user's rules. They are never changed in place, so a check sees either all old or all new
/// rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// Whether the user can log in.
    pub enabled: bool,
    /// Any password is accepted (`nopass`).
    pub(super) open: bool,
    /// The `sanitize-payload` setting. It has no effect: RESTORE payloads are always checked.
    pub(super) sanitizes: Option<bool>,
    pub passwords: Vec<Password>,
    pub(super) root: Selector,
    pub(super) selectors: Vec<Selector>,
}

impl User {
    /// Creates a user without permissions, except for all channels if `channels` is set.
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

    /// Creates a user with all permissions and no password.
    pub(super) fn unrestricted() -> User {
        let root = Selector::new(true);
        User { enabled: true, open: true, root, ..User::new(true) }
    }

    /// Whether nothing has to be checked.
    pub(super) fn is_unrestricted(&self) -> bool {
        self.root.is_unrestricted()
    }

    /// Whether any client can log in as this user without a password.
    pub(crate) fn needs_no_login(&self) -> bool {
        self.enabled && self.open
    }

    /// Whether any selector is limited to some databases.
    pub fn has_database_rules(&self) -> bool {
        self.selectors().any(|selector| selector.databases != Databases::All)
    }

    /// Whether the command of this name may show the user what happens in a database. A selector
    /// counts only if it allows that command or some keys, because an empty one has all databases.
    pub fn observes_database(&self, command: &str, db: u16) -> bool {
        let counts = |selector: &Selector| {
            selector.all_keys
                || !selector.keys.is_empty()
                || lookup_full(command.as_bytes())
                    .is_some_and(|entry| selector.commands.allow_some_call(entry))
        };
        !self.has_database_rules()
            || self.selectors().any(|it| it.databases.contains(db) && counts(it))
    }

    /// Whether any password is accepted.
    pub fn is_open(&self) -> bool {
        self.open
    }

    /// Removes all passwords. Afterwards any password is accepted if `open`, and otherwise none.
    pub(super) fn set_open(&mut self, open: bool) {
        self.open = open;
        self.passwords.clear();
    }

    /// Makes this the only password. An empty one means that none is needed.
    pub(super) fn require(&mut self, plaintext: &[u8]) {
        self.set_open(plaintext.is_empty());
        if !plaintext.is_empty() {
            self.add_password(Password::of(plaintext));
        }
    }

    pub(super) fn add_password(&mut self, password: Password) {
        if !self.passwords.contains(&password) {
            self.passwords.push(password);
        }
        self.open = false;
    }

    /// Adds a password as an Argon2id hash, replacing its SHA-256 digest if present. Slow.
    pub(super) fn add_slowly(&mut self, plaintext: &[u8]) -> Result<(), RuleError> {
        let given = Candidate::new(plaintext);
        self.passwords.retain(|own| own.is_slow() || !own.is(&given));
        if !self.passwords.iter().any(|own| own.is(&given)) {
            self.passwords.push(Password::slow_of(plaintext).ok_or(RuleError::NotHashed)?);
        }
        self.open = false;
        Ok(())
    }

    /// Removes the passwords that match `should_remove`.
    pub(super) fn remove_password(
        &mut self,
        should_remove: impl Fn(&Password) -> bool,
    ) -> Result<(), RuleError> {
        let before = self.passwords.len();
        self.passwords.retain(|own| !should_remove(own));
        if self.passwords.len() == before { Err(RuleError::NoSuchPassword) } else { Ok(()) }
    }

    /// Whether this password is accepted without computing a slow hash.
    pub(super) fn admits_cached(&self, given: &Candidate<'_>) -> bool {
        self.enabled && (self.open || self.passwords.iter().any(|own| own.is_known(given)))
    }

    /// Whether this password is accepted. Takes equally long for an unknown user.
    pub(super) fn admits_slowly(user: Option<&User>, given: &Candidate<'_>) -> bool {
        let Some(user) = user.filter(|user| user.has_slow_password()) else {
            given.dummy_hash();
            return false;
        };
        user.passwords.iter().any(|own| own.is(given)) && user.enabled
    }

    /// The root selector (the rules outside parentheses), then the others.
    pub fn selectors(&self) -> impl Iterator<Item = &Selector> {
        std::iter::once(&self.root).chain(&self.selectors)
    }

    /// Checks a call against all selectors. If all deny it, returns the denial of the selector that
    /// got furthest through the keys and channels.
    pub fn check(
        &self,
        entry: &CommandEntry,
        args: Args<'_>,
        scope: DatabaseScope,
    ) -> Result<(), Denied> {
        let (mut keys, mut denied) = (None, Denied::Database(0));
        for selector in self.selectors() {
            match selector.check(entry, args, scope, &mut keys) {
                Ok(()) => return Ok(()),
                Err(by_this) => denied = denied.max(by_this),
            }
        }
        Err(denied)
    }

    /// Whether the call is allowed, apart from the rules for databases.
    pub(crate) fn may_call(&self, entry: &CommandEntry, args: Args<'_>) -> bool {
        let mut keys = None;
        self.selectors().any(|it| it.check_in_any_database(entry, args, &mut keys).is_ok())
    }

    /// Whether a selector allows the command, for whichever keys.
    pub(crate) fn has_command(&self, entry: &CommandEntry) -> bool {
        self.selectors().any(|selector| selector.commands.allow(entry, &[]))
    }

    /// Whether the user could log in and run some call of this command.
    pub(crate) fn may_open(&self, entry: &CommandEntry, scope: DatabaseScope) -> bool {
        let allows = |it: &Selector| {
            it.commands.allow_some_call(entry) && it.databases.check(entry, &[], scope).is_ok()
        };
        self.enabled && self.selectors().any(allows)
    }

    /// The stored form of a password that has just been accepted.
    pub fn accepted_password(&self, plaintext: &[u8]) -> Option<Password> {
        let given = Candidate::new(plaintext);
        self.passwords.iter().find(|own| own.is_known(&given)).cloned()
    }

    /// Whether a selector allows the command and reading every key besides.
    pub fn reads_all_keys(
        &self,
        entry: &CommandEntry,
        args: Args<'_>,
        scope: DatabaseScope,
    ) -> bool {
        let mut keys = None;
        self.selectors().any(|selector| {
            selector.reads_all_keys() && selector.check(entry, args, scope, &mut keys).is_ok()
        })
    }

    /// Whether a selector allows the command, and reading every key with one of the prefixes. With
    /// `write`, it must allow writing them too.
    pub fn allows_prefixes(
        &self,
        entry: &CommandEntry,
        args: Args<'_>,
        scope: DatabaseScope,
        prefixes: &[Vec<u8>],
        write: bool,
    ) -> bool {
        self.selectors().any(|selector| {
            prefixes.iter().all(|it| selector.allows_prefix(it, Access { read: true, write }))
                && selector.check(entry, args, scope, &mut None).is_ok()
        })
    }

    /// Whether one selector allows the command, and also reading or else writing a further key.
    pub fn allows_further_key(
        &self,
        (entry, args): (&CommandEntry, Args<'_>),
        scope: DatabaseScope,
        key: &[u8],
        write: bool,
    ) -> bool {
        self.selectors().any(|selector| {
            selector.allows_key(key, Access { read: !write, write })
                && selector.check(entry, args, scope, &mut None).is_ok()
        })
    }

    /// For a command that finds its own keys: returns a predicate for the databases and keys that
    /// are readable under a selector that also allows the command.
    pub fn key_filter<'u>(
        &'u self,
        entry: &CommandEntry,
        args: Args<'_>,
        scope: DatabaseScope,
    ) -> impl Fn(u16, Option<&[u8]>) -> bool + use<'u> {
        let allows = |selector: &&Selector| selector.check(entry, args, scope, &mut None).is_ok();
        let selectors: Vec<_> = self.selectors().filter(allows).collect();
        move |db, key| {
            selectors
                .iter()
                .any(|it| it.databases.contains(db) && key.is_none_or(|key| it.reads_key(key)))
        }
    }

    /// Whether the user may use a channel or subscribe to a channel pattern.
    pub fn allows_channel(&self, name: &[u8], is_pattern: bool) -> bool {
        self.selectors().any(|selector| selector.allows_channel(name, is_pattern))
    }

    /// Whether any password is stored as an Argon2id hash.
    pub(super) fn has_slow_password(&self) -> bool {
        self.passwords.iter().any(Password::is_slow)
    }

    pub fn passwords(&self) -> &[Password] {
        &self.passwords
    }

    /// The flags as ACL GETUSER shows them.
    pub fn flags(&self) -> impl Iterator<Item = &'static str> {
        let sanitizes = self
            .sanitizes
            .map(|yes| if yes { "sanitize-payload" } else { "skip-sanitize-payload" });
        let state = if self.enabled { "on" } else { "off" };
        [Some(state), self.open.then_some("nopass"), sanitizes].into_iter().flatten()
    }

    /// Writes the rules that recreate this user, as ACL LIST shows them.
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
