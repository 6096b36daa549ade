//! The configuration that CONFIG GET and CONFIG SET see, under Redis's parameter names.
//!
//! The parameters are those of the table in `ferric_config`; `bindings` says where each value
//! lives.

pub mod bindings;
mod cluster_wide;
mod databases;
mod password;
mod rewrite;
mod saved;
mod source;
pub mod tunables;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::time::Duration;

use ferric_commands::RedisVersion;
use ferric_commands::database_set::DatabaseSet;
use ferric_commands::eviction::Eviction;
use ferric_commands::limits::Limits;
use ferric_commands::notifications::EventFilter;
use ferric_config::{Access, Setting, table};
use ferric_engine::Durability;
use ferric_runtime::sync::{Mutex, RwLock};
use ferric_values::thresholds::Thresholds;

use crate::acl::Acl;
use crate::base::options::ServerOptions;
use crate::clients::output_limits::OutputLimits;
use crate::redis_files::RedisFiles;
use bindings::{Binding, Change};
use tunables::Tunables;

/// The configuration of a running server.
pub struct Config {
    acl: Arc<Acl>,
    password: RwLock<Vec<u8>>,
    /// The hashes from the settings file, while they stand in for `password`.
    password_hashes: RwLock<Option<String>>,
    max_clients: AtomicUsize,
    protected_mode: AtomicBool,
    max_query: AtomicU64,
    /// In milliseconds.
    busy_threshold: AtomicU64,
    output_limits: RwLock<OutputLimits>,
    /// The hard limit of the `normal` class, cached because every call needs it.
    largest_reply: AtomicUsize,
    /// The command latency percentiles that INFO shows.
    percentiles: RwLock<Vec<f64>>,
    /// When Redis would write a snapshot (`save`).
    save_points: RwLock<Vec<u8>>,
    redis_files: RedisFiles,
    source: RwLock<source::SourceSettings>,
    zone: RwLock<String>,
    preferred_zone: RwLock<String>,
    limits: Limits,
    tunables: Tunables,
    events: EventFilter,
    async_databases: DatabaseSet,
    max_tracked: AtomicUsize,
    /// The parameters that the server was started with, and later changes of those without a binding.
    given: RwLock<Vec<(String, String)>>,
    fixed: ServerOptions,
    /// The values of the mutable parameters at startup.
    initial: Vec<(&'static str, Vec<u8>)>,
    saved: Mutex<saved::Saved>,
}

impl Config {
    /// `acl` holds the users, and the parameters that concern them.
    ///
    /// # Errors
    /// A parameter in `options` has an invalid value.
    pub fn new(options: ServerOptions, acl: Arc<Acl>) -> Result<Config, String> {
        let mut config = Config {
            acl,
            password: RwLock::new(options.password.clone().unwrap_or_default()),
            max_clients: AtomicUsize::default(),
            protected_mode: AtomicBool::default(),
            max_query: AtomicU64::default(),
            busy_threshold: AtomicU64::default(),
            output_limits: RwLock::default(),
            largest_reply: AtomicUsize::new(usize::MAX),
            percentiles: RwLock::default(),
            save_points: RwLock::default(),
            redis_files: RedisFiles::new(&options.data_dir, &options.parameters)?,
            source: RwLock::default(),
            zone: RwLock::default(),
            preferred_zone: RwLock::default(),
            limits: Limits::new(options.databases),
            tunables: Tunables::default(),
            events: EventFilter::default(),
            async_databases: DatabaseSet::default(),
            max_tracked: AtomicUsize::default(),
            given: RwLock::new(options.parameters.clone()),
            fixed: options,
            initial: Vec::new(),
            password_hashes: RwLock::default(),
            saved: Mutex::default(),
        };
        config.apply_defaults()?;
        config.apply_options()?;
        config.initial = config.mutable_values();
        Ok(config)
    }

    /// The default user's password (`requirepass`); empty if none is set.
    pub fn password(&self) -> Vec<u8> {
        self.password.read().clone()
    }

    /// A secret has no default to apply: an empty password would reset the default user.
    fn apply_defaults(&self) -> Result<(), String> {
        for setting in table::settings().filter(|it| it.access == Access::Mutable && !it.is_secret)
        {
            let default = setting.parameter_kind.normalize(setting.default)?;
            self.change(setting, default.as_bytes())?(self);
        }
        Ok(())
    }

    fn apply_options(&self) -> Result<(), String> {
        self.max_clients.store(self.fixed.max_clients as usize, Relaxed);
        self.protected_mode.store(self.fixed.protected_mode, Relaxed);
        let is_mutable = |name: &str| {
            table::parameters().any(|(known, it)| known == name && it.access == Access::Mutable)
        };
        let given = self.fixed.parameters.iter().filter(|(name, _)| is_mutable(name));
        let pairs: Vec<_> =
            given.map(|(name, value)| (name.as_bytes(), value.as_bytes())).collect();
        self.set(&pairs).map_err(|line| String::from_utf8_lossy(&line).into_owned())?;
        self.names_databases(&pairs).map(drop)
    }

    /// Maximum number of connections.
    pub fn max_clients(&self) -> usize {
        self.max_clients.load(Relaxed)
    }

    /// Whether protected mode is on.
    pub fn protected_mode(&self) -> bool {
        self.protected_mode.load(Relaxed)
    }

    /// The limits that data commands need.
    #[inline]
    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    /// Longest argument on the wire, in bytes (`proto-max-bulk-len`).
    #[inline]
    pub fn max_bulk(&self) -> usize {
        self.limits.max_bulk()
    }

    /// Longest command on the wire, in bytes (`client-query-buffer-limit`).
    #[inline]
    pub fn max_query(&self) -> usize {
        usize::try_from(self.max_query.load(Relaxed)).unwrap_or(usize::MAX)
    }

    /// How long a script may block other clients before they get a BUSY error
    /// (`busy-reply-threshold`).
    pub fn busy_threshold(&self) -> Duration {
        Duration::from_millis(self.busy_threshold.load(Relaxed))
    }

    /// The output limits of all client classes (`client-output-buffer-limit`).
    pub fn output_limits(&self) -> OutputLimits {
        *self.output_limits.read()
    }

    /// Maximum bytes of pending replies for a client without subscriptions.
    #[inline]
    pub fn largest_reply(&self) -> usize {
        self.largest_reply.load(Relaxed)
    }

    /// The command latency percentiles that INFO shows (`latency-tracking-info-percentiles`).
    pub fn percentiles(&self) -> Vec<f64> {
        self.percentiles.read().clone()
    }

    /// This node's zone (`availability-zone`); empty if none is set.
    pub fn zone(&self) -> String {
        self.zone.read().clone()
    }

    /// The zone that attracts the leader (`cluster-preferred-zone`); empty if none is set.
    pub fn preferred_zone(&self) -> String {
        self.preferred_zone.read().clone()
    }

    /// Sizes at which encodings change.
    #[inline]
    pub fn thresholds(&self) -> &Thresholds {
        &self.limits.thresholds
    }

    /// The version of Redis that INFO and HELLO show: the setting `reported-redis-version`.
    #[inline]
    pub fn redis_version(&self) -> RedisVersion {
        self.limits.redis_version()
    }

    /// Numeric settings that can be changed at run time.
    #[inline]
    pub fn tunables(&self) -> &Tunables {
        &self.tunables
    }

    /// Maximum number of tracked keys (`tracking-table-max-keys`); 0 = unlimited.
    pub fn max_tracked(&self) -> usize {
        self.max_tracked.load(Relaxed)
    }

    /// Which keyspace events are sent (`notify-keyspace-events`).
    #[inline]
    pub fn events(&self) -> &EventFilter {
        &self.events
    }

    /// `maxmemory` and the related eviction settings.
    #[inline]
    pub fn eviction(&self) -> &Arc<Eviction> {
        &self.limits.eviction
    }

    /// Number of databases.
    #[inline]
    pub fn databases(&self) -> u16 {
        self.fixed.databases
    }

    /// The startup options.
    pub fn options(&self) -> &ServerOptions {
        &self.fixed
    }

    /// The value that a parameter was given at the start or by the listeners.
    fn given(&self, name: &str, default: &str) -> String {
        let given = self.given.read();
        let found = given.iter().find(|(known, _)| known == name);
        found.map_or(default, |(_, value)| value).to_owned()
    }

    fn replace_given(&self, name: &str, value: Option<String>) {
        let mut given = self.given.write();
        given.retain(|(other, _)| other != name);
        given.extend(value.map(|value| (name.to_owned(), value)));
    }

    /// Whether the `save` schedule asks for a snapshot, so many seconds and changes after the last.
    pub fn is_save_due(&self, seconds: u64, changes: impl Fn() -> u64) -> bool {
        let points = String::from_utf8_lossy(&self.save_points.read()).into_owned();
        let numbers: Vec<u64> = points.split(' ').flat_map(str::parse).collect();
        numbers.as_chunks::<2>().0.iter().any(|point| seconds >= point[0] && changes() >= point[1])
    }

    /// The files that Redis's backup jobs copy.
    pub fn redis_files(&self) -> &RedisFiles {
        &self.redis_files
    }

    /// Whether replies do not wait for the disk.
    #[inline]
    pub fn is_async(&self) -> bool {
        matches!(self.fixed.durability, Durability::Async { .. })
    }

    /// Sets all `pairs` (names and values) atomically.
    ///
    /// # Errors
    /// The error line, without its `-`.
    pub fn set(&self, pairs: &[(&[u8], &[u8])]) -> Result<(), Vec<u8>> {
        self.prepare(pairs)?.into_iter().for_each(|change| change(self));
        Ok(())
    }

    /// Validates `pairs` and returns those that the listeners have to apply first.
    ///
    /// # Errors
    /// See [`Config::set`].
    pub fn listener_changes(
        &self,
        pairs: &[(&[u8], &[u8])],
    ) -> Result<Vec<(String, String)>, Vec<u8>> {
        self.prepare(pairs)?;
        let theirs = pairs.iter().filter_map(|(name, value)| {
            let (name, _) =
                table::parameter(name).filter(|(_, it)| it.access == Access::Listener)?;
            Some((name.to_owned(), String::from_utf8_lossy(value).into_owned()))
        });
        Ok(theirs.collect())
    }

    /// Validates all names, then all values, in the order in which Redis reports errors.
    fn prepare(&self, pairs: &[(&[u8], &[u8])]) -> Result<Vec<Change>, Vec<u8>> {
        let mut found: Vec<(&str, &Setting, &[u8])> = Vec::new();
        for (name, value) in pairs {
            let (name, setting) = table::parameter(name).ok_or_else(|| unknown(name))?;
            if setting.access == Access::Immutable {
                return Err(refusal(name, IMMUTABLE));
            }
            if found.iter().any(|(other, ..)| *other == name) {
                return Err(refusal(name, "duplicate parameter"));
            }
            found.push((name, setting, value));
        }
        let changes = found.into_iter().map(|(name, setting, value)| {
            self.change(setting, value).map_err(|why| refusal(name, &why))
        });
        changes.collect()
    }

    fn change(&self, setting: &Setting, value: &[u8]) -> Result<Change, String> {
        let name = setting.parameter.unwrap_or_default();
        match (setting.access, bindings::of(name)) {
            (Access::Mutable, Some(Binding::Number(_, set))) => {
                let number = setting.parameter_kind.parse_redis(value)?.ok_or(IMMUTABLE)?;
                Ok(Box::new(move |config| set(config, number)))
            }
            (Access::Mutable, Some(Binding::Text(_, parse))) => parse(value),
            (Access::Listener, _) => {
                let value = str::from_utf8(value).map_err(|_| "the value is not valid UTF-8")?;
                let kept = (!setting.is_secret).then(|| value.to_owned());
                Ok(Box::new(move |config| config.replace_given(name, kept)))
            }
            (Access::Ignored, _) => {
                let shown = match setting.kind.parse_redis(value)? {
                    Some(number) => setting.kind.format_redis(number),
                    None if value.len() > MAX_IGNORED_BYTES => Err("the value is too long")?,
                    None => String::from_utf8_lossy(value).into_owned(),
                };
                let is_new = self.value(setting) != shown.as_bytes();
                Ok(Box::new(move |config| {
                    if is_new {
                        log::info!("the parameter {name} has no meaning here and is ignored");
                    }
                    config.replace_given(name, Some(shown));
                }))
            }
            (Access::Fixed, _) if self.value(setting).eq_ignore_ascii_case(value) => {
                Ok(Box::new(|_| ()))
            }
            _ => Err(IMMUTABLE.to_owned()),
        }
    }

    fn value(&self, setting: &Setting) -> Vec<u8> {
        let name = setting.parameter.unwrap_or_default();
        match bindings::of(name) {
            Some(Binding::Number(get, _)) => setting.parameter_kind.format_redis(get(self)).into(),
            Some(Binding::Text(get, _)) => get(self),
            Some(Binding::Shown(get)) => get(self).into(),
            None if setting.is_secret => Vec::new(),
            None if setting.variable().is_some() || setting.access == Access::Ignored => {
                self.given(name, setting.default).into()
            }
            None => setting.default.into(),
        }
    }

    /// The value of the parameter with this name, in any case.
    pub fn get_named(&self, name: &[u8]) -> Option<Vec<u8>> {
        table::parameter(name).map(|(_, setting)| self.value(setting))
    }

    /// Names and values of the parameters that match `wanted`, in the table's order.
    pub fn get(&self, wanted: impl Fn(&[u8]) -> bool) -> Vec<(&'static str, Vec<u8>)> {
        let matching = table::parameters().filter(|(name, _)| wanted(name.as_bytes()));
        matching.map(|(name, setting)| (name, self.value(setting))).collect()
    }
}

/// Bounds the text that is kept for an ignored parameter.
const MAX_IGNORED_BYTES: usize = 4096;
const IMMUTABLE: &str = "can't set immutable config";

fn unknown(name: &[u8]) -> Vec<u8> {
    [b"ERR Unknown option or number of arguments for CONFIG SET - '", name, b"'"].concat()
}

fn refusal(name: &str, why: &str) -> Vec<u8> {
    format!("ERR CONFIG SET failed (possibly related to argument '{name}') - {why}").into()
}

#[cfg(test)]
mod tests {
    use ferric_config::Kind;

    use super::*;
    use crate::acl::DEFAULT;
    use crate::testing::users;

    fn config() -> Config {
        Config::new(ServerOptions::default(), users()).expect("right values")
    }

    fn value(config: &Config, name: &str) -> String {
        let found = config.get(|n| n == name.as_bytes());
        String::from_utf8(found[0].1.clone()).expect("text")
    }

    #[test]
    fn every_mutable_parameter_has_a_binding_of_its_own() {
        let mutable = || table::settings().filter(|it| it.access == Access::Mutable);
        for setting in mutable().filter(|it| it.parameter_kind != Kind::Text) {
            let (config, name) = (config(), setting.parameter.expect("a name"));
            let before = value(&config, name);
            let mut candidates = vec!["2097152", "77", "2", "no", "yes"];
            if let Kind::Choice(choices) = setting.parameter_kind {
                candidates = choices.to_vec();
            } else if setting.parameter_kind == Kind::Databases {
                candidates = vec!["1,2"];
            }
            let is_valid = |it: &&str| setting.parameter_kind.parse_redis(it.as_bytes()).is_ok();
            let new = candidates.into_iter().filter(is_valid).find(|it| *it != before).expect(name);
            config.set(&[(name.as_bytes(), new.as_bytes())]).expect(name);
            let lines = setting.parameter_names().map(|name| format!("{name} {before} -> {new}\n"));
            assert_eq!(config.changes(), lines.collect::<String>());
        }
    }

    #[test]
    fn the_table_lists_the_eviction_policies_in_their_order() {
        let Kind::Choice(names) = table::get("eviction-policy").kind else { panic!("a choice") };
        assert_eq!(names, ferric_commands::eviction::POLICIES.map(|policy| policy.name));
    }

    #[test]
    fn setting_is_all_or_nothing() {
        let config = config();
        let error = config.set(&[(b"maxclients", b"5"), (b"protected-mode", b"maybe")]);
        assert!(error.expect_err("refused").ends_with(b"argument must be 'yes' or 'no'"));
        assert_eq!(value(&config, "maxclients"), "10000");
        config.set(&[(b"MaxClients", b"5"), (b"protected-mode", b"NO")]).expect("accepted");
        assert_eq!((value(&config, "maxclients"), config.protected_mode()), ("5".into(), false));
    }

    #[test]
    fn fixed_values_can_be_repeated_but_not_changed() {
        let config = config();
        assert_eq!(config.set(&[(b"hz", b"10"), (b"appendonly", b"YES")]), Ok(()));
        let error = config.set(&[(b"appendonly", b"no")]).expect_err("refused");
        assert!(error.ends_with(
            b"(possibly related to argument 'appendonly') - can't set immutable config"
        ));
        assert!(config.set(&[(b"databases", b"16")]).is_err());
    }

    #[test]
    fn harmless_parameters_are_validated_and_shown() {
        let config = config();
        config.set(&[(b"slave-lazy-flush", b"NO"), (b"repl-backlog-size", b"1kb")]).expect("set");
        assert_eq!(value(&config, "replica-lazy-flush"), "no");
        assert_eq!(value(&config, "repl-backlog-size"), "1024");
        for (name, wrong) in [("hz", "often"), ("replica-priority", "0"), ("repl-typo", "1")] {
            assert!(config.set(&[(name.as_bytes(), wrong.as_bytes())]).is_err(), "{name}");
        }
        for setting in table::CONSTANTS.iter().filter(|it| it.access == Access::Ignored) {
            let pair = (setting.name.as_bytes(), setting.default.as_bytes());
            config.set(&[pair]).expect(setting.name);
        }
    }

    #[test]
    fn sizes_have_the_syntax_and_errors_of_redis() {
        let config = config();
        let set = |size: &str| config.set(&[(b"proto-max-bulk-len", size.as_bytes())]);
        assert_eq!((set("1Gb"), config.max_bulk()), (Ok(()), 1 << 30));
        assert!(set("1.5gb").expect_err("refused").ends_with(b"must be a memory value"));
        for wrong in ["100", "", "0", "99999999999999999999", "9999999999999gb"] {
            let error = String::from_utf8(set(wrong).expect_err("out of range")).expect("text");
            assert!(error.contains("between 1048576 and"), "{error}");
        }
    }

    #[test]
    fn a_threshold_has_two_names() {
        let config = config();
        config.set(&[(b"hash-max-ziplist-entries", b"3")]).expect("accepted");
        assert_eq!(value(&config, "hash-max-listpack-entries"), "3");
        assert_eq!(config.thresholds().hash_max_entries.size(), 3);
        config.set(&[(b"hll-sparse-max-bytes", b"1kb")]).expect("accepted");
        assert_eq!(config.thresholds().hll_sparse_max.size(), 1024);
        config.set(&[(b"list-compress-depth", b"2")]).expect("accepted");
        assert_eq!(value(&config, "list-compress-depth"), "2");
        for (name, wrong) in [
            ("hash-max-ziplist-entries", "-1"),
            ("list-max-listpack-size", "x"),
            ("list-compress-depth", "-1"),
            ("list-compress-depth", "2147483648"),
        ] {
            assert!(config.set(&[(name.as_bytes(), wrong.as_bytes())]).is_err());
        }
    }

    fn may_log_in(config: &Config, word: &[u8]) -> bool {
        config.acl.log_in(DEFAULT, word, true).expect("told").is_some()
    }

    #[test]
    fn requirepass_sets_the_default_users_password() {
        let config = config();
        config.set(&[(b"requirepass", b"a\0b")]).expect("accepted");
        assert_eq!(value(&config, "requirepass"), "a\0b");
        assert!(config.acl.is_closed() && may_log_in(&config, b"a\0b"));
        for wrong in [&b""[..], b"a", b"a\0c", b"A\0b"] {
            assert!(!may_log_in(&config, wrong), "{wrong:?}");
        }
        config.set(&[(b"requirepass", b"")]).expect("accepted");
        assert!(!config.acl.is_closed() && may_log_in(&config, b"any"));
    }
}
