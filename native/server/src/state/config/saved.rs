//! CONFIG REWRITE: saves runtime changes of settings for the next start.
//!
//! A line gives a parameter's value at startup and its new value: `maxclients 10000 -> 500`. It
//! applies only while the server is started with the first value, because a changed environment
//! variable is the more recent decision. A hand-written line, `maxclients 500`, always applies.

use ferric_config::{Access, table, text};

use super::Config;
use crate::state::acl::File;

/// Separates the old value from the new one.
const SEPARATOR: &str = " -> ";

/// Parses a line into the parameter's name, its old value if given, and its new value.
fn parse(line: &str) -> Option<(&str, Option<&str>, &str)> {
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

impl Config {
    /// The values of all mutable parameters, except the password, which ACL SAVE keeps, and those
    /// of the listeners, which always start with their configured values.
    pub(super) fn mutable_values(&self) -> Vec<(&'static str, Vec<u8>)> {
        let saved =
            table::parameters().filter(|(_, it)| it.access == Access::Mutable && !it.is_secret);
        saved.map(|(name, setting)| (name, self.value(setting))).collect()
    }

    /// The changes since startup, in the file format.
    pub(crate) fn changes(&self) -> String {
        let pairs = self.initial.iter().zip(self.mutable_values());
        let changed = pairs.filter(|((_, before), (_, now))| before != now);
        changed.fold(String::new(), |text, ((name, before), (_, now))| {
            let [before, now] = [before, &now].map(|value| String::from_utf8_lossy(value));
            text + &format!("{name} {before}{SEPARATOR}{now}\n")
        })
    }

    /// Applies the changes that were saved in this file, if it exists.
    ///
    /// # Errors
    /// The file, the line that cannot be applied, and why.
    pub(crate) fn restore(&self, file: &File) -> Result<(), String> {
        if !file.exists() {
            return Ok(());
        }
        let text = file.read().map_err(|error| error.to_string());
        text.and_then(|text| self.apply_saved(&text))
            .map_err(|why| format!("{}: {why}", file.path().display()))
    }

    /// Applies the saved changes whose old value matches this start's.
    ///
    /// # Errors
    /// The line that cannot be applied, and why.
    fn apply_saved(&self, text: &[u8]) -> Result<(), String> {
        self.each_change(text, |name, before| {
            let is_initial = |(known, value): &(&str, Vec<u8>)| {
                known.eq_ignore_ascii_case(name) && value == before.as_bytes()
            };
            self.initial.iter().any(is_initial)
        })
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
    fn each_change(&self, text: &[u8], counts: impl Fn(&str, &str) -> bool) -> Result<(), String> {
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
            if before.is_none_or(|before| counts(name, before)) {
                self.set(&[(name.as_bytes(), now.as_bytes())])
                    .map_err(|why| wrong(&String::from_utf8_lossy(&why)))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::base::options::ServerOptions;
    use crate::state::config::Config;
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
