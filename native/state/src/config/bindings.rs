//! Connects the parameters of the settings table to the state of a running server.
//!
//! The table defines names, syntax, bounds and defaults. A binding only says where a value lives.

use std::sync::atomic::Ordering::Relaxed;

use ferric_commands::database_set::DatabaseSet;
use ferric_commands::eviction::POLICIES;
use ferric_commands::notifications::EventFilter;
use ferric_config::parse_redis_size;
use ferric_runtime::sync::RwLock;
use ferric_values::numbers::{parse_f64, parse_i64};

use super::source::SourceSettings;
use super::{Config, databases};
use crate::clients::output_limits::OutputLimits;

/// Where the value of a parameter lives.
pub enum Binding {
    /// A number as `Kind::parse_redis` returns it: getter and setter.
    Number(fn(&Config) -> i64, fn(&Config, i64)),
    /// Text with a syntax of its own: getter and parser.
    Text(fn(&Config) -> Vec<u8>, fn(&[u8]) -> Result<Change, String>),
    /// A getter only: CONFIG SET does not store the value here.
    Shown(fn(&Config) -> String),
}

/// Applies a value that has been validated.
pub(super) type Change = Box<dyn FnOnce(&Config)>;

/// Binds a `Limit`.
macro_rules! limit {
    ($group:ident.$field:ident) => {
        Binding::Number(|c| c.$group().$field.get(), |c, n| c.$group().$field.set(n))
    };
}

/// Binds an atomic integer of `Config`.
macro_rules! atomic {
    ($field:ident) => {
        Binding::Number(|c| c.$field.load(Relaxed) as i64, |c, n| c.$field.store(n as _, Relaxed))
    };
}

/// The binding of a parameter, by its current name. One that has none shows the value that the
/// server was started with, or else the table's default.
pub fn of(parameter: &str) -> Option<Binding> {
    use Binding::{Number, Shown, Text};
    Some(match parameter {
        // Of the two choices, `allchannels` and `argon2id` are the first.
        "acl-pubsub-default" => {
            Number(|c| (!c.acl.open_channels()).into(), |c, n| c.acl.set_open_channels(n == 0))
        }
        "password-hash" => {
            Number(|c| (!c.acl.slow_passwords()).into(), |c, n| c.acl.set_slow_passwords(n == 0))
        }
        "acllog-max-len" => {
            Number(|c| c.acl.log().limit() as i64, |c, n| c.acl.log().set_limit(n as usize))
        }
        "protected-mode" => {
            Number(|c| c.protected_mode().into(), |c, n| c.protected_mode.store(n != 0, Relaxed))
        }
        "proto-max-bulk-len" => {
            Number(|c| c.max_bulk() as i64, |c, n| c.limits.set_max_bulk(n as u64))
        }
        "maxmemory" => {
            Number(|c| c.eviction().limit() as i64, |c, n| c.eviction().set_limit(n as u64))
        }
        "maxmemory-policy" => Number(policy, |c, n| c.eviction().set_policy(n as usize)),
        "maxmemory-samples" => {
            Number(|c| c.eviction().samples() as i64, |c, n| c.eviction().set_samples(n as usize))
        }
        "busy-reply-threshold" => atomic!(busy_threshold),
        "client-query-buffer-limit" => atomic!(max_query),
        "spread-clients" => limit!(tunables.spreads_always),
        "maxclients" => atomic!(max_clients),
        "tracking-table-max-keys" => atomic!(max_tracked),

        "cluster-read-staleness-ms" => limit!(tunables.read_staleness_ms),
        "feed-retention" => limit!(tunables.feed_retention),
        "latency-monitor-threshold" => limit!(tunables.latency_threshold),
        "latency-tracking" => limit!(tunables.latency_tracking),
        "maxmemory-clients" => limit!(tunables.clients_memory),
        "min-replicas-max-lag" => limit!(tunables.max_replica_lag_s),
        "min-replicas-to-write" => limit!(tunables.min_replicas),
        "once-max-ids" => limit!(tunables.once_max_ids),
        "slowlog-log-slower-than" => limit!(tunables.slowlog_slower_than),
        "commandlog-request-larger-than" => limit!(tunables.request_larger_than),
        "commandlog-reply-larger-than" => limit!(tunables.reply_larger_than),
        "commandlog-large-request-max-len" => limit!(tunables.large_request_max_len),
        "commandlog-large-reply-max-len" => limit!(tunables.large_reply_max_len),
        "reported-redis-version" => limit!(limits.reported_version),
        "search-default-dialect" => limit!(tunables.search_dialect),
        "search-timeout" => limit!(tunables.search_timeout_ms),
        "serve-replicas" => limit!(tunables.serve_replicas),
        "serve-replicas-databases" => limit!(tunables.replica_databases),
        "serve-replicas-max-lag" => limit!(tunables.replica_max_lag),
        "serve-replicas-modules" => limit!(tunables.replica_modules),
        "serve-replicas-target" => limit!(tunables.replica_target),
        "slowlog-max-len" => limit!(tunables.slowlog_max_len),
        "timeout" => limit!(tunables.timeout_s),
        "tls-replication" => limit!(tunables.tls_replication),

        "hash-max-listpack-entries" => limit!(thresholds.hash_max_entries),
        "hash-max-listpack-value" => limit!(thresholds.hash_max_value),
        "hll-sparse-max-bytes" => limit!(thresholds.hll_sparse_max),
        "list-compress-depth" => limit!(thresholds.list_compress_depth),
        "list-max-listpack-size" => limit!(thresholds.list_max_size),
        "max-whole-elements" => limit!(thresholds.max_whole_elements),
        "page-size" => limit!(thresholds.page_size),
        "set-max-intset-entries" => limit!(thresholds.set_max_intset),
        "stream-idmp-duration" => limit!(thresholds.stream_idmp_duration),
        "stream-idmp-maxsize" => limit!(thresholds.stream_idmp_maxsize),
        "stream-node-max-bytes" => limit!(thresholds.stream_node_bytes),
        "stream-node-max-entries" => limit!(thresholds.stream_node_entries),
        "zset-max-listpack-entries" => limit!(thresholds.zset_max_entries),
        "zset-max-listpack-value" => limit!(thresholds.zset_max_value),

        "async-databases" => Text(
            |c| c.async_databases().text().into(),
            |list| database_list(list, Config::async_databases),
        ),
        "evictable-databases" => Text(
            |c| c.eviction().databases().text().into(),
            |list| database_list(list, |c| c.eviction().databases()),
        ),
        "availability-zone" => Text(|c| c.zone().into(), |name| zone(name, |c| &c.zone)),
        "cluster-preferred-zone" => {
            Text(|c| c.preferred_zone().into(), |name| zone(name, |c| &c.preferred_zone))
        }
        "client-output-buffer-limit" => Text(|c| c.output_limits().text().into(), output_limits),
        "latency-tracking-info-percentiles" => Text(show_percentiles, percentiles),
        "masterauth" => Text(|_| Vec::new(), |word| source(word, |it| &mut it.login[1])),
        "masteruser" => Text(|_| Vec::new(), |word| source(word, |it| &mut it.login[0])),
        "tls-client-cert-file" => Text(
            |c| c.source.read().certificate_file.clone(),
            |path| source(path, |it| &mut it.certificate_file),
        ),
        "tls-client-key-file" => {
            Text(|c| c.source.read().key_file.clone(), |path| source(path, |it| &mut it.key_file))
        }
        "notify-keyspace-events" => Text(|c| c.events.text().into(), events),
        "requirepass" => Text(Config::password, password),
        "save" => Text(|c| c.save_points.read().clone(), save_points),

        "aclfile" => Shown(|c| c.acl.file().path().to_string_lossy().into_owned()),
        "appendfsync" => Shown(|c| if c.is_async() { "everysec" } else { "always" }.into()),
        "databases" => Shown(|c| c.fixed.databases.to_string()),
        "dir" => Shown(|c| match c.redis_files.written().and_then(|file| file.parent()) {
            Some(dir) => dir.display().to_string(),
            None => c.fixed.data_dir.clone(),
        }),
        "port" => Shown(|c| c.fixed.port.to_string()),
        "unixsocket" => Shown(|c| c.fixed.unix_socket.clone().unwrap_or_default()),
        "unixsocketgroup" => Shown(|c| c.given("unixsocketgroup", "")),
        "unixsocketperm" => Shown(|c| c.given("unixsocketperm", "0")),
        // Unless they are set, these show what Redis shows instead of the table's default.
        "bind" => Shown(|c| c.given("bind", "")),
        "loglevel" => Shown(|c| c.given("loglevel", "notice")),
        "tls-port" => Shown(|c| c.given("tls-port", "0")),
        "tls-protocols" => Shown(|c| c.given("tls-protocols", "")),
        _ => return None,
    })
}

fn policy(config: &Config) -> i64 {
    let current = config.eviction().policy().name;
    POLICIES.iter().position(|policy| policy.name == current).unwrap_or_default() as i64
}

fn password(value: &[u8]) -> Result<Change, String> {
    let password = value.to_vec();
    Ok(Box::new(move |config| {
        config.acl.set_password(&password);
        config.remember_password(password);
    }))
}

fn source(value: &[u8], field: fn(&mut SourceSettings) -> &mut Vec<u8>) -> Result<Change, String> {
    let value = value.to_vec();
    Ok(Box::new(move |config| *field(&mut config.source.write()) = value))
}

fn database_list(value: &[u8], set: fn(&Config) -> &DatabaseSet) -> Result<Change, String> {
    let databases = databases::parse(value)?;
    Ok(Box::new(move |config| set(config).set(&databases)))
}

/// A zone's name must fit on a line of INFO and of the settings file.
fn zone(value: &[u8], field: fn(&Config) -> &RwLock<String>) -> Result<Change, String> {
    const MAX_BYTES: usize = 255;
    let name = String::from_utf8(value.to_vec())
        .ok()
        .filter(|name| name.len() <= MAX_BYTES && !name.contains(char::is_control))
        .ok_or_else(|| format!("argument must be a line of text of at most {MAX_BYTES} bytes"))?;
    Ok(Box::new(move |config| *field(config).write() = name))
}

fn events(value: &[u8]) -> Result<Change, String> {
    let wanted =
        EventFilter::parse(value).ok_or("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.")?;
    Ok(Box::new(move |config| config.events.set(wanted)))
}

/// Only the classes named in the value are changed.
fn output_limits(value: &[u8]) -> Result<Change, String> {
    fn size(word: &[u8]) -> Result<u64, String> {
        parse_redis_size(word).filter(|size| i64::try_from(*size).is_ok()).ok_or_else(String::new)
    }
    OutputLimits::default().changed(value, size)?;
    let value = value.to_vec();
    Ok(Box::new(move |config| {
        let mut limits = config.output_limits.write();
        *limits = limits.changed(&value, size).unwrap_or(*limits);
        config.largest_reply.store(limits.normal().max_bytes(), Relaxed);
    }))
}

/// Parses `save`: empty, or pairs of seconds and number of changes.
fn save_points(value: &[u8]) -> Result<Change, String> {
    let numbers: Vec<_> = value.split(|byte| *byte == b' ').map(parse_i64).collect();
    let is_point = |pair: &[Option<i64>]| matches!(pair, [Some(1..), Some(0..)]);
    if !value.is_empty() && !numbers.chunks(2).all(is_point) {
        return Err("Invalid save parameters".to_owned());
    }
    let points = value.to_vec();
    Ok(Box::new(move |config| *config.save_points.write() = points))
}

/// Percentages, separated by spaces.
fn percentiles(value: &[u8]) -> Result<Change, String> {
    /// Bounds the length of a line of INFO.
    const MAX_COUNT: usize = 64;
    let words = value.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
    let numbers: Option<Vec<f64>> = words.map(parse_f64).collect();
    let numbers = numbers.filter(|all| all.len() <= MAX_COUNT);
    let numbers = numbers.ok_or("Invalid latency-tracking-info-percentiles parameters")?;
    if !numbers.iter().all(|number| (0.0..=100.0).contains(number)) {
        Err("latency-tracking-info-percentiles parameters should sit between [0.0,100.0]")?;
    }
    Ok(Box::new(move |config| *config.percentiles.write() = numbers))
}

fn show_percentiles(config: &Config) -> Vec<u8> {
    config.percentiles().iter().map(f64::to_string).collect::<Vec<_>>().join(" ").into()
}
