//! Reads settings from environment variables.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use crate::conf::Overrides;
use crate::setting::{PREFIX, Setting};
use crate::value::{Kind, Value};
use crate::{table, text};

/// Carries the parameters of flags and redis.conf to the server: a line `name value` for each.
pub(crate) const PARAMETERS: &str = "FERRICSTORE_PARAMETERS";
/// Only the build reads it, but `scripts/run` builds and starts with one environment.
const PREBUILT_LIBRARY: &str = "FERRICSTORE_LIBRARY";
/// The largest secret file, in bytes.
const MAX_SECRET_LEN: u64 = 64 << 10;
/// Substrings that suggest that an unknown variable was meant to protect the server.
const PASSWORD_HINTS: &[&str] =
    &["PASS", "PASW", "PSW", "PWD", "SWORD", "SECRET", "AUTH", "CREDENTIAL", "_ACL"];

/// The variables of a process.
#[derive(Clone, Default)]
pub struct Environment {
    variables: BTreeMap<String, String>,
    /// For error messages: the flag or line that set a variable.
    sources: BTreeMap<String, String>,
}

impl Environment {
    /// Of two variables with the same name, the later one wins. Empty variables count as unset,
    /// because `FERRICSTORE_PORT=${PORT}` in a compose file yields one when `PORT` is unset.
    pub fn new(variables: impl IntoIterator<Item = (String, String)>) -> Environment {
        let is_set =
            |(name, value): &(String, String)| !value.is_empty() && !is_service_link(name, value);
        let variables = variables.into_iter().filter(is_set).collect();
        Environment { variables, sources: BTreeMap::new() }
    }

    /// The variables of this process.
    pub fn of_process() -> Environment {
        Environment::new(std::env::vars_os().map(|(name, value)| {
            (name.to_string_lossy().into_owned(), value.to_string_lossy().into_owned())
        }))
    }

    /// All variables that are set.
    pub fn variables(&self) -> impl Iterator<Item = (String, String)> + use<> {
        self.variables.clone().into_iter()
    }

    /// Lets flags and a configuration file override variables.
    pub fn apply(&mut self, overrides: &Overrides) {
        self.variables.extend(overrides.variables.clone());
        self.variables.retain(|_, value| !value.is_empty());
        self.sources.extend(overrides.sources.clone());
    }

    /// The text of a variable, which is empty if it is not set.
    pub fn raw(&self, variable: &str) -> &str {
        self.variables.get(variable).map_or("", String::as_str)
    }

    /// The variables that hold relative paths, with those paths resolved against `base`.
    pub fn absolute_paths(&self, base: &Path) -> Vec<(String, String)> {
        let paths = table::settings().filter(|it| it.kind.is_path()).filter_map(Setting::variable);
        let resolve = |variable: String| {
            let path = Kind::File.clean(self.raw(&variable)).ok()?;
            let is_relative = !matches!(path.split('/').next(), Some("" | "~"));
            is_relative.then(|| (variable, base.join(path).to_string_lossy().into_owned()))
        };
        let secrets = table::settings().filter_map(Setting::file_variable);
        paths.chain(secrets).filter_map(resolve).collect()
    }

    /// Whether a setting has a value that does not come from its default.
    pub(crate) fn is_given(&self, name: &str) -> bool {
        let setting = table::get(name);
        setting.variables().any(|variable| setting.kind.clean(self.raw(&variable)) != Ok(""))
    }

    /// How a message names the origin of a setting's value.
    pub(crate) fn source(&self, name: &str) -> String {
        self.source_of(&table::get(name).variable().unwrap_or_default())
    }

    fn source_of(&self, variable: &str) -> String {
        self.sources.get(variable).map_or(variable, String::as_str).to_owned()
    }

    /// The value of one setting: from its variable, from its secret file, or the default.
    ///
    /// # Errors
    /// A sentence that names the variable and says what it must be.
    pub fn value(&self, setting: &Setting) -> Result<Value, String> {
        let variable = setting.variable().unwrap_or_default();
        let (source, raw) = match setting.file_variable().filter(|it| !self.raw(it).is_empty()) {
            None => (self.source_of(&variable), self.raw(&variable).to_owned()),
            Some(other) if !self.raw(&variable).is_empty() => {
                return Err(format!("{variable} and {other} are both set; unset one of them"));
            }
            Some(other) => {
                let (source, path) = (self.source_of(&other), self.raw(&other));
                let secret = self.read_secret(path, setting.kind).map_err(|why| {
                    // Not the path, which may be the secret itself.
                    format!(
                        "the secret cannot be read from the file that {source} names: {why}. \
                         Give it a file's path, or put the secret itself into {variable}"
                    )
                })?;
                (format!("the content of {source}"), secret)
            }
        };
        self.parse(setting.kind, &raw, setting.default)
            .map_err(|expected| setting.invalid(&source, &raw, &expected))
    }

    fn parse(&self, kind: Kind, raw: &str, default: &str) -> Result<Value, String> {
        match kind.clean(raw)? {
            "" if default.is_empty() => Ok(Value::None),
            "" => kind.parse(default),
            path if kind.is_path() => kind.parse(&self.expand_home(path)),
            text => kind.parse(text),
        }
    }

    /// In the virtual machine HOME is the directory of the Erlang cookie, and RELEASE_USER_HOME is
    /// the user's. Earlier versions expanded `~` to the former, so a store may exist there.
    fn expand_home(&self, path: &str) -> String {
        let rest = path.strip_prefix('~').filter(|rest| rest.is_empty() || rest.starts_with('/'));
        let under = |home: &str| Some(format!("{}{}", self.variables.get(home)?, rest?));
        let store = under("HOME").filter(|dir| {
            ["STORE", "MEMBER"].iter().any(|file| Path::new(dir).join(file).exists())
        });
        let expanded = store.or_else(|| under("RELEASE_USER_HOME")).or_else(|| under("HOME"));
        expanded.unwrap_or_else(|| path.to_owned())
    }

    /// An empty file is an error: it would otherwise start a server without its password.
    fn read_secret(&self, path: &str, kind: Kind) -> Result<String, String> {
        let path = self.parse(Kind::File, path, "").map_err(|it| format!("it must be {it}"))?;
        let mut bytes = Vec::new();
        File::open(path.text().unwrap_or_default())
            .and_then(|file| file.take(MAX_SECRET_LEN + 1).read_to_end(&mut bytes))
            .map_err(|error| error.to_string())?;
        if bytes.len() as u64 > MAX_SECRET_LEN {
            return Err(format!("the file is larger than {MAX_SECRET_LEN} bytes"));
        }
        let decoded = text::decode(&bytes)?;
        let secret = str::from_utf8(&decoded).map_err(|_| "the file is not valid UTF-8")?;
        match secret.trim_end_matches('\n') {
            secret if secret.trim().is_empty() => Err("the file is empty".to_owned()),
            secret if secret.contains('\n') && kind != Kind::Document => {
                Err("the file has more than one line".to_owned())
            }
            secret => Ok(secret.to_owned()),
        }
    }

    /// The parameters that flags and the configuration file set, and the users (`user`).
    pub fn parameters(&self) -> Vec<(String, String)> {
        let lines = self.raw(PARAMETERS).trim_end_matches(['\r', '\n']).split('\n');
        let pairs =
            lines.filter(|it| !it.is_empty()).map(|it| it.split_once(' ').unwrap_or((it, "")));
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    /// The names of variables that are set but belong to no setting.
    fn unknown(&self) -> impl Iterator<Item = &String> {
        let mut known: Vec<String> = table::settings().flat_map(Setting::variables).collect();
        known.extend([PARAMETERS, PREBUILT_LIBRARY].map(String::from));
        self.variables.keys().filter(move |name| !known.contains(name))
    }

    /// Unknown variables that have our prefix.
    pub(crate) fn unknown_variables(&self) -> impl Iterator<Item = &String> {
        self.unknown().filter(|name| name.starts_with(PREFIX))
    }

    /// An unknown variable that was probably meant to give this server a password. The prefix may
    /// be misspelled as well.
    pub fn misspelled_password(&self) -> Option<&str> {
        self.unknown().map(String::as_str).find(|name| {
            let name = name.to_ascii_uppercase();
            name.starts_with("FERRIC") && PASSWORD_HINTS.iter().any(|hint| name.contains(hint))
        })
    }
}

/// Whether Kubernetes set this variable to describe a Service. One named `ferricstore` yields
/// `FERRICSTORE_PORT=tcp://10.96.12.7:6379`, `FERRICSTORE_SERVICE_HOST` and more.
fn is_service_link(name: &str, value: &str) -> bool {
    let words: Vec<&str> = name.split('_').collect();
    let is_url = ["tcp://", "udp://", "sctp://"].iter().any(|scheme| value.starts_with(scheme));
    let is_link = (1..words.len()).any(|start| match words[start..] {
        ["SERVICE", "HOST"] | ["SERVICE", "PORT", ..] => true,
        ["PORT"] => is_url,
        ["PORT", number, "TCP" | "UDP" | "SCTP", ..] => number.parse::<u16>().is_ok(),
        _ => false,
    });
    name.starts_with(PREFIX) && is_link
}
