//! The source's part of the [standby protocol](crate::features::replication::standby).

mod marks;
mod pin;

use std::sync::atomic::Ordering::Relaxed;

use ferric_engine::Meta;
use ferric_engine::feed::{FeedError, Position};
use ferric_runtime::thread;
use ferric_values::Kind;

use super::history::History;
use super::link::{End, Part};
use super::output::Output;
use super::pipe::{CHECK_INTERVAL, Pipe};
use crate::base::clock::steady_ms;
use crate::features::feed::cursor::Signer;
use crate::features::replication::Replication;
use crate::features::replication::standby::{
    Greeting, LACKS_WRITES, Message, OPTION, is_copied, is_protected,
};
use crate::node::context::Fault;
use crate::node::server::Server;
pub(super) use marks::Marker;

const MAX_NAME_BYTES: usize = 64;

const NO_LOG: &str = "NOCURSOR the source no longer has the log that this standby needs";
const TOO_FAR: &str =
    "NOCURSOR the standby is further behind than the source's serve-replicas-max-lag";

/// The history that a standby has to match. A move of slots changes it too.
pub(crate) fn history_name(server: &Server, history: &History) -> String {
    format!("{}{:016x}", history.name(server.engine()), server.groups().routes.load().record.epoch)
}

/// The reply to a standby that introduces itself by this name.
pub(crate) fn greet(server: &Server, history: History, name: &[u8]) -> Result<String, Fault> {
    if name.len() > MAX_NAME_BYTES || !name.iter().all(u8::is_ascii_alphanumeric) {
        return Err(Fault::error("ERR syntax error"));
    }
    let greeting = Greeting {
        history: history_name(server, &history),
        databases: server.databases(),
        needs_login: is_protected(server),
        is_sharded: server.groups().routes.load().record.is_sharded(),
        has_source: server.engine().has_source() && Replication::of(server).source.follows(),
        is_extended: true,
        receipt: history.receipt(server.engine().durable()),
        succession: history.succession,
        sent_ms: steady_ms(),
    };
    Ok(greeting.encode())
}

/// Where a standby continues, as far as that can be checked without the disk.
pub(crate) fn position_of(
    server: &Server,
    cursor: &[u8],
    is_confirmed: Option<bool>,
) -> Result<Position, Fault> {
    let position = Signer::of(server.engine()).verify(cursor)?.position;
    let max_lag = server.config().tunables().replica_max_lag.get().unsigned_abs();
    if server.engine().durable().saturating_sub(position.unread()) > max_lag {
        return Err(no_cursor(TOO_FAR, is_confirmed).into());
    }
    Ok(position)
}

/// The error for a standby that seems to be behind. Its remedy is a full copy, so it must not be
/// taken for one that is ahead.
fn no_cursor(error: &str, is_confirmed: Option<bool>) -> String {
    match is_confirmed {
        Some(true) => error.into(),
        Some(false) => format!("NOCURSOR {LACKS_WRITES}"),
        None => format!("{error}, but a source that was rolled back may lack its writes"),
    }
}

/// Refuses a standby that has writes which this store lacks. See [`History::confirms`].
pub(super) fn check_receipt(
    pipe: &Pipe,
    history: &History,
    receipt: &str,
) -> Result<Option<bool>, End> {
    match history.confirms(receipt) {
        Some(false) => Err(refuse(pipe, &format!("NOCURSOR {LACKS_WRITES}"))),
        is_confirmed => Ok(is_confirmed),
    }
}

fn refuse(pipe: &Pipe, error: &str) -> End {
    let end = End::Closed(error.into());
    pipe.link.refuse(end.clone(), error);
    end
}

/// Answers a standby's PSYNC, once it is known whether the log continues at `position`.
pub(super) fn continue_at(
    pipe: &Pipe,
    position: Position,
    is_confirmed: Option<bool>,
) -> Result<Position, End> {
    let engine = pipe.check()?;
    let reader = engine.read_changes(position.clone(), None, true);
    let error = match reader.and_then(|mut reader| reader.read().map(drop)) {
        Ok(()) => {
            log::info!("the standby {} continues at its cursor", pipe.link.plan.address);
            pipe.replication.replicas.clear_stop(&pipe.link.plan);
            pipe.replication.replicas.partial_syncs.fetch_add(1, Relaxed);
            return pipe.send(Part::Preamble, b"+CONTINUE\r\n").map(|()| position);
        }
        Err(FeedError::Diverged) => format!("NOCURSOR {LACKS_WRITES}"),
        Err(FeedError::Missing) if !engine.follows() => no_cursor(NO_LOG, is_confirmed),
        // Another attempt may reach another node.
        Err(error) => super::refusal(&format!(
            "{error} on this node; name the source's leader, or run FERRICSTORE.FOLLOW RESUME RESYNC"
        )),
    };
    Err(refuse(pipe, &error))
}

/// Tells a standby why its stream cannot continue. It would otherwise ask for the same part again.
pub(super) fn report_end(out: &mut Output, end: &End) {
    if out.is_for_standby() && !matches!(end, End::Closed(_)) {
        send(out, &Message::Stop(end.reason().as_bytes()));
        out.flush();
        while out.pipe.check().is_ok() {
            thread::sleep(CHECK_INTERVAL);
        }
    }
}

/// Passes on the change of a reserved key, if a standby copies it.
pub(super) fn send_record(out: &mut Output, key: &[u8], value: Option<(Meta, &[u8])>) {
    if out.is_for_standby() && is_copied(key) {
        let expiry_ms = value.map_or(0, |(meta, _)| meta.expiry_ms);
        send(out, &Message::Record { key, expiry_ms, value: value.map(|(_, value)| value) });
    }
}

/// Passes on a delta as it is, and returns true, where a replica would need the whole value or run
/// a series's rules itself. Top-K sketches and t-digests are left out, because RESTORE may arrange
/// their contents differently.
pub(super) fn send_delta(out: &mut Output, key: &[u8], meta: Meta, delta: &[u8]) -> bool {
    let Meta { kind, expiry_ms, .. } = meta;
    let is_sent = out.is_for_standby()
        && matches!(
            Kind::of(kind),
            Some(Kind::Json | Kind::Bloom | Kind::Cuckoo | Kind::CountMin | Kind::TimeSeries)
        );
    if is_sent {
        let message = Message::Delta { key, kind, expiry_ms, delta };
        out.command(&[b"REPLCONF", OPTION.as_bytes(), &message.encode()]);
    }
    is_sent
}

/// Sends a message that needs no database.
fn send(out: &mut Output, message: &Message<'_>) {
    out.bare(&[b"REPLCONF", OPTION.as_bytes(), &message.encode()]);
}
