//! Validates settings as a start does, before there is a server.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use ferric_config::{Environment, Settings, Value};
use ferric_engine::io::PosixIo;
use ferric_engine::{OpenError, Options, ReadOnlyStore};

use crate::base::machine::shards;
use crate::base::options::ServerOptions;
use crate::node::catalog;
use crate::node::file_copies::{recover, stored_catalog};
use crate::node::opening::for_values;
use crate::node::server::Server;
use crate::startup::disabled;
use crate::state::acl::{self, File};
use crate::state::config::Config;
use crate::state::config::bindings::{self, Binding};
use crate::state::sidecars;

/// Memory for reading a store, besides its index.
const STORE_MEMORY_BYTES: u64 = 64 << 20;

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

/// Configures a server as [`crate::open`] does, without opening or changing its store.
///
/// # Errors
/// The error that the start would fail with.
pub fn dry_run(settings: &Settings) -> Result<Effective, String> {
    configure(settings).map(|config| Effective::of(&config))
}

/// Like [`dry_run`], but also reads the store in `store_dir` if that may decide who has access.
/// Also returns the warnings about access that the start would log.
///
/// # Errors
/// The error that the start would fail with.
pub fn dry_run_with_store(
    settings: &Settings,
    store_dir: &Path,
) -> Result<(Effective, Vec<String>), String> {
    let config = configure(settings)?;
    let is_node = settings.cluster.is_some();
    let mut warnings = Vec::new();
    match (is_node || !config.acl().is_closed()).then(|| open_read_only(settings, store_dir)) {
        // A running server reports its access itself.
        None | Some(Ok(None) | Err(OpenError::Locked(_))) => {}
        Some(Err(error @ OpenError::Corrupt { .. })) if !is_node => return Err(error.to_string()),
        Some(Err(_)) if has_cloud_tier(settings) => warnings.push(
            "a store with a cloud tier is not read, so a password in it is not considered".into(),
        ),
        Some(Err(error)) => {
            warnings.push(format!("a password in the store is not considered: {error}"))
        }
        Some(Ok(Some(store))) => {
            warnings = recover(&config, store.0.engine())?.warnings;
            if is_node && let Some(stored) = stored_catalog(store.0.engine()).transpose() {
                let record = Path::new(&config.options().data_dir).join(sidecars::STARTUP);
                let record = std::fs::read(record).unwrap_or_default();
                if stored.ok().and_then(|it| catalog::predict(&config, &it, &record)).is_none() {
                    warnings.push("the cluster's users cannot be read on this node".into());
                }
            }
        }
    }
    warnings.extend(config.acl().open_access_warning());
    Ok((Effective::of(&config), warnings))
}

/// Checks a node that is about to move a single server's store into its subdirectory. If its start
/// were refused after that, a single server could no longer use the directory either.
///
/// # Errors
/// The error that the start would fail with.
pub fn check_conversion(settings: &Settings) -> Result<(), String> {
    let dir = Path::new(settings.get("data-dir").text().unwrap_or_default());
    if settings.cluster.is_none() || !has_store(dir) {
        return Ok(());
    }
    let config = configure(settings)?;
    match open_read_only(settings, dir) {
        Ok(Some(store)) => recover(&config, store.0.engine()).map(drop),
        Err(error @ OpenError::Corrupt { .. }) => Err(format!(
            "{error}. Nothing was changed. Run `ferricstore check {}`, and then salvage the store \
             or use a backup",
            dir.display()
        )),
        Err(OpenError::Config(why)) if !has_cloud_tier(settings) => Err(why),
        // The node reports these itself, or can read what is in the cloud tier.
        Ok(None) | Err(_) => Ok(()),
    }
}

/// Refuses to let the cloud tier follow the archive to a location that lacks its objects.
///
/// # Errors
/// The error that the start fails with.
pub fn check_tier_location(settings: &Settings) -> Result<(), String> {
    let dir = Path::new(settings.get("data-dir").text().unwrap_or_default());
    let is_inherited = settings.get("cloud-tier").text().is_none();
    let recorded = std::fs::read_to_string(dir.join(ferric_engine::TIER_LOCATION_FILE));
    match (recorded, settings.cloud_tier()?) {
        (Ok(old), Some(new)) if is_inherited && old != new.to_string() => Err(format!(
            "this store's cloud tier is in {old}/tier/, and does not move with the archive. Set \
             FERRICSTORE_CLOUD_TIER={old}, and never delete that folder. If you have moved it \
             yourself, set that variable to the new location"
        )),
        _ => Ok(()),
    }
}

fn has_store(dir: &Path) -> bool {
    dir.join("STORE").exists()
}

fn has_cloud_tier(settings: &Settings) -> bool {
    settings.cloud_tier().is_ok_and(|tier| tier.is_some())
}

/// A store whose lock is free once this is dropped, so that the next check can open it.
struct OpenStore(ReadOnlyStore);

impl Drop for OpenStore {
    fn drop(&mut self) {
        // Nothing was written, so nothing can be lost.
        let _ = self.0.engine().close();
    }
}

/// `None` if `dir` has no store. It gets no cloud tier, which could claim its prefix.
fn open_read_only(settings: &Settings, dir: &Path) -> Result<Option<OpenStore>, OpenError> {
    let mut options = Options::new(dir, Arc::new(PosixIo));
    options.shards = shards::for_settings(settings);
    options.max_memory = STORE_MEMORY_BYTES;
    let options = for_values(options, settings.get("databases").integer().unwrap_or_default());
    has_store(dir).then(|| ReadOnlyStore::open(options).map(OpenStore)).transpose()
}

fn configure(settings: &Settings) -> Result<Config, String> {
    let text = |name| settings.get(name).text();
    let data_dir = Path::new(text("data-dir").unwrap_or_default());
    let options = ServerOptions {
        password: text("password").map(Vec::from),
        acl_file: text("acl-file").map(PathBuf::from),
        max_clients: settings.get("maxclients").integer().unwrap_or_default(),
        protected_mode: *settings.get("protected-mode") == Value::Bool(true),
        parameters: settings.parameters.clone(),
        data_dir: text("data-dir").unwrap_or_default().to_owned(),
        node: settings.cluster.as_ref().map(|_| String::new()),
        buckets: settings.bucket_options()?,
        ..ServerOptions::default()
    };
    disabled(settings.get("disabled-commands").list())
        .map_err(|why| format!("FERRICSTORE_DISABLED_COMMANDS: {why}"))?;
    crate::features::archive::Archiving::configure(&options, Arc::new(PosixIo), data_dir)?;
    let file = File::new(Arc::new(PosixIo), data_dir.join(sidecars::SETTINGS));
    Config::read(&options, data_dir.join(sidecars::USERS), &file)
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

/// The settings in effect now.
pub fn effective(server: &Server) -> Effective {
    Effective::of(server.config())
}

/// Validates a parameter whose syntax only the server knows; see [`ferric_config::conf::Check`].
///
/// # Errors
/// Redis's explanation.
pub fn check_parameter(name: &str, value: &str) -> Result<(), String> {
    match bindings::of(name) {
        Some(Binding::Text(_, parse)) => parse(value.as_bytes()).map(drop),
        None if name == "rename-command" => disabled(&[value.to_owned()]).map(drop),
        // The caller knows the file and the line.
        None if name == "user" => acl::verify(Path::new(""), format!("user {value}").as_bytes())
            .map_err(|why| why.trim_start_matches(":1:").trim().to_owned()),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use ferric_test_support::TempDir;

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

    /// A directory whose server has run with this ACL file.
    fn stopped_store(users: &str) -> TempDir {
        let dir = TempDir::new();
        std::fs::write(dir.path().join(sidecars::USERS), users).expect("written");
        let mut options = Options::new(dir.path(), Arc::new(PosixIo));
        options.segment_size = 1 << 20;
        let server = crate::open(options, ServerOptions::default()).expect("opened");
        server.engine().close().expect("closed");
        dir
    }

    fn settings_in(dir: &TempDir, variables: &[(&str, &str)]) -> Settings {
        let dir = [("DATA_DIR", dir.path().to_str().expect("text"))];
        let all = dir.iter().chain(variables);
        let all = all.map(|(name, value)| (format!("FERRICSTORE_{name}"), (*value).to_owned()));
        load(&Environment::new(all)).expect("valid")
    }

    #[test]
    fn a_dry_run_with_the_store_judges_an_emptied_acl_file_as_a_start_does() {
        for (users, needs_login, warning) in [
            ("", false, "is empty, so the server is open"),
            ("user default off", true, "keeps its"),
        ] {
            let dir = stopped_store(users);
            std::fs::write(dir.path().join(sidecars::USERS), "").expect("written");
            let (effective, warnings) =
                dry_run_with_store(&settings_in(&dir, &[]), dir.path()).expect("starts");
            assert!(effective.needs_login == needs_login && warnings[0].contains(warning));
        }
    }

    #[test]
    fn a_conversion_is_refused_in_advance_for_damage_and_for_wrong_settings() {
        for (name, cause) in [(sidecars::SETTINGS, "line 1"), ("segment-", "damaged data")] {
            let dir = stopped_store("user default off");
            std::fs::write(dir.path().join(sidecars::SETTINGS), "").expect("written");
            let node = "a@127.0.0.1";
            let settings = settings_in(
                &dir,
                &[
                    ("NODE_NAME", node),
                    ("CLUSTER_NODES", node),
                    ("COOKIE", "made-up-for-this-test"),
                ],
            );
            assert_eq!(check_conversion(&settings), Ok(()));
            for file in std::fs::read_dir(dir.path()).expect("listed").flatten() {
                if file.file_name().to_string_lossy().starts_with(name) {
                    std::fs::write(file.path(), "nonsense").expect("written");
                }
            }
            let error = check_conversion(&settings).expect_err("refused");
            assert!(error.contains(cause), "{error}");
        }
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
