//! Validates settings as a start does, before there is a server.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use ferric_config::{Environment, Settings, Value};
use ferric_engine::io::PosixIo;

use crate::base::options::ServerOptions;
use crate::startup::disabled;
use crate::state::acl::{File, open_users};
use crate::state::config::Config;
use crate::state::config::bindings::{self, Binding};
use crate::state::sidecars;

/// The settings in effect after a start, with the users file and CONFIG REWRITE's file applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Effective {
    /// Whether clients have to authenticate.
    pub needs_login: bool,
    /// Whether protected mode is on.
    pub protected_mode: bool,
    /// The maximum number of connections.
    pub max_clients: usize,
}

/// The settings of a server that starts in this environment.
///
/// # Errors
/// A wrong setting, or a misspelled password variable that would leave the server open.
pub fn load(env: &Environment) -> Result<Settings, String> {
    let settings = Settings::load(env)?;
    match env.misspelled_password() {
        Some(name) if !dry_run(&settings)?.needs_login => Err(format!(
            "{name} is set, but there is no such setting, and the server would run without a \
             password. Use FERRICSTORE_PASSWORD, FERRICSTORE_PASSWORD_FILE or \
             FERRICSTORE_ACL_FILE, or unset {name}"
        )),
        _ => Ok(settings),
    }
}

/// Configures a server as [`crate::Server::open`] does, without opening or changing its store.
///
/// # Errors
/// The error that the start would fail with.
pub fn dry_run(settings: &Settings) -> Result<Effective, String> {
    let text = |name| settings.get(name).text();
    let data_dir = Path::new(text("data-dir").unwrap_or_default());
    let options = ServerOptions {
        password: text("password").map(Vec::from),
        acl_file: text("acl-file").map(PathBuf::from),
        max_clients: settings.get("maxclients").integer().unwrap_or_default(),
        protected_mode: *settings.get("protected-mode") == Value::Bool(true),
        parameters: settings.parameters.clone(),
        ..ServerOptions::default()
    };
    disabled(settings.get("disabled-commands").list())
        .map_err(|why| format!("FERRICSTORE_DISABLED_COMMANDS: {why}"))?;
    let of_archive = ServerOptions {
        data_dir: text("data-dir").unwrap_or_default().to_owned(),
        node: settings.cluster.as_ref().map(|_| String::new()),
        s3: settings.s3_options()?,
        ..options.clone()
    };
    crate::state::archive::Archiving::configure(&of_archive, Arc::new(PosixIo), data_dir)?;
    let acl = open_users(Arc::new(PosixIo), data_dir.join(sidecars::USERS), &options)?;
    let config = Config::new(options, Arc::clone(&acl))?;
    config.restore(&File::new(Arc::new(PosixIo), data_dir.join(sidecars::SETTINGS)))?;
    Ok(Effective::of(&config))
}

impl Effective {
    fn of(config: &Config) -> Effective {
        Effective {
            needs_login: config.acl().is_closed(),
            protected_mode: config.protected_mode(),
            max_clients: config.max_clients(),
        }
    }
}

impl crate::node::server::Server {
    /// The settings in effect now.
    pub fn effective(&self) -> Effective {
        Effective::of(self.config())
    }
}

/// Validates a parameter whose syntax only the server knows; see [`ferric_config::conf::Check`].
///
/// # Errors
/// Redis's explanation.
pub fn check_parameter(name: &str, value: &str) -> Result<(), String> {
    match bindings::of(name) {
        Some(Binding::Text(_, parse)) => parse(value.as_bytes()).map(drop),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start(variables: &[(&str, &str)]) -> Result<Effective, String> {
        let all = [("DATA_DIR", "/none")].iter().chain(variables);
        let all = all.map(|(name, value)| (format!("FERRICSTORE_{name}"), (*value).to_owned()));
        dry_run(&load(&Environment::new(all))?)
    }

    #[test]
    fn a_misspelled_password_stops_the_start_unless_another_is_in_effect() {
        let typo = ("PASWORD", "secret");
        for open in [("PORT", "1"), ("PARAMETERS", "user default on nopass")] {
            let error = start(&[typo, open]).expect_err("refused");
            assert!(error.starts_with("FERRICSTORE_PASWORD is set") && !error.contains("secret"));
        }
        for closed in
            [("PASSWORD", "a"), ("PARAMETERS", "requirepass a"), ("PARAMETERS", "user default off")]
        {
            assert!(start(&[typo, closed]).expect("starts").needs_login, "{closed:?}");
        }
    }

    #[test]
    fn a_dry_run_fails_where_a_start_fails() {
        for (variable, why) in [
            (("ACL_FILE", "/none/users.acl"), "/none/users.acl"),
            (("DISABLED_COMMANDS", "nosuch"), "no such command"),
            (("PARAMETERS", "user a +nosuch"), "nosuch"),
            (("PARAMETERS", "timeout soon"), "timeout"),
        ] {
            assert!(start(&[variable]).expect_err(why).contains(why), "{variable:?}");
        }
        assert_eq!(check_parameter("save", "1"), Err("Invalid save parameters".to_owned()));
    }

    #[test]
    fn a_dry_run_applies_saved_changes() {
        let dir = std::env::temp_dir().join(format!("ferricstore-dry-run-{}", std::process::id()));
        std::fs::create_dir_all(&dir).expect("created");
        std::fs::write(dir.join(sidecars::SETTINGS), "protected-mode yes -> no\nmaxclients 7\n")
            .expect("written");
        let effective = start(&[("DATA_DIR", &dir.to_string_lossy())]);
        std::fs::remove_dir_all(&dir).expect("removed");
        let expected = Effective { needs_login: false, protected_mode: false, max_clients: 7 };
        assert_eq!(effective, Ok(expected));
    }
}
