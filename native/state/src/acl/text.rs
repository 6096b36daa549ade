//! Converts users to and from text, for a cluster's catalog.

use super::password::Password;
use super::rules::{RuleError, join_selectors};
use super::user::User;

/// The rule that adds this password by its hash; `None` for an empty one.
pub fn password_rule(plaintext: &[u8]) -> Option<Vec<u8>> {
    (!plaintext.is_empty()).then(|| Password::of(plaintext).rule().into_bytes())
}

/// The passwords of a user that needs none.
pub const NO_PASSWORD: &str = "nopass";
/// The passwords of a user that accepts none.
const NO_LOGIN: &str = "resetpass";

/// Parses a result of [`User::password_rules`] other than [`NO_PASSWORD`].
pub fn parse_password_rules(rules: &str) -> Option<Vec<Password>> {
    let hashes = rules.split(' ').filter(|rule| *rule != NO_LOGIN);
    hashes.map(|rule| Password::parse(rule.trim_start_matches('#').as_bytes())).collect()
}

impl User {
    /// The rules that give a user these passwords; never empty.
    pub(crate) fn password_rules(&self) -> String {
        match String::from_utf8_lossy(&self.rules_and_passwords().1) {
            rules if rules.is_empty() => NO_LOGIN.into(),
            rules => rules.into(),
        }
    }

    /// Makes these the only passwords. If the rules are invalid, none is accepted.
    pub(super) fn require_hashes(&mut self, rules: &str) {
        self.set_open(false);
        self.passwords = parse_password_rules(rules).unwrap_or_default();
    }

    /// The rules that `ACL LIST` shows.
    pub fn rules(&self) -> Vec<u8> {
        let mut text = Vec::new();
        self.describe(&mut text);
        text
    }

    /// The rules in two parts: all but the password rules, and the password rules.
    pub fn rules_and_passwords(&self) -> (Vec<u8>, Vec<u8>) {
        let mut without = self.clone();
        without.set_open(false);
        let hashes = self.passwords.iter().map(Password::rule);
        let passwords: Vec<_> = hashes.chain(self.open.then(|| "nopass".into())).collect();
        (without.rules(), passwords.join(" ").into_bytes())
    }

    /// Parses a user from its rules. If they are invalid, the user has no permissions.
    pub fn from_rules(name: &[u8], text: &[u8]) -> User {
        User::parse_rules(text).unwrap_or_else(|error| {
            log::error!("user {} is disabled: invalid rules: {error}", name.escape_ascii());
            User::new(false)
        })
    }

    fn parse_rules(text: &[u8]) -> Result<User, RuleError> {
        let words: Vec<&[u8]> = text.split(|byte| *byte == b' ').collect();
        let mut user = User::new(false);
        for rule in join_selectors(&words).map_err(|_| RuleError::Syntax)? {
            match user.apply(&rule, false) {
                // A newer node may name a command that this one does not have, and `%RW~* ~a` is
                // shown as `~* ~a`.
                Ok(()) | Err(RuleError::UnknownCommand | RuleError::AfterAllKeys) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(user)
    }
}
