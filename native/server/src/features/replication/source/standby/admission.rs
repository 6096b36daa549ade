//! Decides whether this store may follow a FerricStore source, and whether it may be overwritten.

use crate::features::replication::source::apply::Applier;
use crate::features::replication::source::records::{Consent, Data, Marked, Position};
use crate::features::replication::source::snapshot::content_counts;
use crate::features::replication::source::{End, slots};
use crate::features::replication::standby::{Greeting, is_protected};

/// An earlier release would not keep a standby's cursor.
const CLUSTER_VERSION: u32 = 5;
/// The name to skip for a standby that needs no login, although its source does.
const PASSWORD: &str = "password";

const SHARDED_SOURCE: &str = "the source is sharded, and a standby can follow only a single \
    group; protect the source with an archive, and end this standby with REPLICAOF NO ONE";
const SHARDED_STANDBY: &str =
    "a sharded cluster cannot be a standby; end this with REPLICAOF NO ONE, and use a single group";
const NOT_FINALIZED: &str = "a standby needs cluster version 5: upgrade all of its nodes, and run \
    bin/ferricstore cluster finalize";
const FOLLOWING_SOURCE: &str = "the source itself follows a server, perhaps this one; run \
    REPLICAOF NO ONE on the one that is to accept writes, and FERRICSTORE.FOLLOW RESUME on the other";
const OPEN: &str = "the source needs a login, and this server shows what it has copied without \
    one; set a password here, and run FERRICSTORE.FOLLOW RESUME";

/// Withdraws a consent that was given while another history answered.
pub(crate) fn note_offer(position: &mut Position, history: &str) {
    let earlier = std::mem::replace(&mut position.offered, history.into());
    if !earlier.is_empty() && earlier != history {
        position.may_copy = false;
        if position.consent == Consent::Anything {
            position.consent = Consent::Similar;
        }
    }
}

/// Makes a store that is fenced for a switchover the standby of its successor, at the position
/// where both had the same data.
pub(crate) fn follow_successor(applier: &mut Applier<'_>, source: &Greeting) -> Result<(), End> {
    let mut position = applier.position().clone();
    let Some(handover) = position.handover.take() else { return Ok(()) };
    // A successor stores the ticket just before it takes over, and may have crashed in between.
    let is_accepted = handover.ticket == source.succession.ticket && !source.has_source;
    if handover.ticket.is_empty() || !is_accepted {
        return Err(End::Broken(
            "this store is fenced, and its successor has not taken over from it yet; if \
             `ferricstore switchover` has ended, check its --follow, and run it again"
                .into(),
        ));
    }
    // A consumer's name lacks the successor's claim and address.
    let name = handover.successor.split('.').next().unwrap_or_default();
    super::forget_own_standbys(applier.store(), name)?;
    applier.record(Position {
        data: Data::Copy,
        consent: Consent::Similar,
        is_standby: true,
        replication_id: source.history.clone(),
        marked: Marked { cursor: source.succession.cursor.clone(), ..Marked::default() },
        ..position
    })
}

/// Returns the cursor to continue at, or `None` if a full copy is to begin.
pub(crate) fn admit(applier: &Applier<'_>, source: &Greeting) -> Result<Option<String>, End> {
    let server = applier.store().get()?;
    let Position { data, replication_id, may_copy, marked, .. } = applier.position();
    let is_complete = applier.position().is_standby && *data == Data::Copy;
    let continues = is_complete && !may_copy;
    if source.is_sharded {
        return Err(End::stopped(SHARDED_SOURCE));
    } else if slots::of_group(&server).is_some() {
        return Err(End::stopped(SHARDED_STANDBY));
    } else if !server.gate().has_version(CLUSTER_VERSION) {
        return Err(End::Broken(NOT_FINALIZED.into()));
    } else if source.has_source && continues {
        return Err(End::Broken(FOLLOWING_SOURCE.into()));
    } else if source.has_source {
        // Retrying would overwrite this store as soon as the other one is promoted.
        return Err(End::stopped(FOLLOWING_SOURCE));
    } else if source.databases > server.databases() {
        return Err(End::stopped(format!(
            "the source has {} databases; restart with as many, and run FERRICSTORE.FOLLOW RESUME",
            source.databases
        )));
    }
    if source.needs_login && !is_protected(&server) && !applier.source().is_skipped(PASSWORD) {
        return Err(End::Stopped { name: PASSWORD.into(), message: OPEN.into() });
    }
    let is_same_history = *replication_id == source.history;
    if continues && marked.cursor.is_empty() {
        return Err(needs_copy("this standby has been restored or salvaged, and may lack writes"));
    } else if continues && is_same_history {
        return Ok(Some(marked.cursor.clone()));
    }
    let counts = server.with_access(|access| content_counts(&server, access));
    let (keys, libraries) = counts.map_err(|_| End::Cancelled)?;
    // Completing a copy would also delete the data that is kept from before it.
    let is_empty = (keys, libraries) == (0, 0) && !is_complete && applier.position().kept == 0;
    let is_repeated = (*may_copy || data.is_partial()) && is_same_history;
    if !(applier.position().may_copy_any() || is_empty || is_repeated) {
        let cause = match applier.position().is_standby {
            true => {
                "the source is another store, or has been emptied, restored, refilled or sharded"
            }
            false => "this store has data of its own",
        };
        return Err(needs_copy(&format!("{cause} (keys here: {keys})")));
    }
    Ok(None)
}

/// Leaves the decision on a full copy to an operator.
pub(crate) fn needs_copy(cause: &str) -> End {
    End::stopped(format!(
        "{cause}; to replace the data here by the source's, run FERRICSTORE.FOLLOW RESUME RESYNC, \
         or keep it and accept writes with REPLICAOF NO ONE (if a copy is incomplete, after \
         FERRICSTORE.FOLLOW ROLLBACK)"
    ))
}
