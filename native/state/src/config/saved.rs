//! Reads the settings file, in which CONFIG REWRITE saves runtime changes for the next start.
//!
//! A line gives a parameter's value at startup and its new value: `maxclients 10000 -> 500`. It
//! applies only while the server is started with the first value, because a changed environment
//! variable is the more recent decision. A hand-written line, `maxclients 500`, always applies.

use std::path::PathBuf;
use std::sync::Arc;

use ferric_config::{Access, table, text};

use super::Config;
use super::password::{self, SavedPassword};
use crate::acl::{File, open_users};
use crate::base::options::ServerOptions;

/// Separates the old value from the new one.
pub(super) const SEPARATOR: &str = " -> ";

/// The settings file as it was last applied or written.
#[derive(Default)]
pub(super) struct Saved {
    pub text: Vec<u8>,
    /// The values of the mutable parameters at that time.
    pub values: Vec<(&'static str, Vec<u8>)>,
    /// The default user's passwords at that time.
    pub passwords: String,
    /// The password that the file puts into effect.
    pub password: Option<SavedPassword>,
}

/// Parses a line into the parameter's name, its old value if given, and its new value.
pub(super) fn parse(line: &str) -> Option<(&str, Option<&str>, &str)> {
    // Editors strip the spaces around an empty value.
    let (name, values) = line.split_once([' ', '\t'])?;
    Some(if let Some((before, now)) = values.split_once(SEPARATOR) {
        (name, Some(before), now)
    } else if let Some(before) = values.strip_suffix(SEPARATOR.trim_end()) {
        (name, Some(before), "")
    } else if let Some(now) = values.strip_prefix(SEPARATOR.trim_start()) {
        (name, Some(""), now)
    } else {
        (name, None, values.trim_start())
    })
}

pub(super) fn is_secret(name: &str) -> bool {
    table::parameter(name.as_bytes()).is_some_and(|(_, setting)| setting.is_secret)
}

impl Config {
    /// The users and settings of a start with these options and files. Writes nothing.
    ///
    /// # Errors
    /// The reason why the server cannot start with them.
    pub fn read(
        options: &ServerOptions,
        users: PathBuf,
        settings: &File,
    ) -> Result<Config, String> {
        let acl = open_users(Arc::clone(settings.io()), users, options)?;
        let config = Config::new(options.clone(), acl)?;
        config.restore(settings)?;
        Ok(config)
    }

    /// The values of all mutable parameters, except the password. Those of the listeners always
    /// start with their configured values.
    pub(super) fn mutable_values(&self) -> Vec<(&'static str, Vec<u8>)> {
        let [user, password] = self.source_login();
        let saved =
            table::parameters().filter(|(_, it)| it.access == Access::Mutable && !it.is_secret);
        let values = saved.map(|(name, setting)| (name, self.value(setting)));
        values.chain([("masteruser", user), ("masterauth", password)]).collect()
    }

    /// The changes since startup, except those of secrets, in the file format.
    pub fn changes(&self) -> String {
        let pairs = self.initial.iter().zip(self.mutable_values());
        let changed = pairs.filter(|((name, before), (_, now))| before != now && !is_secret(name));
        changed.fold(String::new(), |text, ((name, before), (_, now))| {
            let [before, now] = [before, &now].map(|value| String::from_utf8_lossy(value));
            text + &format!("{name} {before}{SEPARATOR}{now}\n")
        })
    }

    /// Applies the changes that were saved in this file, if it exists.
    ///
    /// # Errors
    /// The file, the line that cannot be applied, and why.
    fn restore(&self, file: &File) -> Result<(), String> {
        let text = file.read_if_present().map_err(|error| error.to_string());
        text.and_then(|text| self.apply_saved(&text.unwrap_or_default()))
            .map_err(|why| format!("{}: {why}", file.path().display()))
    }

    /// Repeats the start's reading of the users with a `copy` of the ACL file from the store.
    ///
    /// # Errors
    /// The copy is invalid.
    pub fn recover_users(&self, copy: &[u8]) -> Result<(), String> {
        let given = self.fixed.parameters.iter().find(|(name, _)| name == "requirepass");
        let given = given.map(|(_, value)| value.clone().into_bytes());
        self.remember_password(given.or_else(|| self.fixed.password.clone()).unwrap_or_default());
        self.acl.load_with_copy(copy, &self.required_password())?;
        let text = std::mem::take(&mut *self.saved.lock()).text;
        self.apply_saved(&text)
    }

    /// Whether a line with this old value applies to this start.
    pub(super) fn is_initial(&self, name: &str, before: &str) -> bool {
        let is_equal = |(known, value): &(&str, Vec<u8>)| {
            known.eq_ignore_ascii_case(name) && value == before.as_bytes()
        };
        self.initial.iter().any(is_equal) && !is_secret(name)
    }

    /// Applies the saved changes whose old value matches this start's.
    ///
    /// # Errors
    /// The line that cannot be applied, and why.
    pub(super) fn apply_saved(&self, text: &[u8]) -> Result<(), String> {
        self.each_change(text, |name, before| self.is_initial(name, before))?;
        self.acl.mark_unchanged();
        let mut saved = self.saved.lock();
        saved.text = text.to_vec();
        saved.values = self.mutable_values();
        saved.passwords = self.default_passwords();
        Ok(())
    }

    /// Applies all saved changes, regardless of their old values.
    ///
    /// # Errors
    /// The line that cannot be applied, and why.
    pub(crate) fn try_changes(&self, text: &[u8]) -> Result<(), String> {
        self.each_change(text, |_, _| true)
    }

    /// Applies the changes for which `counts` returns true, given the parameter's name and old
    /// value.
    pub(super) fn each_change(
        &self,
        text: &[u8],
        counts: impl Fn(&str, &str) -> bool,
    ) -> Result<(), String> {
        let text = text::decode(text)?;
        for (index, line) in text.split(|byte| *byte == b'\n').enumerate() {
            if text::is_blank_or_comment(line) {
                continue;
            }
            let wrong = |why: &str| format!("line {}: {why}", index + 1);
            let line = str::from_utf8(line.trim_ascii());
            let line = line.map_err(|_| wrong("it is not in UTF-8; save the file as UTF-8"))?;
            let (name, before, now) =
                parse(line).ok_or_else(|| wrong("expected `name value` or `name old -> new`"))?;
            if name == password::NAME {
                self.apply_saved_password(SavedPassword::parse(line).map_err(wrong)?);
            } else if before.is_none_or(|before| counts(name, before)) {
                self.set(&[(name.as_bytes(), now.as_bytes())])
                    .map_err(|why| wrong(&String::from_utf8_lossy(&why)))?;
                if name.eq_ignore_ascii_case("requirepass") {
                    self.saved.lock().password = SavedPassword::of_plaintext(now);
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::base::options::ServerOptions;
    use crate::config::Config;
    use crate::testing::users;

    fn config(max_clients: u32) -> Config {
        let options = ServerOptions { max_clients, ..ServerOptions::default() };
        Config::new(options, users()).expect("right values")
    }

    #[test]
    fn a_saved_change_applies_until_the_startup_value_changes() {
        let before = config(100);
        assert_eq!(before.changes(), "");
        before.set(&[(b"maxclients", b"7"), (b"timeout", b"9")]).expect("accepted");
        let text = before.changes();
        assert_eq!(text, "maxclients 100 -> 7\ntimeout 0 -> 9\n");
        for (started_with, expected) in [(100, 7), (200, 200)] {
            let after = config(started_with);
            after.apply_saved(text.as_bytes()).expect("carried out");
            assert_eq!((after.max_clients(), after.tunables().timeout_s.get()), (expected, 9));
        }
        let error = config(100).apply_saved(b"timeout 0 -> 9\nmaxclients 100 -> x\n");
        assert!(error.expect_err("refused").starts_with("line 2: ERR CONFIG SET failed"));
        assert!(config(100).apply_saved(b"nonsense").is_err());
    }
    #[test]
    fn a_hand_edited_file_is_parsed() {
        let changed = config(100);
        for text in [
            "\u{feff}# mine\r\n\r\nmaxclients 100 -> 7\r\ntimeout 9",
            "maxclients 7  \n  timeout 0 -> 9\nnotify-keyspace-events -> KEA\n",
            "notify-keyspace-events  ->\n",
        ] {
            changed.apply_saved(text.as_bytes()).expect("carried out");
            assert_eq!((changed.max_clients(), changed.tunables().timeout_s.get()), (7, 9));
        }
        assert!(changed.changes().lines().all(|line| !line.starts_with("notify")));
        let error = config(100).apply_saved(b"timeout 9\n# Gr\xfc\xdfe\nmaxclients \xfc\n");
        assert!(error.expect_err("refused").starts_with("line 3: it is not in UTF-8"));
    }
}
