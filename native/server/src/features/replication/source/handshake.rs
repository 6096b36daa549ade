//! The replication handshake, from a new connection to the source's reply to PSYNC.

use std::io::{BufRead, Read};

use super::apply::Applier;
use super::records::{Consent, Data, Link, NO_ID, Position};
use super::socket::Connection;
use super::spool::Input;
use super::standby::Standby;
use super::standby::admission::{admit, follow_successor, needs_copy, note_offer};
use super::state::shown;
use super::{End, slots};
use crate::base::clock::wall_clock_us;
use crate::features::replication::standby::{Greeting, LACKS_WRITES, OPTION, RECEIPT_OPTION};

/// Maximum bytes of a reply.
const MAX_REPLY_BYTES: u64 = 1 << 20;

/// The source is about to send a snapshot.
pub(super) struct FullSync {
    pub replication_id: String,
    pub offset: u64,
    /// The source's number of keys, if it reports them.
    pub keys: Option<u64>,
    /// See [`Greeting::receipt`].
    pub receipt: String,
    /// The source is known to have had all writes that this store has from it.
    pub is_continuation: bool,
}

/// Sends a command, and returns its reply: a string, or the text of an error.
type Ask<'a> = dyn FnMut(&[&[u8]]) -> Result<Result<String, String>, End> + 'a;

/// Returns no full sync if the source continues its command stream at the store's position.
pub(super) fn run(
    applier: &mut Applier<'_>,
    connection: &Connection,
    input: &mut Input<'_>,
) -> Result<(Option<FullSync>, Option<Standby>), End> {
    let server = applier.store().get()?;
    let source = applier.source();
    let [user, password] = server.config().source_login();
    let name = format!("{:016x}", server.engine().timeline().0);
    drop(server);
    let user = source.user.clone().unwrap_or(user);
    let password = source.password.clone().unwrap_or(password);
    let mut ask = |args: &[&[u8]]| {
        super::connection::send(connection, args)?;
        reply(input)
    };
    if !password.is_empty() || !user.is_empty() {
        let args = [&b"AUTH"[..], &user, &password];
        let args = if user.is_empty() { &[args[0], args[2]][..] } else { &args };
        // An error about an unknown command would quote the password.
        ask(args)?.map_err(|why| refusal("the login", why.split(", with args").next()))?;
    }
    // A user for replication may be allowed nothing but REPLCONF and PSYNC.
    let info = ask(&[b"INFO"])?.ok();
    let info = info.as_deref();
    let is_ferricstore = field(info, "ferricstore_version").is_some();
    if is_ferricstore || info.is_none() {
        let answer = ask(&[b"REPLCONF", OPTION.as_bytes(), name.as_bytes()])?;
        if let Some(greeting) = answer.as_deref().ok().and_then(Greeting::decode) {
            return with_ferricstore(applier, &mut ask, info, greeting);
        }
        match answer {
            _ if !is_ferricstore && !applier.position().is_standby => {}
            Err(why) if !why.starts_with("ERR Unrecognized") => {
                return Err(refusal("REPLCONF", Some(&why)));
            }
            _ if is_ferricstore => {
                return Err(End::stopped(
                    "the source's release of FerricStore cannot have a standby; upgrade it, and \
                     run FERRICSTORE.FOLLOW RESUME",
                ));
            }
            _ => {}
        }
    }
    Ok((with_redis(applier, &mut ask, info)?, None))
}

fn with_ferricstore(
    applier: &mut Applier<'_>,
    ask: &mut Ask<'_>,
    info: Option<&str>,
    greeting: Greeting,
) -> Result<(Option<FullSync>, Option<Standby>), End> {
    follow_successor(applier, &greeting)?;
    note_offer(applier.position_mut(), &greeting.history);
    let mut position = applier.position().clone();
    let cursor = admit(applier, &greeting)?;
    applier.become_standby();
    let next = cursor.as_ref().map_or("-1".into(), |_| (position.offset + 1).to_string());
    // Only an empty store gets a copy without asking. If that fails, the source checks its data
    // before the next attempt, and so can say why.
    let is_empty = position.data == Data::Own && !position.may_copy && position.full_syncs == 0;
    if cursor.is_none() {
        position.marked.current_at_ms = wall_clock_us() / 1000;
        if position.error.is_empty() && !is_empty {
            log::info!("migration: connected; the source reads all data before it sends a copy");
        }
    }
    let standby = Some(Standby::new(&greeting, position.marked.clone()));
    if greeting.is_extended {
        // A copy gives up writes that the source lacks only if its operator has been told of them.
        let is_waived = position.is_ahead && position.may_copy_any()
            || position.replication_id != greeting.history;
        let receipt = if is_waived { "" } else { &position.marked.receipt };
        let mut args = vec![b"REPLCONF", RECEIPT_OPTION.as_bytes(), receipt.as_bytes()];
        if is_empty {
            args.extend([&b"capa"[..], b"eof"]);
        }
        ask(&args)?.map_err(|why| refusal("REPLCONF", Some(&why)))?;
    }
    let answer = ask(&[b"PSYNC", cursor.as_deref().unwrap_or("?").as_bytes(), next.as_bytes()])?;
    let answer = answer.map_err(|why| match why.strip_prefix("NOCURSOR ") {
        Some(why) => {
            applier.position_mut().is_ahead = why == LACKS_WRITES;
            applier.position_mut().may_copy = false;
            needs_copy(&shown(why.as_bytes()))
        }
        None => refusal("PSYNC", Some(&why)),
    })?;
    match (&answer.split(' ').collect::<Vec<_>>()[..], cursor) {
        (["FULLRESYNC", _, "0"], None) => {
            let replication_id = greeting.history;
            Ok((
                Some(FullSync {
                    replication_id,
                    offset: 0,
                    receipt: greeting.receipt,
                    is_continuation: false,
                    keys: info.map(key_count),
                }),
                standby,
            ))
        }
        (["CONTINUE", ..], Some(_)) => {
            record_continuation(applier, greeting.history).map(|()| (None, standby))
        }
        _ => Err(unexpected(answer.as_bytes())),
    }
}

fn with_redis(
    applier: &mut Applier<'_>,
    ask: &mut Ask<'_>,
    info: Option<&str>,
) -> Result<Option<FullSync>, End> {
    // Unlike the replication ID, this is known before the source begins a snapshot.
    let process = shown(field(info, "run_id").unwrap_or_default().as_bytes());
    note_offer(applier.position_mut(), &format!("redis{process}"));
    if applier.position().handover.is_some() {
        return Err(End::stopped(super::CUT_BACK));
    } else if applier.position().is_standby && !applier.position().may_copy_any() {
        return Err(needs_copy("the source is no longer a FerricStore server"));
    }
    let own_slots = slots::of_group(&*applier.store().get()?);
    let source = applier.source();
    if field(info, "redis_mode").or(field(info, "server_mode")) == Some("sentinel") {
        return Err(End::stopped("the source is a Sentinel; follow the master that it names"));
    }
    let may_be_clustered = field(info, "cluster_enabled") != Some("0");
    let cluster = if may_be_clustered { ask(&[b"CLUSTER", b"INFO"])?.ok() } else { None };
    let shards = field(cluster.as_deref(), "cluster_size");
    let is_shard = shards.map_or(field(info, "cluster_enabled") == Some("1"), |it| it != "1");
    if let Some(own) = &own_slots {
        slots::check_source(own, ask(&[b"CLUSTER", b"NODES"])?).map_err(End::stopped)?;
    } else if is_shard && !source.is_skipped("other-shards") {
        let message = "the source is a node of a Redis Cluster, and has only its own shard's keys";
        return Err(End::Stopped { name: "other-shards".into(), message: message.into() });
    }
    // As in Redis, a source need not support these. Port 0 is sent because with the real port the
    // source's Sentinels would treat this store as their replica, and wait for it in every
    // failover.
    let _ = ask(&[b"REPLCONF", b"listening-port", b"0"])?;
    let _ = ask(&[b"REPLCONF", b"capa", b"eof", b"capa", b"psync2"])?;
    // Otherwise Valkey sends an older format, which has no expiry times for hash fields.
    let _ = ask(&[b"REPLCONF", b"version", b"9.1.0"])?;
    applier.set_json_version(json_version(info));
    let position = applier.position().clone();
    let (id, next) = match position.data {
        Data::Copy if position.replication_id != NO_ID => {
            (position.replication_id.as_str(), (position.offset + 1).to_string())
        }
        _ => ("?", "-1".to_owned()),
    };
    let answer = ask(&[b"PSYNC", id.as_bytes(), next.as_bytes()])?;
    let answer = answer.map_err(|why| refusal("PSYNC", Some(&why)))?;
    let is_id = |id: &str| id.len() == 40 && id.bytes().all(|byte| byte.is_ascii_alphanumeric());
    let replication_id = match answer.split(' ').collect::<Vec<_>>()[..] {
        ["FULLRESYNC", id, offset] if is_id(id) => {
            let offset = offset.parse::<i64>().ok().and_then(|it| it.try_into().ok());
            let offset = offset.ok_or_else(|| unexpected(answer.as_bytes()))?;
            return Ok(Some(FullSync {
                replication_id: id.into(),
                offset,
                receipt: String::new(),
                is_continuation: is_continuation(&position, id, offset, info),
                keys: info.map(key_count),
            }));
        }
        ["CONTINUE"] if id != "?" => id.to_owned(),
        // After its own failover or restart, the source has another ID for the same history.
        ["CONTINUE", new] if id != "?" && is_id(new) => new.to_owned(),
        _ => return Err(unexpected(answer.as_bytes())),
    };
    record_continuation(applier, replication_id).map(|()| None)
}

/// Whether a Redis source with this ID and offset has passed through the store's position.
fn is_continuation(position: &Position, id: &str, offset: u64, info: Option<&str>) -> bool {
    if position.data != Data::Copy {
        return position.replication_id == id;
    } else if position.replication_id == id {
        return offset >= position.offset;
    }
    // After a failover or a restart from a snapshot, the source tells where its earlier ID ended.
    let next = field(info, "second_repl_offset").and_then(|it| it.parse().ok());
    field(info, "master_replid2") == Some(&position.replication_id) && next > Some(position.offset)
}

fn record_continuation(applier: &mut Applier<'_>, replication_id: String) -> Result<(), End> {
    let position = applier.position().clone();
    log::info!("migration: continuing at the source's offset {}", position.offset);
    let (partial_syncs, position) =
        (position.partial_syncs + 1, position.with_link(Link::Streaming));
    applier.record(Position {
        replication_id,
        partial_syncs,
        consent: Consent::Similar,
        may_copy: false,
        is_ahead: false,
        ..position
    })
}

fn refusal(what: &str, why: Option<&str>) -> End {
    End::Broken(format!("the source refused {what}: {}", shown(why.unwrap_or("").as_bytes())))
}

pub(super) fn unexpected(reply: &[u8]) -> End {
    End::Broken(format!("unexpected reply from the source: {}", shown(reply)))
}

/// The next line, without the empty ones with which a source keeps the connection alive.
pub(super) fn line(input: &mut Input<'_>) -> Result<Vec<u8>, End> {
    loop {
        let mut line = Vec::new();
        input.take(MAX_REPLY_BYTES).read_until(b'\n', &mut line)?;
        match line.trim_ascii_end() {
            _ if !line.ends_with(b"\n") => return Err(unexpected(&line)),
            [] => {}
            text => return Ok(text.to_vec()),
        }
    }
}

/// Reads a reply: a string, or the text of an error.
fn reply(input: &mut Input<'_>) -> Result<Result<String, String>, End> {
    let line = line(input)?;
    let text = String::from_utf8_lossy(&line[1..]).into_owned();
    match (line[0], text.parse::<u64>()) {
        (b'+', _) => Ok(Ok(text)),
        (b'-', _) => Ok(Err(text)),
        (b'$', Ok(len @ ..MAX_REPLY_BYTES)) => {
            let mut bytes = Vec::new();
            input.take(len + 2).read_to_end(&mut bytes)?;
            Ok(Ok(String::from_utf8_lossy(&bytes).into_owned()))
        }
        _ => Err(unexpected(&line)),
    }
}

fn field<'i>(info: Option<&'i str>, name: &str) -> Option<&'i str> {
    info?.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
}

/// The source's RedisJSON version. If unknown, assumes one that keeps empty documents, which loses
/// no key.
fn json_version(info: Option<&str>) -> u32 {
    let mut lines = info.unwrap_or_default().lines();
    let rest = lines.find_map(|line| line.strip_prefix("module:name=ReJSON,ver="));
    rest.and_then(|rest| rest.split(',').next()?.parse().ok()).unwrap_or(20899)
}

/// The number of keys in all databases, by a server's INFO.
pub fn key_count(info: &str) -> u64 {
    let count = |line: &str| {
        let (_, rest) = line.strip_prefix("db")?.split_once(":keys=")?;
        rest.split(',').next()?.parse::<u64>().ok()
    };
    info.lines().filter_map(count).fold(0, u64::saturating_add)
}
