//! Flags and Redis configuration files, translated into variables.
//!
//! The start script needs the port before there is a virtual machine, and `restart` reuses the
//! environment of the process. So the arguments are read once and passed on as variables.

mod directory;
mod file;
mod ignored;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use file::Directive;

use crate::environment::{Environment, PARAMETERS};
use crate::setting::{Access, Setting, variable_for};
use crate::table::{self, named_by};
use crate::value::{Kind, Value, words};

/// Validates a directive whose syntax only the server knows, such as `notify-keyspace-events`.
pub type Check<'c> = &'c dyn Fn(&str, &str) -> Result<(), String>;

/// The changes that command-line arguments make to the environment.
#[derive(Debug, Default)]
pub struct Overrides {
    /// Variables to set. An empty value unsets one.
    pub variables: BTreeMap<String, String>,
    /// Messages for the operator.
    pub notes: Vec<String>,
    /// The flag or line behind each variable.
    pub(crate) sources: BTreeMap<String, String>,
}

/// Reads `[FILE | -] [--NAME VALUE...]...`. The last directive with a given name wins.
///
/// # Errors
/// A message that locates an invalid directive and gives the problem, or says why a directive
/// cannot be ignored.
pub fn read(arguments: &[String], env: &Environment, check: Check) -> Result<Overrides, String> {
    let mut reader = Reader::default();
    for directive in file::read(arguments)? {
        reader.take(&directive, check)?;
    }
    reader.finish(env)
}

#[derive(Default)]
struct Reader {
    overrides: Overrides,
    /// Values for CONFIG SET by parameter.
    parameters: BTreeMap<&'static str, String>,
    /// Paths under Redis's names, by setting, with their sources. They are relative to `dir`.
    paths: BTreeMap<&'static str, (String, String)>,
    users: Vec<String>,
    disabled: Vec<String>,
    ignored: BTreeSet<String>,
}

impl Reader {
    fn take(&mut self, directive: &Directive, check: Check) -> Result<(), String> {
        let (name, value) = (&*directive.name, directive.values.join(" "));
        let source = directive.source();
        let fail = |why: &str| Err(format!("{source}: {why}"));
        if directive.values.is_empty() {
            return fail("the value is missing");
        }
        if value.contains(['\n', '\0']) {
            return fail("the value contains a line break or a zero byte");
        }
        if let Some(why) = ignored::refusal(name, &value) {
            return fail(why);
        }
        match (name, &*value.to_ascii_lowercase()) {
            ("appendfsync", "always") => self.set("durability", "quorum", &source),
            ("appendfsync", "everysec" | "no") => self.set("durability", "async", &source),
            ("appendfsync", _) => return fail(&format!("{value:?} is not always, everysec or no")),
            // Every write is persisted, whatever this says.
            ("appendonly", _) => {}
            // In Redis, 0 selects the default peer port, and disables TLS.
            ("cluster-port", "0") => {}
            ("tls-port", "0") => self.set(name, "", &source),
            // There are always at least 16 databases.
            ("databases", count) if matches!(count.parse::<u32>(), Ok(..=16)) => {}
            ("daemonize", "yes") => {
                self.overrides.notes.push("daemonize is ignored: use `daemon` for that".to_owned());
            }
            ("enable-debug-command", "no") => self.disabled.push("debug".to_owned()),
            ("rename-command", _) => {
                let command = &directive.values[0];
                match check(name, command) {
                    Ok(()) => self.disabled.push(command.clone()),
                    // Users may be denied the commands that only Redis or Valkey has.
                    Err(_)
                        if !command.contains(['@', ' ', '|'])
                            && check("user", &format!("any -{command}")).is_ok() =>
                    {
                        self.ignored.insert(format!("{name} {command}"));
                    }
                    Err(why) => return fail(&why),
                }
            }
            ("user", _) => {
                check(name, &value).or_else(|why| fail(&why))?;
                let user = value.split(' ').next().unwrap_or_default();
                if self.users.iter().any(|other| other.split(' ').next() == Some(user)) {
                    return fail(&format!("Duplicate user '{user}'"));
                }
                self.users.push(value);
            }
            _ => return self.take_setting(name, value, source, check),
        }
        Ok(())
    }

    fn take_setting(
        &mut self,
        name: &str,
        value: String,
        source: String,
        check: Check,
    ) -> Result<(), String> {
        match table::parameter(name.as_bytes()).map(|(_, setting)| setting) {
            Some(setting) if setting.access == Access::Mutable => {
                self.take_parameter(setting, &value, &source, check)?;
            }
            Some(setting) if setting.kind.is_path() => {
                self.paths.insert(setting.name, (value, source));
            }
            Some(setting) if setting.variable().is_some() => {
                self.set(setting.name, &value, &source)
            }
            Some(setting) if setting.access == Access::Ignored => {
                // A value that has no effect need not be valid.
                let shown = setting.kind.normalize(&value);
                self.parameters.extend(shown.map(|shown| (setting.name, shown)));
                if !setting.default.eq_ignore_ascii_case(&value) {
                    self.ignored.insert(name.to_owned());
                }
            }
            Some(constant) if constant.default.eq_ignore_ascii_case(&value) => {}
            None if named_by(&variable_for(name)).is_some() => self.set(name, &value, &source),
            None if !ignored::is_known(name) => {
                return Err(format!("{source}: there is no such parameter; check its spelling"));
            }
            _ => _ = self.ignored.insert(name.to_owned()),
        }
        Ok(())
    }

    fn take_parameter(
        &mut self,
        setting: &Setting,
        value: &str,
        source: &str,
        check: Check,
    ) -> Result<(), String> {
        let (name, kind) = (setting.parameter.unwrap_or(setting.name), setting.parameter_kind);
        let mut value = kind.normalize(value).map_err(|it| setting.invalid(source, value, &it))?;
        if kind == Kind::Text {
            check(name, &value).map_err(|why| {
                match setting.is_secret || crate::has_credentials(&value) {
                    true => format!("{source}: {why}"),
                    false => format!("{source} {value:?}: {why}"),
                }
            })?;
        }
        // These accumulate over several lines; `save ""` starts again.
        if matches!(name, "save" | "client-output-buffer-limit")
            && let Some(earlier) = self.parameters.get(name)
            && !(name == "save" && value.is_empty())
        {
            value = format!("{earlier} {value}").trim().to_owned();
        }
        self.parameters.insert(name, value);
        Ok(())
    }

    fn set(&mut self, name: &str, value: &str, source: &str) {
        let variable = variable_for(name);
        // A secret and its file exclude each other, so either one replaces both.
        for other in named_by(&variable).into_iter().flat_map(Setting::variables) {
            self.overrides.sources.remove(&other);
            self.overrides.variables.insert(other, String::new());
        }
        self.overrides.variables.insert(variable.clone(), value.to_owned());
        self.overrides.sources.insert(variable, source.to_owned());
    }

    /// Redis's name of a setting takes precedence over FerricStore's, wherever each is written.
    fn note_precedence(&mut self, setting: &Setting) {
        for source in setting.variables().filter_map(|it| self.overrides.sources.get(&it)) {
            let parameter = setting.parameter.unwrap_or_default();
            self.overrides.notes.push(format!("{source} is ignored, because {parameter} is set"));
        }
    }

    fn resolve_paths(&mut self, env: &Environment) -> Result<(), String> {
        let mut base = PathBuf::new();
        if let Some((dir, source)) = self.paths.get_mut("data-dir") {
            base = std::path::absolute(&dir).map_err(|error| format!("{source}: {error}"))?;
            let (data, note) = directory::store_dir(&base);
            *dir = data.display().to_string();
            self.overrides.notes.extend(note);
            // Backup jobs go on looking in Redis's directory.
            if data != base && env.value(table::get("rdb-dir")) == Ok(Value::None) {
                let place = (base.display().to_string(), source.clone());
                self.paths.entry("rdb-dir").or_insert(place);
            }
        }
        for (name, (path, source)) in std::mem::take(&mut self.paths) {
            self.note_precedence(table::get(name));
            let path = if path.is_empty() { path } else { base.join(path).display().to_string() };
            self.set(name, &path, &source);
        }
        Ok(())
    }

    fn finish(mut self, env: &Environment) -> Result<Overrides, String> {
        self.resolve_paths(env)?;
        if !self.disabled.is_empty() {
            let variable = variable_for("disabled-commands");
            let given = self.overrides.variables.get(&variable).map_or("", String::as_str);
            let lists = [given, env.raw(&variable)].map(|list| Kind::Words.clean(list));
            let all = lists.into_iter().flatten().flat_map(words);
            let all: Vec<&str> = all.chain(self.disabled.iter().map(String::as_str)).collect();
            self.overrides.variables.insert(variable, all.join(","));
        }
        // An empty password in a file must not cancel the one that a variable gives.
        self.parameters.retain(|name, value| *name != "requirepass" || !value.is_empty());
        let mut lines = Vec::new();
        for (name, value) in std::mem::take(&mut self.parameters) {
            if let Some((_, setting)) = table::parameter(name.as_bytes()) {
                self.note_precedence(setting);
            }
            lines.push(format!("{name} {value}"));
        }
        lines.extend(self.users.iter().map(|user| format!("user {user}")));
        if !lines.is_empty() {
            self.overrides.variables.insert(PARAMETERS.to_owned(), lines.join("\n"));
        }
        if !self.ignored.is_empty() {
            let names = Vec::from_iter(self.ignored).join(", ");
            let note = format!("these parameters have no meaning here and are ignored: {names}");
            self.overrides.notes.push(note);
        }
        Ok(self.overrides)
    }
}
