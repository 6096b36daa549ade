//! Writes the ACL file, and makes up for one that has lost its default user.
//!
//! A file that was emptied or cut short looks like one that never defined that user. So the last
//! definition stays in effect until the file has another.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ferric_config::text;

use super::{Acl, DEFAULT, User, file};

/// The ACL file as it was last loaded or written.
#[derive(Default)]
pub(super) struct Saved {
    text: Vec<u8>,
    defines_default: bool,
    /// The last definition of the default user in the file, unless it allows everything.
    default: Option<User>,
    /// The users at that time. A command that changes one replaces its `Arc`.
    users: BTreeMap<Box<[u8]>, Arc<User>>,
}

impl Saved {
    /// `default` is the default user of `text`.
    pub(super) fn set_text(&mut self, text: &[u8], default: Option<&User>) {
        self.text = text.to_vec();
        self.defines_default = default.is_some();
        if let Some(user) = default {
            self.default = (!is_wide_open(user)).then(|| user.clone());
        }
    }
}

fn is_wide_open(user: &User) -> bool {
    user.needs_no_login() && user.is_unrestricted()
}

fn line(name: &[u8], user: &User) -> Vec<u8> {
    [b"user ", name, b" ", &user.rules(), b"\n"].concat()
}

impl Acl {
    /// Whether clients can do everything without a login.
    pub fn is_wide_open(&self) -> bool {
        is_wide_open(&self.default.user())
    }

    /// Whether the file or the startup options define the default user.
    pub fn defines_default(&self) -> bool {
        let is_given = self.given.lock().contains_key(DEFAULT);
        is_given || self.saved.lock().defines_default
    }

    /// The default user for a file that does not define it.
    pub(super) fn undefined_default(&self) -> User {
        self.saved.lock().default.clone().unwrap_or_else(User::unrestricted)
    }

    /// The file's last line for the default user, with hashed passwords, if it restricts clients.
    pub fn default_line(&self) -> Option<Vec<u8>> {
        self.saved.lock().default.as_ref().map(|user| line(DEFAULT, user))
    }

    /// Whether the file still has a user that has been deleted.
    pub fn has_deleted_saved_user(&self) -> bool {
        let saved = self.saved.lock().text.clone();
        let text = text::decode(&saved).unwrap_or_default();
        text.split(|byte| *byte == b'\n').any(|line| {
            let mut words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
            words.next() == Some(b"user") && words.next().is_some_and(|it| self.find(it).is_none())
        })
    }

    /// The text that was last loaded or written, with the default user if it has lost that.
    pub fn saved_text(&self) -> Vec<u8> {
        let saved = self.saved.lock();
        match saved.default.as_ref().filter(|_| !saved.defines_default) {
            Some(user) => {
                [&line(DEFAULT, user)[..], &text::decode(&saved.text).unwrap_or_default()].concat()
            }
            None => saved.text.clone(),
        }
    }

    /// Loads the users again at a start, with an earlier `copy` of the file. It replaces a missing
    /// file, and otherwise supplies only the default user. `password` is as for [`Acl::load`].
    ///
    /// # Errors
    /// The errors in the file or its copy, on one line.
    pub(crate) fn load_with_copy(&self, copy: &[u8], password: &[u8]) -> Result<(), String> {
        self.replace(copy, password)?;
        if self.file.exists() { self.load(password) } else { Ok(()) }
    }

    /// Makes [`Acl::save_changes`] skip the changes so far.
    pub(crate) fn mark_unchanged(&self) {
        let users = self.current();
        self.saved.lock().users = users;
    }

    fn current(&self) -> BTreeMap<Box<[u8]>, Arc<User>> {
        self.users.read().iter().map(|(name, account)| (name.clone(), account.user())).collect()
    }

    /// Writes all users to the ACL file.
    pub fn save(&self) -> std::io::Result<()> {
        let _changing = self.changing.lock();
        self.write(&self.to_text(), Some(&self.default.user()))
    }

    /// Replaces the lines of the users that commands have changed, and keeps all others.
    ///
    /// # Errors
    /// The file cannot be read or written, or has errors.
    pub fn save_changes(&self) -> Result<(), String> {
        let _changing = self.changing.lock();
        let now = self.current();
        let before = self.saved.lock().users.clone();
        let is_changed =
            |name: &&[u8]| now.get(*name).map(Arc::as_ptr) != before.get(*name).map(Arc::as_ptr);
        let changed: BTreeSet<&[u8]> =
            now.keys().chain(before.keys()).map(|name| &**name).filter(is_changed).collect();
        if changed.is_empty() {
            return Ok(());
        }
        let failed = |error| format!("{}: {error}", self.file.path().display());
        let old = self.file.read_if_present().map_err(failed)?.unwrap_or_else(|| self.saved_text());
        let mut new = Vec::new();
        for kept in text::decode(&old)?.split_inclusive(|byte| *byte == b'\n') {
            let mut words = kept.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
            if words.next() != Some(b"user") || words.next().is_none_or(|it| !changed.contains(it))
            {
                new.extend_from_slice(kept);
                new.extend((!kept.ends_with(b"\n")).then_some(b'\n'));
            }
        }
        new.extend(changed.iter().filter_map(|name| Some(line(name, now.get(*name)?))).flatten());
        let users = file::parse(self.file.path(), &new, self.open_channels())?;
        self.write(&new, users.get(DEFAULT)).map_err(failed)
    }

    fn write(&self, text: &[u8], default: Option<&User>) -> std::io::Result<()> {
        self.file.write(text)?;
        self.saved.lock().set_text(text, default);
        self.mark_unchanged();
        Ok(())
    }
}
