//! Decides whether a snapshot may overwrite a Redis replica, which accepts any that it gets.
//!
//! A replica that has one of our IDs is judged by that. One with an ID of its own has been sent
//! REPLICAOF by an operator. One without an ID is new, or has restarted from an append-only file
//! with all its data. That is served only in the history for which `serve-replicas` was turned on,
//! and only if the [roster] gives no reason for doubt.

use ferric_engine::Access;
use ferric_runtime::thread;

use super::consumer::Caller;
use super::pipe::{CHECK_INTERVAL, Pipe};
use super::roster::{self, Roster};
use crate::node::catalog::explain;
use crate::node::context::{Fault, Outcome};
use crate::node::server::Server;
use crate::state::replicas::history::{self, History, ID_MARK};
use crate::state::replicas::link::End;
use crate::state::replicas::offsets;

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
const CONSENT: &str = "to overwrite it, send it REPLICAOF NO ONE and then REPLICAOF again";
const CONSENT_FOR_ALL: &str = "or run CONFIG SET serve-replicas yes here";
const FENCED: &str = "this store is fenced for a switchover; follow its successor";

/// Checks that the store has all that a replica with this ID and offset may have got from it.
pub(super) fn check(pipe: &Pipe, history: &History, id: &[u8], offset: u64) -> Result<(), End> {
    let server = pipe.server()?;
    let covers = |id: &[u8], offset| {
        let covered = server.with_access(|access| offsets::covers(access, id, offset));
        covered.map_err(|fault| End::Closed(explain(fault)))
    };
    let read_roster = || {
        let roster = server.with_access(|access| roster::update(access, &|_| ()));
        roster.map_err(|fault| End::Closed(explain(fault)))
    };
    let protection = offsets::protection_id(&pipe.link.plan.address);
    if id.starts_with(ID_MARK.as_bytes()) {
        let cause = match id.starts_with(history.name(server.engine()).as_bytes()) {
            true if covers(id, offset)? => return Ok(()),
            true => OLDER_COPY,
            false => OTHER_STORE,
        };
        if !covers(protection.as_bytes(), 0)? {
            protect(pipe, &protection)?;
        }
        return Err(End::Stopped(format!("{cause}; {CONSENT}")));
    }
    let cause = if server.engine().has_source() {
        return Err(End::Stopped(FENCED.into()));
    } else if id != b"?" || pipe.link.plan.standby.is_some() {
        return Ok(());
    } else if covers(protection.as_bytes(), 0)? {
        PROTECTED
    } else if !history.has_consent(server.engine()) {
        NEW_HISTORY
    } else if read_roster()?.may_be_ahead(&pipe.link.plan.address) {
        UNCONFIRMED
    } else {
        return Ok(());
    };
    Err(End::Stopped(format!("{cause}; {CONSENT}, {CONSENT_FOR_ALL}")))
}

/// Stores the protection. After a failure, the replica's next request tries again.
fn protect(pipe: &Pipe, id: &str) -> Result<(), End> {
    let mut caller = Caller::default();
    loop {
        match caller.poll(&*pipe.server()?, [b"REPLICA", id.as_bytes(), b"0"]) {
            None => thread::sleep(CHECK_INTERVAL),
            Some(outcome) => {
                let failed = |why| {
                    format!(
                        "the replica may have the better copy, and that cannot be stored: {why}"
                    )
                };
                return outcome.map_err(|why| End::Stopped(failed(why)));
            }
        }
    }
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
    let stored = stored.and_then(|()| roster::update(access, &Roster::allow_all).map(drop));
    match stored.and_then(|()| offsets::clear_protections(access)) {
        Err(Fault::Rerun(rerun)) => return Err(Fault::Rerun(rerun)),
        // A store that can no longer write must still be able to fill a replica.
        Err(fault) => log::warn!("cannot store the consent to serve replicas: {}", explain(fault)),
        Ok(()) => {}
    }
    Ok(())
}

/// Must be called before a single server or a new leader accepts writes.
pub(crate) fn begin_run(server: &Server) {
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
