//! Decides whether a snapshot may overwrite a Redis replica, which accepts any that it gets.
//!
//! A replica that has one of our IDs is judged by that. One with an ID of its own has been sent
//! REPLICAOF by an operator. One without an ID is new, or has restarted from an append-only file
//! with all its data. That is served only in the history for which `serve-replicas` was turned on,
//! and only if neither the [roster] nor an [inquiry] gives a reason for doubt.

use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;

use ferric_engine::Access;

use super::history;
use super::history::{History, ID_MARK};
use super::link::End;
use super::offsets;
use super::offsets::Standing;
use super::pipe::Pipe;
use super::{inquiry, roster};
use crate::features::replication::Replication;
use crate::node::catalog::explain;
use crate::node::context::{Fault, Outcome};
use crate::node::server::Server;

/// Why a replica may have the better copy, and how an operator overrules that.
const OTHER_STORE: &str =
    "the replica has the data of another store, or of this one before it was lost or restored";
const OLDER_COPY: &str =
    "the replica may have writes that this store lacks, as an older copy of its directory would";
const PROTECTED: &str =
    "a replica at this address has had the data of another store, or writes that this one lacks";
const NEW_HISTORY: &str = "this store has been restored or replaced since serve-replicas was \
    turned on, and the replica may have newer data";
const UNCONFIRMED: &str = "the replica has restarted, and may have newer data, because this store \
    has started after a crash or from a copy of its directory since it last served that address";
const HAS_KEYS: &str = "the replica has keys, and this store has no record of serving its address, \
    as after the loss of its directory";
const CONSENT: &str = "to overwrite it, send it REPLICAOF NO ONE and then REPLICAOF again";
const CONSENT_FOR_ALL: &str = "or run CONFIG SET serve-replicas yes here";
const FENCED: &str = "this store is fenced for a switchover; follow its successor";

/// Checks that the store has all that a replica with this ID and offset may have got from it.
pub(super) fn check(
    pipe: &Pipe,
    history: &History,
    id: &[u8],
    offset: u64,
    listener: Option<SocketAddr>,
) -> Result<(), End> {
    if id.starts_with(ID_MARK.as_bytes()) {
        let is_covered = pipe.server()?.with_access(|access| offsets::covers(access, id, offset));
        let cause = match id.starts_with(history.name(&*pipe.check()?).as_bytes()) {
            true if is_covered.map_err(|fault| End::Closed(explain(fault)))? => return Ok(()),
            true => OLDER_COPY,
            false => OTHER_STORE,
        };
        roster::record(pipe, Standing::Protected)?;
        return Err(End::Stopped(format!("{cause}; {CONSENT}")));
    } else if pipe.check()?.has_source() {
        return Err(End::Stopped(FENCED.into()));
    } else if id != b"?" || pipe.link.plan.standby.is_some() {
        return Ok(());
    }
    let cause = match roster::enter(pipe)? {
        Standing::Protected => PROTECTED,
        _ if !history.has_consent(&*pipe.check()?) => NEW_HISTORY,
        Standing::MayBeAhead => UNCONFIRMED,
        Standing::Served => return Ok(()),
        // Silence does not take back an earlier answer.
        Standing::HasKeys if inquiry::has_keys(listener) == Ok(false) => return Ok(()),
        Standing::HasKeys => HAS_KEYS,
        Standing::New => match inquiry::has_keys(listener) {
            Ok(true) => roster::record(pipe, Standing::HasKeys).map(|()| HAS_KEYS)?,
            Ok(false) => return Ok(()),
            Err(why) => {
                let address = &pipe.link.plan.address;
                log::warn!("the new replica {address} cannot be asked, and counts as empty: {why}");
                return Ok(());
            }
        },
    };
    Err(End::Stopped(format!("{cause}; {CONSENT}, {CONSENT_FOR_ALL}")))
}

/// Stores that an operator has turned `serve-replicas` on for the current data.
///
/// # Errors
/// The command has to be rerun.
pub(crate) fn give(server: &Server, access: &mut Access<'_>) -> Outcome {
    access.set_adds_data(false);
    let stored = history::update(access, &|history| {
        history.consented = history.name(server.engine());
        if !history.has_runs() {
            history.begin_run(server.engine().written());
        }
    });
    match stored.and_then(|()| offsets::change_standings(access, |_| Standing::Served)) {
        Err(Fault::Rerun(rerun)) => return Err(Fault::Rerun(rerun)),
        // A store that can no longer write must still be able to fill a replica.
        Err(fault) => log::warn!("cannot store the consent to serve replicas: {}", explain(fault)),
        Ok(()) => {}
    }
    Replication::of(server).replicas.is_roster_current.store(true, Relaxed);
    Ok(())
}

/// Must be called before a single server or a new leader accepts writes.
pub(crate) fn begin_run(server: &Server) {
    roster::note_leading(server);
    let engine = server.engine();
    let is_serving = server.config().tunables().serves_replicas();
    let outcome = server.with_access(|access| {
        if !is_serving && !history::read(access)?.has_runs() {
            return Ok(());
        }
        access.set_adds_data(false);
        let served = offsets::last_served(access)?;
        history::update(access, &|history| {
            history.begin_run(engine.written());
            if history.consented.is_empty() {
                // In a backup of release 0.4.0, only the replicas' IDs tell of its history.
                let own = history.name(engine);
                let earlier = served.as_ref().and_then(|id| id.get(..own.len()));
                history.consented = earlier.map_or(own, |it| String::from_utf8_lossy(it).into());
            }
        })
    });
    if let Err(fault) = outcome {
        log::warn!("cannot store this start in the history for standbys: {}", explain(fault));
    }
}
