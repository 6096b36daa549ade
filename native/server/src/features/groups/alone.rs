//! One group's store under a single server, as when a backup is inspected.

use ferric_sharding::{Record, Trim};

use super::trim::trim_batch;
use crate::node::server::Server;
use crate::state::groups::{listing, stored};

/// Reports a store that is only part of a cluster, and finishes its trim, because a single
/// server shows every key that it has.
pub(crate) fn open_group_alone(server: &Server) -> Result<(), String> {
    // As in `lead_group`: a corrupt key that merely has the same hash must not stop a start.
    let record = stored::read(server.engine()).inspect_err(|why| log::warn!("{why}"));
    let Some(record) = record.ok().filter(Record::is_sharded) else { return Ok(()) };
    log::warn!("{}", listing::describe(record.id, &record.slots));
    server.groups().alone.get_or_init(|| (record.id, record.slots.clone()));
    if !record.has_foreign_keys() {
        return Ok(());
    }
    let mut trim = Trim { keys_per_second: 0, ..record.trim.unwrap_or_default() };
    log::info!("deleting the keys that belong to other groups");
    while trim.database < server.databases() {
        trim = trim_batch(server, &record.slots, trim)?;
    }
    stored::write(
        server.engine(),
        &Record { trim: None, incoming: None, ..stored::read(server.engine())? },
    )
}
