//! The leader's first part of an erasure: it turns all deleted and expired data into dead records,
//! and then sets the boundary. A new leader begins again.

use ferric_commands::families::time_series::remove_dead_links;
use ferric_commands::field_expiry::has_field_expiry;
use ferric_commands::renames;
use ferric_commands::slot::shard_of;
use ferric_engine::erasure::{Boundary, PageErasure};
use ferric_engine::{Lsn, Meta, WriteError};
use ferric_values::Kind;
use ferric_values::time_series::is_linked;

use super::local::{Activity, PAUSED};
use super::record::Erasure;
use crate::features::replication::standby;
use crate::node::catalog::{self, explain};
use crate::node::context::Fault;
use crate::node::once;
use crate::node::server::Server;

/// Keys that one step visits.
const SCAN_KEYS: usize = 1024;
const IN_USE: &str = "for a long command, or for a client to read a large reply";

enum Stage {
    Expiry,
    /// Visits the streams, the time series and the hashes with expiring fields, and then the server's own keys.
    Keys {
        space: u16,
        cursor: u64,
    },
    Pages(PageErasure),
    /// No value had remains at this position.
    Cleaned(Lsn),
    Store(Boundary),
}

pub(super) struct Preparation {
    stage: Stage,
    /// What has expired until this time is erased.
    time_ms: u64,
    /// Keys and values with pages, for the progress.
    visited: u64,
    once_until_ms: u64,
    has_kept_expired: bool,
}

impl From<Fault> for Activity {
    fn from(fault: Fault) -> Activity {
        match fault {
            Fault::Rerun(_) => Activity::Waiting(IN_USE),
            fault => Activity::Failed(explain(fault)),
        }
    }
}

impl From<WriteError> for Activity {
    fn from(error: WriteError) -> Activity {
        match error {
            WriteError::Closed => Activity::Failed(PAUSED.into()),
            error => Fault::from(error).into(),
        }
    }
}

impl Preparation {
    pub(super) fn new(server: &Server) -> Preparation {
        let time_ms = server.engine().clock_ms();
        Preparation {
            stage: Stage::Expiry,
            time_ms,
            visited: 0,
            once_until_ms: 0,
            has_kept_expired: false,
        }
    }

    pub(super) fn progress(&self) -> Activity {
        Activity::Running(format!("preparing: {} keys and values examined", self.visited))
    }

    /// Takes a step, or says why it cannot. False once the boundary is in the record.
    pub(super) fn step(&mut self, server: &Server, number: u64) -> Result<bool, Activity> {
        let engine = server.engine();
        self.has_kept_expired |= !engine.removes_expired_data();
        self.stage = match &mut self.stage {
            Stage::Expiry if server.groups().routes.load().record.trim.is_some() => {
                return Err(Activity::Waiting("for the keys of moved slots to be deleted"));
            }
            Stage::Expiry if engine.has_expired_keys(self.time_ms) => {
                return Err(Activity::Waiting("for expired keys to be removed"));
            }
            Stage::Expiry => Stage::Keys { space: 0, cursor: 0 },
            &mut Stage::Keys { space, cursor } => match self.visit_keys(server, space, cursor)? {
                0 if space == engine.reserved_space() => Stage::Pages(PageErasure::default()),
                0 => Stage::Keys { space: space + 1, cursor: 0 },
                cursor => Stage::Keys { space, cursor },
            },
            Stage::Pages(pages) => {
                if engine.erase_in_pages(pages)? {
                    self.visited += 1;
                    return Ok(true);
                }
                Stage::Cleaned(engine.written())
            }
            Stage::Cleaned(position) => Stage::Store(engine.set_boundary(*position, self.time_ms)?),
            &mut Stage::Store(boundary) => {
                return self.store(server, number, boundary).map(|()| false);
            }
        };
        Ok(true)
    }

    /// Returns the next cursor.
    fn visit_keys(&mut self, server: &Server, space: u16, cursor: u64) -> Result<u64, Activity> {
        let engine = server.engine();
        let mut keys: Vec<(Box<[u8]>, Meta)> = Vec::new();
        let next = server.with_access(|access| {
            keys.clear();
            access.set_blocking(true);
            let visit = &mut |name: &[u8], meta| keys.push((name.into(), meta));
            Ok(access.scan_names(space, cursor, SCAN_KEYS, visit)?)
        })?;
        let mut has_expired_fields = false;
        for (name, meta) in &keys {
            if space == engine.reserved_space() {
                self.visit_reserved_key(server, name, *meta)?;
            } else if matches!(Kind::of(meta.kind), Some(Kind::Stream | Kind::TimeSeries)) {
                if is_linked(*meta) && engine.removes_expired_data() {
                    server.with_access(|it| remove_dead_links(it, space, server.shards(), name))?;
                }
                engine.erase_within(name)?;
            } else if has_field_expiry(*meta) && engine.removes_expired_data() {
                has_expired_fields |= server.with_access(|access| {
                    let key = access.key(space, shard_of(name, server.shards()), name);
                    server.field_expiry().hasten(access, &key, self.time_ms.min(engine.clock_ms()))
                })?;
            }
        }
        if has_expired_fields {
            return Err(Activity::Waiting("for expired fields to be removed"));
        }
        self.visited += keys.len() as u64;
        Ok(next)
    }

    fn visit_reserved_key(
        &mut self,
        server: &Server,
        name: &[u8],
        meta: Meta,
    ) -> Result<(), Fault> {
        if name.starts_with(once::PREFIX) {
            self.once_until_ms = self.once_until_ms.max(meta.expiry_ms);
        } else if name == catalog::KEY {
            catalog::erase_removed_names(server)?;
        } else if name == standby::USERS_KEY {
            standby::forget_deleted_users(server)?;
        } else if name == renames::KEY {
            // It has names of keys, and only readers of the log need it.
            server.with_access(|access| {
                let key = access.reserved_key(name);
                Ok(access.acquire(&key)?.delete(&key)?)
            })?;
        }
        Ok(())
    }

    fn store(&self, server: &Server, number: u64, boundary: Boundary) -> Result<(), Activity> {
        let group = server.groups().routes.load().record.clone();
        let mut change = |erasure: &mut Erasure| {
            if erasure.number == number {
                erasure.boundary = Some(boundary);
                erasure.has_kept_expired = self.has_kept_expired;
                erasure.once_until_ms = self.once_until_ms;
                erasure.has_overlapped_move = group.epoch != erasure.epoch
                    || group.outgoing.is_some()
                    || group.incoming.is_some()
                    || group.trim.is_some();
            }
        };
        server.with_access(|access| Erasure::update(server.engine(), access, &mut change))?;
        let committed = server.wait_for_commit(server.engine().written());
        committed.map_err(|_| Activity::Waiting("for a majority of nodes"))
    }
}
