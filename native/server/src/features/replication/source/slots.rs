//! A group of a sharded cluster follows the shard of a Redis Cluster that has exactly its slots.

use ferric_commands::slot::slot_of;
use ferric_commands::table::{CommandEntry, keys_of};
use ferric_engine::sort::sort_by_key;
use ferric_sharding::SlotSet;

use super::state::shown;
use crate::node::context::Args;
use crate::node::server::Server;

/// A master of a Redis Cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shard {
    /// Empty if the node does not know its own address.
    pub host: String,
    /// The port for clients.
    pub port: u16,
    /// Never empty.
    pub slots: SlotSet,
    /// The node that was asked is this master, or one of its replicas.
    pub is_own: bool,
    /// The node that was asked is this master, and is importing or migrating a slot.
    pub is_resharding: bool,
}

impl Shard {
    /// The shards in a reply to CLUSTER NODES, by their first slots. `None` if it is malformed.
    pub fn parse_all(nodes: &str) -> Option<Vec<Shard>> {
        let rows = nodes.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
        let rows: Vec<_> = rows.filter(|row| row.len() >= 8).collect();
        let own = rows.iter().find(|row| row[2].split(',').any(|flag| flag == "myself"))?;
        let mut shards = Vec::new();
        for row in &rows {
            let (moving, ranges): (Vec<&str>, Vec<&str>) =
                row[8..].iter().partition(|range| range.starts_with('['));
            if ranges.is_empty() {
                continue;
            }
            let (host, port) = row[1].split(['@', ',']).next()?.rsplit_once(':')?;
            shards.push(Shard {
                host: host.to_owned(),
                port: port.parse().ok()?,
                slots: ranges.join(",").parse().ok()?,
                is_own: [own[0], own[3]].contains(&row[0]),
                is_resharding: !moving.is_empty(),
            });
        }
        sort_by_key(&mut shards, |shard| shard.slots.first());
        Some(shards)
    }
}

/// The slots of a leader's group, if there are several groups.
pub(super) fn of_group(server: &Server) -> Option<SlotSet> {
    let record = &server.groups().routes.load().record;
    record.is_sharded().then(|| record.slots.clone())
}

/// Checks a source by its reply to CLUSTER NODES.
pub(super) fn check_source(own: &SlotSet, nodes: Result<String, String>) -> Result<(), String> {
    let nodes = nodes.map_err(|why| {
        let why = shown(why.as_bytes());
        format!(
            "a group can only follow a shard of a Redis Cluster, and CLUSTER NODES failed: {why}"
        )
    })?;
    let shards = Shard::parse_all(&nodes).ok_or("cannot read the source's CLUSTER NODES")?;
    match shards.into_iter().find(|shard| shard.is_own) {
        Some(shard) if shard.slots == *own => Ok(()),
        Some(shard) => {
            Err(format!("the source has the slots {}, and this group {own}", shard.slots))
        }
        None => Err("the source has no slots".into()),
    }
}

/// Refuses a command of the source on a key of another group.
pub(super) fn check_keys(
    own: &SlotSet,
    entry: &CommandEntry,
    args: Args<'_>,
) -> Result<(), String> {
    let keys = keys_of(entry, args).unwrap_or_default();
    match keys.iter().map(|key| slot_of(args[key.position])).find(|slot| !own.contains(*slot)) {
        None => Ok(()),
        Some(slot) => Err(format!(
            "the source has written to slot {slot}, which another group has; its slots must not \
             change during a migration"
        )),
    }
}

#[cfg(test)]
mod tests {
    use ferric_commands::table::lookup;

    use super::*;

    const NODES: &str = "\
        a 10.0.0.1:7000@17000,host master - 0 1 1 connected 100-16383 [5-<-b]\n\
        b 10.0.0.2:7001@17001 master - 0 1 2 connected 0-49 50 51-99\n\
        c 10.0.0.3:7002@17002 myself,slave b 0 1 2 connected\n";

    #[test]
    fn a_group_follows_only_the_shard_with_its_slots() {
        let check = |own: &str| check_source(&own.parse().expect("slots"), Ok(NODES.into()));
        assert_eq!(check("0-99"), Ok(()));
        assert_eq!(check("0-9"), Err("the source has the slots 0-99, and this group 0-9".into()));
        assert!(check_source(&SlotSet::all(), Err("ERR cluster support disabled".into())).is_err());
        let shards = Shard::parse_all(NODES).expect("parsed");
        let seen: Vec<_> = shards.iter().map(|it| (it.port, it.is_resharding)).collect();
        assert_eq!(seen, [(7001, false), (7000, true)]);
    }

    #[test]
    fn a_write_to_another_groups_slot_is_refused() {
        let (own, set) = ([slot_of(b"a")].into_iter().collect(), lookup(b"set").expect("SET"));
        assert_eq!(check_keys(&own, set, &[b"SET", b"a", b"1"]), Ok(()));
        assert!(check_keys(&own, set, &[b"SET", b"b", b"1"]).is_err_and(|it| it.contains("3300")));
    }
}
