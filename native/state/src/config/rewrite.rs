//! Writes the settings file. Only the lines of what has changed are replaced, so hand-written ones
//! stay, even if they were added while the server runs.

use std::sync::Arc;

use ferric_config::{table, text};

use super::Config;
use super::password::{self, SavedPassword};
use super::saved::{SEPARATOR, Saved, is_secret, parse};
use crate::acl::{File, NO_PASSWORD, open_users};

/// A line of the file, without its end.
struct Line(Vec<u8>);

impl Line {
    /// The old value, if there is one, and the new value, if it is about the parameter `name`.
    fn values_of(&self, name: &str) -> Option<(Option<&str>, &str)> {
        let (own, before, now) = parse(str::from_utf8(self.0.trim_ascii()).ok()?)?;
        let setting = table::parameter(own.as_bytes());
        (setting.and_then(|(_, it)| it.parameter).unwrap_or(own) == name).then_some((before, now))
    }

    /// The value, if it is a hand-written line for `name`.
    fn value_by_hand(&self, name: &str) -> Option<&str> {
        self.values_of(name).filter(|(before, _)| before.is_none()).map(|(_, now)| now)
    }
}

impl Config {
    /// CONFIG REWRITE. `saves_users` is false in a cluster, whose log has them.
    ///
    /// # Errors
    /// A file cannot be written, or a restart with it would fail or need no login.
    pub fn rewrite(&self, file: &File, saves_users: bool) -> Result<(), String> {
        let mut saved = self.saved.lock();
        let mut lines = self.read_lines(file, &saved)?;
        let values = self.mutable_values();
        self.update_parameters(&mut lines, &saved, &values)?;
        if saves_users {
            // As in Redis, only ACL SAVE writes a configured ACL file.
            if self.fixed.acl_file.is_none() {
                self.acl.save_changes()?;
            }
            self.write_with_password(file, lines, &mut saved)?;
        } else {
            let text = join(&lines);
            file.write(&text).map_err(|error| error.to_string())?;
            saved.text = text;
        }
        saved.values = values;
        Ok(())
    }

    /// Called after ACL SAVE, so that a restart brings back neither an outdated line of the
    /// settings file, nor a default user from the options that needs no password.
    ///
    /// # Errors
    /// See [`Config::rewrite`].
    pub fn update_saved_password(&self, file: &File) -> Result<(), String> {
        let mut saved = self.saved.lock();
        let is_due = match &saved.password {
            Some(line) => line.hashes != self.default_passwords(),
            None => self.acl.is_closed() && !self.without_settings()?.acl.is_closed(),
        };
        if is_due {
            self.write_with_password(file, self.read_lines(file, &saved)?, &mut saved)?;
        }
        Ok(())
    }

    fn read_lines(&self, file: &File, saved: &Saved) -> Result<Vec<Line>, String> {
        let text = file.read_if_present().map_err(|error| error.to_string())?;
        let text = text.as_ref().unwrap_or(&saved.text);
        let checked = Config::detached().each_change(text, |name, old| self.is_initial(name, old));
        let path = file.path().display();
        checked.map_err(|why| {
            format!("{path}: {why}. Correct or remove it, or the next start fails")
        })?;
        let text = text::decode(text)?;
        let lines = text.split_inclusive(|byte| *byte == b'\n');
        Ok(lines.map(|line| Line(line.strip_suffix(b"\n").unwrap_or(line).to_vec())).collect())
    }

    fn update_parameters(
        &self,
        lines: &mut Vec<Line>,
        saved: &Saved,
        values: &[(&'static str, Vec<u8>)],
    ) -> Result<(), String> {
        let earlier = self.initial.iter().zip(&saved.values);
        for ((name, now), ((_, initial), (_, last))) in values.iter().zip(earlier) {
            if table::parameter(name.as_bytes()).is_some_and(|it| it.1.parameter != Some(name)) {
                continue;
            }
            let is_by_hand = lines.iter().any(|line| line.value_by_hand(name).is_some());
            lines.retain(|line| {
                line.values_of(name).is_none_or(|(before, _)| {
                    now == last && before.is_none_or(|before| self.is_initial(name, before))
                })
            });
            if lines.iter().any(|line| line.values_of(name).is_some()) {
                continue;
            }
            let [before, value] = [initial, now].map(|value| String::from_utf8_lossy(value));
            let line = if is_by_hand && !now.is_empty() {
                format!("{name} {value}")
            } else if now == initial {
                continue;
            } else if is_secret(name) {
                log::warn!(
                    "CONFIG REWRITE does not save {name}, which is a secret; set its variable"
                );
                continue;
            } else {
                format!("{name} {before}{SEPARATOR}{value}")
            };
            let line = Line(line.into_bytes());
            if value.contains(['\r', '\n'])
                || line.values_of(name).is_none_or(|it| it.1.as_bytes() != now)
            {
                return Err(format!("the value of {name} cannot be written as a line of text"));
            }
            lines.push(line);
        }
        Ok(())
    }

    /// The configuration of a restart, before it applies the settings file.
    fn without_settings(&self) -> Result<Config, String> {
        let file = self.acl.file();
        let acl = open_users(Arc::clone(file.io()), file.path().to_owned(), &self.fixed)?;
        let config = Config::new(self.fixed.clone(), acl)?;
        if !config.acl.defines_default() {
            config.recover_users(&self.acl.saved_text())?;
        }
        Ok(config)
    }

    /// Writes `lines`, and with them what a restart needs to have the default user's passwords.
    fn write_with_password(
        &self,
        file: &File,
        mut lines: Vec<Line>,
        saved: &mut Saved,
    ) -> Result<(), String> {
        let next = self.without_settings()?;
        let configured = next.default_passwords();
        let now = self.default_passwords();
        let is_changed = now != saved.passwords;
        let is_current =
            |word: &str| SavedPassword::of_plaintext(word).is_some_and(|it| it.hashes == now);
        lines.retain(|line| {
            line.values_of(password::NAME).is_none()
                && line.value_by_hand("requirepass").is_none_or(|it| !is_changed || is_current(it))
        });
        if lines.iter().all(|line| line.value_by_hand("requirepass").is_none()) {
            // If no command has changed the passwords, an edit of the ACL file is more recent.
            let line = match is_changed || configured == NO_PASSWORD {
                true => SavedPassword::new(configured, now.clone()),
                false => saved.password.clone(),
            };
            lines.extend(line.map(|line| Line(line.to_string().into_bytes())));
        }
        let text = join(&lines);
        next.apply_saved(&text)?;
        if self.acl.is_closed() && !next.acl.is_closed() {
            return Err("a restart would enable the user default without a password. Disable it \
                        where it is defined: with ACL SAVE, or in the `user` directive"
                .into());
        } else if !self.acl.is_closed() && next.acl.is_closed() {
            log::warn!("clients need a password again after a restart, because one is configured");
        }
        file.write(&text).map_err(|error| error.to_string())?;
        saved.text = text;
        saved.passwords = now;
        saved.password = next.saved.lock().password.take();
        let mut hashes = self.password_hashes.write();
        *hashes = hashes.take().and(next.password_hashes.write().take());
        Ok(())
    }
}

fn join(lines: &[Line]) -> Vec<u8> {
    lines.iter().flat_map(|line| line.0.iter().chain(b"\n")).copied().collect()
}
