//! One group's store under a single server, as when a backup is inspected.

use ferric_sharding::{Record, Trim};

use crate::node::server::Server;
use crate::state::groups::{listing, stored};

impl Server {
    /// Reports a store that is only part of a cluster, and finishes its trim, because a single
    /// server shows every key that it has.
    pub(crate) fn open_group_alone(&self) -> Result<(), String> {
        // As in `lead_group`: a corrupt key that merely has the same hash must not stop a start.
        let record = stored::read(self.engine()).inspect_err(|why| log::warn!("{why}"));
        let Some(record) = record.ok().filter(Record::is_sharded) else { return Ok(()) };
        log::warn!("{}", listing::describe(&record.slots));
        self.groups().alone.get_or_init(|| record.slots.clone());
        let Some(trim) = record.trim else { return Ok(()) };
        let mut trim = Trim { keys_per_second: 0, ..trim };
        log::info!("deleting the keys that belong to other groups");
        while trim.database < self.databases() {
            trim = self.trim_batch(&record.slots, trim)?;
        }
        stored::write(self.engine(), &Record { trim: None, ..stored::read(self.engine())? })
    }
}
