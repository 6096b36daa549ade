//! Keeps the [`Standing`] of the Redis replicas' addresses up to date.
//!
//! A volume snapshot of a running server looks like a crash. So all replicas may be ahead of a node
//! that begins to lead, unless its files were stopped cleanly, or it has followed a leader since.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use ferric_engine::history::TIMELINE_FILE;
use ferric_runtime::thread;

use super::consumer::Caller;
use super::limit::MAX_WAIT_MS;
use super::link::End;
use super::offsets;
use super::offsets::Standing;
use super::pipe::{CHECK_INTERVAL, Pipe};
use crate::base::clock::steady_ms;
use crate::features::replication::Replication;
use crate::node::catalog::explain;
use crate::node::server::Server;
use crate::state::acl::File;

/// Has the [`birth`] after a clean stop. It is no key, because a cluster's last node cannot write.
const STOP_FILE: &str = crate::state::sidecars::STOPPED;

/// The standing of the link's address, which is added if it is new, so that an operator's consent
/// covers it. That also waits for a new leader's [`note_leading`].
pub(super) fn enter(pipe: &Pipe) -> Result<Standing, End> {
    record(pipe, Standing::New)?;
    pipe.await_current()?;
    let server = pipe.server()?;
    let standing = server.with_access(|it| offsets::standing(it, &pipe.link.plan.address));
    // Then `note_leading` could not write.
    let is_outdated =
        server.leads() && !Replication::of(&server).replicas.is_roster_current.load(Relaxed);
    match standing.map_err(|fault| End::Closed(explain(fault)))? {
        Standing::Served if is_outdated => Ok(Standing::MayBeAhead),
        standing => Ok(standing),
    }
}

/// Fails only if the link ends: a store that can no longer write must still fill a replica.
pub(super) fn record(pipe: &Pipe, standing: Standing) -> Result<(), End> {
    let address = &pipe.link.plan.address;
    let id = offsets::address_id(address);
    let number = (standing as u64).to_string();
    let deadline_ms = steady_ms() + MAX_WAIT_MS;
    let mut caller = Caller::default();
    // An embedded store outlives its server, and may get another.
    take_stop_file(&*pipe.server()?);
    let why = loop {
        match caller.poll(&*pipe.server()?, [b"REPLICA", id.as_bytes(), number.as_bytes()]) {
            Some(Ok(())) => return Ok(()),
            Some(Err(why)) => break why,
            None if steady_ms() >= deadline_ms => break "the write is not committed".into(),
            None => thread::sleep(CHECK_INTERVAL),
        }
    };
    log::warn!("cannot store what is known of the replica {address}: {why}");
    Ok(())
}

pub(crate) fn note_start(server: &Server) {
    let is_clean = take_stop_file(server).is_some_and(|it| it == birth(server).as_bytes());
    Replication::of(server).replicas.is_roster_current.store(is_clean, Relaxed);
}

/// Must be called before a single server or a new leader accepts writes.
pub(super) fn note_leading(server: &Server) {
    let is_current = &Replication::of(server).replicas.is_roster_current;
    if is_current.load(Relaxed) {
        return;
    }
    let stored = server.with_access(|access| {
        access.set_adds_data(false);
        offsets::change_standings(access, |standing| match standing {
            Standing::Served => Standing::MayBeAhead,
            other => other,
        })
    });
    match stored {
        Ok(()) => is_current.store(true, Relaxed),
        Err(fault) => log::warn!("cannot store that the replicas may be ahead: {}", explain(fault)),
    }
}

pub(super) fn note_stop(server: &Server) {
    if server.config().tunables().serves_replicas()
        && Replication::of(server).replicas.is_roster_current.load(Relaxed)
        && let Err(error) = stop_file(server).write(birth(server).as_bytes())
    {
        log::warn!("cannot write {STOP_FILE}, so restarted replicas will need consent: {error}");
    }
}

fn stop_file(server: &Server) -> File {
    let settings = &server.node.settings;
    File::new(Arc::clone(settings.io()), settings.path().with_file_name(STOP_FILE))
}

/// Removes the file, and returns its contents.
fn take_stop_file(server: &Server) -> Option<Vec<u8>> {
    let file = stop_file(server);
    let take = || -> io::Result<_> {
        let contents = file.read_if_present()?;
        if let Some(directory) = file.path().parent().filter(|_| contents.is_some()) {
            file.io().remove(file.path())?;
            file.io().sync_dir(directory)?;
        }
        Ok(contents)
    };
    take().inspect_err(|error| log::warn!("cannot remove {STOP_FILE}: {error}")).ok()?
}

/// A time that differs in a copy of the directory's files, if the file system has birth times.
fn birth(server: &Server) -> String {
    let settings = &server.node.settings;
    let identity = |name| settings.io().identity(&settings.path().with_file_name(name));
    // A cluster's node has its store one level down.
    identity(TIMELINE_FILE).or_else(|_| identity("LOCK")).map_or(0, |it| it.birth_ns).to_string()
}
