//! The addresses of the Redis replicas that a single server has served.
//!
//! A volume snapshot of a running server looks like a crash. So unless the same files were stopped
//! cleanly, each of these replicas may be ahead, until its replication ID has shown otherwise.

use ferric_engine::history::TIMELINE_FILE;
use ferric_engine::{Access, ReadError};
use ferric_fields::{Reader, Writer};
use ferric_values::string;

use crate::node::catalog::explain;
use crate::node::context::Fault;
use crate::node::server::Server;

const KEY: &[u8] = b"replica roster";
const MAX_ADDRESSES: usize = 64;

#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Roster {
    /// The [`birth_ns`] at a clean stop; 0 while the server runs.
    stopped_birth_ns: u64,
    /// Each address, and whether its replica may be ahead. The last one served is first.
    replicas: Vec<(String, bool)>,
}

impl Roster {
    pub(super) fn may_be_ahead(&self, address: &str) -> bool {
        self.replicas.iter().any(|(known, may_be_ahead)| known == address && *may_be_ahead)
    }

    pub(super) fn allow_all(&mut self) {
        self.replicas.iter_mut().for_each(|(_, may_be_ahead)| *may_be_ahead = false);
    }

    fn decode(bytes: &[u8]) -> Option<Roster> {
        let mut input = Reader(bytes);
        Some(Roster {
            stopped_birth_ns: input.number()?,
            replicas: input.list(|it| Some((it.text()?, it.flag()?)))?,
        })
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Writer::default();
        out.number(self.stopped_birth_ns);
        out.list(&self.replicas, |out, (address, flag)| _ = out.bytes(address).number(*flag));
        out.finish()
    }
}

/// Returns the roster, and writes it if `edit` changes it. A corrupt one counts as empty.
pub(super) fn update(access: &mut Access<'_>, edit: &dyn Fn(&mut Roster)) -> Result<Roster, Fault> {
    access.set_adds_data(false);
    let key = access.reserved_key(KEY);
    let mut locked = access.acquire(&key)?;
    let before = match locked.peek(&key) {
        Err(ReadError::Damaged) => Roster::default(),
        entry => entry?.and_then(|it| Roster::decode(it.value)).unwrap_or_default(),
    };
    let mut roster = before.clone();
    edit(&mut roster);
    if roster != before && !roster.replicas.is_empty() {
        locked.put(&key, string::meta(0), &roster.encode())?;
    }
    Ok(roster)
}

/// Only for a single server.
pub(crate) fn note_start(server: &Server) {
    let birth_ns = birth_ns(server);
    note(server, &|roster| {
        if std::mem::take(&mut roster.stopped_birth_ns) != birth_ns {
            roster.replicas.iter_mut().for_each(|(_, may_be_ahead)| *may_be_ahead = true);
        }
    });
}

pub(super) fn note_served(server: &Server, address: &str) {
    note(server, &|roster| {
        // An embedded store outlives its server, and may get another.
        roster.stopped_birth_ns = 0;
        roster.replicas.retain(|(known, _)| known != address);
        roster.replicas.truncate(MAX_ADDRESSES - 1);
        roster.replicas.insert(0, (address.into(), false));
    });
}

pub(super) fn note_stop(server: &Server) {
    let birth_ns = birth_ns(server);
    note(server, &|roster| roster.stopped_birth_ns = birth_ns);
}

/// A store that can no longer write must still be able to start, stop and fill a replica.
fn note(server: &Server, edit: &dyn Fn(&mut Roster)) {
    if !server.is_clustered()
        && let Err(fault) = server.with_access(|access| update(access, edit))
    {
        log::warn!("cannot store the addresses of the replicas: {}", explain(fault));
    }
}

/// Differs in a copy of the directory's files; 1 if the file system has no birth times.
fn birth_ns(server: &Server) -> u64 {
    let settings = &server.node.settings;
    let identity = settings.io().identity(&settings.path().with_file_name(TIMELINE_FILE));
    identity.map_or(0, |it| it.birth_ns).max(1)
}
