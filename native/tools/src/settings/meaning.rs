//! What the directives of Redis mean here.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use ferric_server::config::{Fate, Trial};

use super::file::Directive;
use super::{directory, names};

/// Databases that there are at least.
const DATABASES: u32 = 16;

/// Directives that a variable of the same meaning exists for.
const VARIABLES: &[(&str, &str)] = &[
    ("bind", "BIND"),
    ("loglevel", "LOG_LEVEL"),
    ("port", "PORT"),
    ("tls-auth-clients", "TLS_AUTH_CLIENTS"),
    ("tls-key-file-pass", "TLS_KEY_FILE_PASS"),
    ("tls-port", "TLS_PORT"),
    ("tls-protocols", "TLS_PROTOCOLS"),
];

/// The same of paths. Redis takes them to be below its `dir`.
const PATHS: &[(&str, &str)] = &[
    ("aclfile", "ACL_FILE"),
    ("tls-ca-cert-file", "TLS_CA_FILE"),
    ("tls-cert-file", "TLS_CERT_FILE"),
    ("tls-key-file", "TLS_KEY_FILE"),
    ("unixsocket", "UNIX_SOCKET"),
];

/// Variables that Redis has no directive for, or another name: each is one as well, as `health-port`.
const OWN: &[&str] = &[
    "ACL_FILE",
    "AUDIT",
    "BIND_SCHEDULERS",
    "CLUSTER_NODES",
    "CLUSTER_PORT",
    "COMPRESSION",
    "COOKIE",
    "DASHBOARD",
    "DATA_DIR",
    "DISABLED_COMMANDS",
    "DURABILITY",
    "ELECTION_MS",
    "EVICTION_POLICY",
    "EVICTION_SAMPLES",
    "HEALTH_BIND",
    "HEALTH_PORT",
    "HTTPS_PORT",
    "HTTP_BIND",
    "HTTP_PORT",
    "IO",
    "LOG_LEVEL",
    "MAX_DATA",
    "MAX_MEMORY",
    "MERGE_RATE",
    "NODE_NAME",
    "OTLP_ENDPOINT",
    "OTLP_HEADERS",
    "PASSWORD",
    "SCRIPTING",
    "SHARD_COUNT",
    "SOCKET_BUFFERS",
    "TLS_CA_FILE",
    "TRACE_RATIO",
    "UNIX_SOCKET",
];

/// What is to be set, and said.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Settings {
    /// Variables without their prefix.
    pub variables: BTreeMap<&'static str, String>,
    /// What CONFIG SET takes, and users (`user`).
    pub parameters: Vec<(String, String)>,
    /// Sentences for the operator.
    pub notes: Vec<String>,
}

/// What remains to be decided when everything has been read.
#[derive(Default)]
struct Reading {
    settings: Settings,
    /// Those whose last value counts.
    single: BTreeMap<String, String>,
    paths: BTreeMap<&'static str, String>,
    dir: Option<String>,
    users: Vec<String>,
    disabled: Vec<String>,
    save: Option<Vec<String>>,
    output_limits: Vec<String>,
    idle: Vec<String>,
}

/// Finds out what directives mean; the last one of a name counts. `disabled` are commands that are disabled anyway.
///
/// # Errors
/// What is wrong with one of them, or cannot be had and would be missed.
pub(crate) fn of(directives: &[Directive], disabled: &str) -> Result<Settings, String> {
    let trial = Trial::new()?;
    let mut reading = Reading::default();
    for directive in directives {
        let place = &directive.place;
        reading.take(directive, &trial).map_err(|why| {
            let name = &directive.name;
            if place.ends_with(name) {
                format!("{place}: {why}")
            } else {
                format!("{place}: {name}: {why}")
            }
        })?;
    }
    reading.finish(disabled)
}

impl Reading {
    fn take(&mut self, directive: &Directive, trial: &Trial) -> Result<(), String> {
        let (name, values) = (&*directive.name, &*directive.values);
        let value = values.join(" ");
        if values.is_empty() {
            return Err("its value is missing".to_owned());
        }
        if value.contains(['\n', '\0']) {
            return Err("there is a line end or a zero byte in its value".to_owned());
        }
        if let Some(why) = refusal(name, &value) {
            return Err(why);
        }
        if matches!(name, "port" | "tls-port") && value.parse::<u16>().is_err() {
            return Err(format!("{value:?} is no port number"));
        }
        if let Some((_, variable)) = VARIABLES.iter().find(|(known, _)| *known == name) {
            // Redis's word for none.
            let value = if name == "tls-port" && value == "0" { String::new() } else { value };
            self.settings.variables.insert(variable, value);
            return Ok(());
        }
        if let Some((_, variable)) = PATHS.iter().find(|(known, _)| *known == name) {
            self.paths.insert(variable, value);
            return Ok(());
        }
        match name {
            "appendfsync" => {
                let durability = match &*value.to_ascii_lowercase() {
                    "always" => "quorum",
                    "everysec" | "no" => "async",
                    _ => return Err("it must be always, everysec or no".to_owned()),
                };
                self.settings.variables.insert("DURABILITY", durability.to_owned());
            }
            "dir" => self.dir = Some(value),
            "user" => self.users.push(value),
            // Everything is kept, whatever they say.
            "appendonly" | "dbfilename" => {}
            // Redis's word for its usual one.
            "cluster-port" if value == "0" => {}
            "rename-command" => self.disabled.extend(values.first().cloned()),
            "enable-debug-command" if value.eq_ignore_ascii_case("no") => {
                self.disabled.push("debug".to_owned());
            }
            "save" => self.save(values, trial)?,
            "client-output-buffer-limit" => {
                trial.parameter(name, &value)?;
                self.output_limits.extend_from_slice(values);
            }
            "databases" => match value.parse::<u32>() {
                Ok(..=DATABASES) => {}
                Ok(_) => {
                    self.settings.variables.insert("DATABASES", value);
                }
                Err(_) => return Err("it must be a number".to_owned()),
            },
            "daemonize" if value.eq_ignore_ascii_case("yes") => {
                self.settings
                    .notes
                    .push("daemonize: `daemon` in the place of `start` does it".to_owned());
            }
            _ => self.parameter(name, value, trial)?,
        }
        Ok(())
    }

    /// Each line is a further point, and an empty value takes all away.
    fn save(&mut self, values: &[String], trial: &Trial) -> Result<(), String> {
        let points = self.save.get_or_insert_default();
        if values == [""] {
            points.clear();
        } else {
            trial.parameter("save", &values.join(" "))?;
            points.extend_from_slice(values);
        }
        Ok(())
    }

    fn parameter(&mut self, name: &str, value: String, trial: &Trial) -> Result<(), String> {
        let variable = name.replace('-', "_").to_ascii_uppercase();
        match trial.parameter(name, &value)? {
            Fate::Set => {
                self.single.insert(name.to_owned(), value);
            }
            Fate::True => {}
            Fate::Other => self.idle.push(name.to_owned()),
            Fate::Unknown => {
                if let Some(own) = OWN.iter().find(|own| **own == variable) {
                    self.settings.variables.insert(own, value);
                } else if names::is_known(name) {
                    self.idle.push(name.to_owned());
                } else {
                    return Err("there is no such parameter: is it misspelt?".to_owned());
                }
            }
        }
        Ok(())
    }

    fn finish(self, disabled: &str) -> Result<Settings, String> {
        let Reading { mut settings, mut single, dir, .. } = self;
        let below = match dir {
            None => PathBuf::new(),
            Some(dir) => {
                let dir =
                    std::path::absolute(&dir).map_err(|error| format!("dir {dir}: {error}"))?;
                let (data, note) = directory::of_store(&dir);
                settings.variables.insert("DATA_DIR", data.display().to_string());
                settings.notes.extend(note);
                dir
            }
        };
        for (variable, path) in self.paths {
            let path = if path.is_empty() {
                path
            } else {
                below.join(Path::new(&path)).display().to_string()
            };
            settings.variables.insert(variable, path);
        }
        if !self.disabled.is_empty() {
            let known =
                disabled.split([',', ' ']).filter(|name| !name.is_empty()).map(str::to_owned);
            let given = settings.variables.remove("DISABLED_COMMANDS").into_iter();
            let all: Vec<_> = given.chain(known).chain(self.disabled).collect();
            settings.variables.insert("DISABLED_COMMANDS", all.join(","));
        }
        // No password in a file is no reason to forget the one that a variable gives.
        single.retain(|name, value| name != "requirepass" || !value.is_empty());
        if let Some(points) = self.save {
            single.insert("save".to_owned(), points.join(" "));
        }
        if !self.output_limits.is_empty() {
            single.insert("client-output-buffer-limit".to_owned(), self.output_limits.join(" "));
        }
        settings.parameters = single.into_iter().collect();
        settings.parameters.extend(self.users.into_iter().map(|user| ("user".to_owned(), user)));
        let mut idle = self.idle;
        idle.sort();
        idle.dedup();
        if !idle.is_empty() {
            let what = "these parameters have no meaning here and are left out";
            settings.notes.push(format!("{what}: {}", idle.join(", ")));
        }
        Ok(settings)
    }
}

/// Why a directive cannot be left out, though there is nothing here that does what it says: somebody relies on it.
fn refusal(name: &str, value: &str) -> Option<String> {
    let is_on = !value.is_empty() && !value.eq_ignore_ascii_case("no") && value != "0";
    let why = match name {
        "replicaof" | "slaveof" if is_on && !value.eq_ignore_ascii_case("no one") => {
            "there is no replication in this version, and this would be a store of its own"
        }
        "cluster-enabled" if is_on => {
            "Redis Cluster is not available; FERRICSTORE_CLUSTER_NODES makes a cluster of another kind"
        }
        "min-replicas-to-write" | "min-slaves-to-write" if is_on => {
            "there is no replication in this version, so nothing could be written"
        }
        "rename-command" if value.split(' ').nth(1).is_some_and(|new| !new.is_empty()) => {
            "commands keep their names; with \"\" as its new name one is disabled"
        }
        "bind" if value.trim().is_empty() => "port 0 is the way to listen on no address",
        "tls-ca-cert-dir" if is_on => "authorities are read from one file: tls-ca-cert-file",
        "tls-ciphers" | "tls-ciphersuites" if is_on => {
            "ciphers cannot be chosen; there are only some that encrypt with authentication and forward secrecy"
        }
        "sentinel" => "there is no Sentinel",
        _ => return None,
    };
    Some(why.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(lines: &[&str]) -> Result<Settings, String> {
        let directives = lines.iter().map(|line| {
            let mut words = line.split(' ').map(|word| word.replace("\"\"", ""));
            let name = words.next().expect("a name");
            let place = format!("--{name}");
            Directive { name, values: words.collect(), place }
        });
        of(&directives.collect::<Vec<_>>(), "keys")
    }

    fn variable(lines: &[&str], name: &str) -> Option<String> {
        settings(lines).expect("right").variables.get(name).cloned()
    }

    #[test]
    fn what_has_a_meaning_is_set() {
        let of = |lines: &[&str], name| variable(lines, name).expect("set");
        assert_eq!(of(&["port 7000", "port 7001"], "PORT"), "7001");
        assert_eq!(of(&["bind 127.0.0.1 -::1"], "BIND"), "127.0.0.1 -::1");
        assert_eq!(of(&["appendfsync always"], "DURABILITY"), "quorum");
        assert_eq!(of(&["appendfsync everysec"], "DURABILITY"), "async");
        assert_eq!(of(&["health-port 7002"], "HEALTH_PORT"), "7002");
        assert_eq!(of(&["databases 40"], "DATABASES"), "40");
        assert_eq!(variable(&["databases 4"], "DATABASES"), None);
        assert_eq!(of(&["rename-command FLUSHALL \"\""], "DISABLED_COMMANDS"), "keys,FLUSHALL");
        assert_eq!(of(&["enable-debug-command no"], "DISABLED_COMMANDS"), "keys,debug");
        assert_eq!(of(&["dir /none", "aclfile users.acl"], "ACL_FILE"), "/none/users.acl");
        let lines =
            ["requirepass a", "maxmemory 100mb", "save 900 1", "save 60 5", "user b on +@all"];
        let parameters = settings(&lines).expect("right").parameters;
        let parameters: Vec<_> =
            parameters.iter().map(|(name, value)| (&**name, &**value)).collect();
        let expected = [
            ("maxmemory", "100mb"),
            ("requirepass", "a"),
            ("save", "900 1 60 5"),
            ("user", "b on +@all"),
        ];
        assert_eq!(parameters, expected);
    }

    #[test]
    fn what_has_none_is_told() {
        let lines = ["pidfile /run/a", "repl-timeout 5", "hz 10", "appendonly no", "save \"\""];
        let settings = settings(&lines).expect("right");
        assert_eq!(settings.notes.len(), 1);
        assert!(settings.notes[0].ends_with(": pidfile, repl-timeout"));
    }

    #[test]
    fn what_would_be_missed_is_refused() {
        for (line, why) in [
            ("replicaof 10.0.0.1 6379", "no replication"),
            ("cluster-enabled yes", "not available"),
            ("rename-command CONFIG secret", "keep their names"),
            ("tls-ca-cert-dir /etc/ssl", "tls-ca-cert-file"),
            ("requirepas a", "misspelt"),
            ("maxmemory lots", "must be a memory value"),
            ("appendfsync often", "always, everysec or no"),
            ("protected-mode maybe", "'yes' or 'no'"),
            ("port", "missing"),
        ] {
            let error = settings(&[line]).expect_err(line);
            assert!(error.contains(why) && error.starts_with("--"), "{error}");
        }
        assert!(settings(&["replicaof no one", "min-replicas-to-write 0"]).is_ok());
    }
}
