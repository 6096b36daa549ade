//! One of the two sides of a comparison: a server, or all masters of a Redis Cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ferric_commands::slot::slot_of;
use ferric_sharding::SlotSet;

use super::probe::Features;
use super::server::{Keys, Server};
use super::summary::Summary;
use crate::client::groups::check_coverage;
use crate::client::{Endpoint, redis_cluster};

/// The servers with their slots. Together they have each slot once.
pub(super) struct Side(Vec<(SlotSet, Server)>);

impl Side {
    /// Connects once. If a connection is lost later, reconnection is attempted for `retry`.
    pub(super) fn open(endpoint: &Endpoint, retry: Duration) -> Result<Side, String> {
        let named = Server::open(endpoint, retry)?;
        if !named.is_redis_cluster() {
            return Ok(Side(vec![(SlotSet::all(), named)]));
        }
        let shards = redis_cluster::shards(endpoint).map_err(|error| error.to_string())?;
        check_coverage(shards.iter().map(|shard| &shard.slots))
            .map_err(|why| format!("{endpoint}: {}", why.replace("group", "shard")))?;
        let masters = shards.into_iter().map(|shard| {
            Ok((shard.slots, Server::open(&endpoint.at(&shard.host, shard.port), retry)?))
        });
        masters.collect::<Result<_, _>>().map(Side)
    }

    fn servers(&mut self) -> impl Iterator<Item = &mut Server> {
        self.0.iter_mut().map(|(_, server)| server)
    }

    pub(super) fn is_same_store(&self, other: &Side) -> bool {
        self.0.iter().any(|(_, own)| other.0.iter().any(|(_, theirs)| own.is_same_store(theirs)))
    }

    /// What all of its servers support.
    pub(super) fn detect_features(&mut self) -> Result<Features, String> {
        self.servers().try_for_each(Server::detect_features)?;
        let expiry_time = self.servers().all(|server| server.features.expiry_time);
        let field_expiry = self.servers().all(|server| server.features.field_expiry);
        Ok(Features { expiry_time, field_expiry, ..Features::default() })
    }

    pub(super) fn set_features(&mut self, features: Features) {
        self.servers().for_each(|server| server.features = features);
    }

    /// The databases that have keys.
    pub(super) fn databases(&mut self) -> Result<BTreeSet<u64>, String> {
        let each = self.servers().map(Server::databases).collect::<Result<Vec<_>, _>>()?;
        Ok(each.into_iter().flatten().collect())
    }

    /// Calls `each` with the keys of a database, some at a time, while it returns true.
    pub(super) fn scan(
        &mut self,
        db: u64,
        mut each: impl FnMut(Keys) -> bool,
    ) -> Result<(), String> {
        self.servers().try_for_each(|server| server.scan(db, &mut each))
    }

    /// Those of `keys` that the database does not have.
    pub(super) fn missing(&mut self, db: u64, keys: &[Vec<u8>]) -> Result<Keys, String> {
        let mut missing = Vec::new();
        for (slots, server) in &mut self.0 {
            missing.extend(server.missing(db, &keys_in(slots, keys).1)?);
        }
        Ok(missing)
    }

    /// A summary for each key, in their order.
    pub(super) fn summarize(&mut self, db: u64, keys: &[Vec<u8>]) -> Result<Vec<Summary>, String> {
        let mut summaries = vec![Summary::default(); keys.len()];
        for (slots, server) in &mut self.0 {
            let (positions, own) = keys_in(slots, keys);
            for (position, summary) in positions.into_iter().zip(server.summarize(db, &own)?) {
                summaries[position] = summary;
            }
        }
        Ok(summaries)
    }

    /// The hash of each function library's code, by its name.
    pub(super) fn libraries(&mut self) -> Result<BTreeMap<Vec<u8>, u128>, String> {
        let each = self.servers().map(Server::libraries).collect::<Result<Vec<_>, _>>()?;
        Ok(each.into_iter().flatten().collect())
    }
}

/// Those of `keys` that have one of these slots, and their positions.
fn keys_in(slots: &SlotSet, keys: &[Vec<u8>]) -> (Vec<usize>, Keys) {
    let own = keys.iter().enumerate().filter(|(_, key)| slots.contains(slot_of(key)));
    own.map(|(position, key)| (position, key.clone())).unzip()
}
