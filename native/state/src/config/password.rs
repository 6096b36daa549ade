//! The settings line for the default user's passwords if the ACL file cannot keep them, because
//! it is not the server's to write, or because a startup option overrides it.
//!
//! `requirepass-hash OLD -> NEW` applies if that user would have the passwords `OLD`, or need none.
//! `requirepass-hash NEW` applies only in the second case. Release 0.3.0 skips the first form and
//! refuses to start with the second, so a rollback does not open the server either.

use std::fmt;

use super::Config;
use super::saved::{SEPARATOR, parse};
use crate::acl::{NO_PASSWORD, parse_password_rules, password_rule};

pub(super) const NAME: &str = "requirepass-hash";

/// A parsed line. Both fields are ACL rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SavedPassword {
    replaced: String,
    pub hashes: String,
}

impl SavedPassword {
    /// `None` if there is nothing to replace. A line never removes the need for a password.
    pub(super) fn new(replaced: String, hashes: String) -> Option<SavedPassword> {
        (hashes != replaced && hashes != NO_PASSWORD).then_some(SavedPassword { replaced, hashes })
    }

    /// What stands in for a hand-written `requirepass` line if that is lost.
    pub(super) fn of_plaintext(plaintext: &str) -> Option<SavedPassword> {
        let hash = String::from_utf8(password_rule(plaintext.as_bytes())?).ok()?;
        SavedPassword::new(NO_PASSWORD.into(), hash)
    }

    pub(super) fn parse(line: &str) -> Result<SavedPassword, &'static str> {
        let parts = parse(line).filter(|(.., hashes)| parse_password_rules(hashes).is_some());
        let (_, replaced, hashes) =
            parts.ok_or("the password's hash is invalid; remove the line")?;
        Ok(SavedPassword {
            replaced: replaced.unwrap_or(NO_PASSWORD).into(),
            hashes: hashes.into(),
        })
    }
}

impl fmt::Display for SavedPassword {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.replaced.as_str() {
            NO_PASSWORD => write!(f, "{NAME} {}", self.hashes),
            replaced => write!(f, "{NAME} {replaced}{SEPARATOR}{}", self.hashes),
        }
    }
}

impl Config {
    /// `requirepass` as ACL rules, which override the ACL file; empty if it is not set.
    pub fn required_password(&self) -> Vec<u8> {
        let hashes = self.password_hashes.read().clone();
        hashes
            .map(String::into_bytes)
            .or_else(|| password_rule(&self.password()))
            .unwrap_or_default()
    }

    pub(super) fn default_passwords(&self) -> String {
        self.acl.default().user().password_rules()
    }

    /// The line for the password that the settings file puts into effect. It has only hashes.
    pub fn password_line(&self) -> Option<String> {
        self.saved.lock().password.as_ref().map(ToString::to_string)
    }

    /// Applies an earlier [`Config::password_line`] at a start. Returns whether it has an effect.
    ///
    /// # Errors
    /// The line is invalid.
    pub fn recover_password(&self, line: &[u8]) -> Result<bool, String> {
        Ok(self.apply_saved_password(SavedPassword::parse(&String::from_utf8_lossy(line))?))
    }

    pub(super) fn apply_saved_password(&self, line: SavedPassword) -> bool {
        let applies = [NO_PASSWORD, &line.replaced].contains(&&*self.default_passwords());
        if applies {
            self.acl.set_password_hashes(&line.hashes);
            self.acl.mark_unchanged();
            self.remember_password(Vec::new());
            *self.password_hashes.write() = Some(line.hashes.clone());
            let mut saved = self.saved.lock();
            saved.passwords = self.default_passwords();
            saved.password = Some(line);
        } else if line.hashes == self.default_passwords() {
            // The next start may have the replaced password again.
            self.saved.lock().password = Some(line);
        }
        applies
    }
}
