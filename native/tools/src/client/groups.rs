//! The groups of a sharded FerricStore cluster, as its clients see them.

use ferric_resp::Value;
use ferric_sharding::{GroupId, SlotSet};

use super::command::encode;
use super::{Connection, Endpoint, items, pairs, text};
use crate::Outcome;

/// An entry of `FERRICSTORE.GROUP LIST`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Group {
    pub id: GroupId,
    pub slots: SlotSet,
    /// The node that was asked belongs to it.
    pub is_own: bool,
    pub nodes: Vec<Node>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Node {
    pub name: String,
    /// Empty if it announces none.
    pub host: String,
    pub redis_cluster_port: u16,
}

/// The groups that have slots. Empty if the server's is the only one.
///
/// # Errors
/// The connection fails, or the server has several groups and refuses to list them.
pub(crate) fn list(connection: &mut Connection) -> Outcome<Vec<Group>> {
    connection.send(&encode(&["FERRICSTORE.GROUP", "LIST"]))?;
    let reply = connection.reply()?;
    if let Value::Error(_) = reply {
        // An older server, or a user with few rights. Without several groups, neither matters.
        connection.send(&encode(&["INFO", "cluster"]))?;
        let is_sharded = is_sharded(&text(&connection.reply()?));
        return if is_sharded { Err(text(&reply).into()) } else { Ok(Vec::new()) };
    }
    let groups = items(&reply).iter().map(parse_group).collect::<Option<Vec<_>>>();
    let mut groups = groups.ok_or("unexpected reply to FERRICSTORE.GROUP LIST")?;
    if matches!(&groups[..], [only] if only.is_own && only.slots == SlotSet::all()) {
        return Ok(Vec::new());
    }
    groups.retain(|group| !group.slots.is_empty());
    Ok(groups)
}

/// Whether a reply to INFO comes from a cluster of several groups.
pub(crate) fn is_sharded(info: &str) -> bool {
    info.lines().any(|line| line.starts_with("ferricstore_groups:"))
}

fn field<'v>(map: &'v Value, name: &str) -> Option<&'v Value> {
    pairs(map).into_iter().find(|(it, _)| text(it) == name).map(|(_, value)| value)
}

fn number(map: &Value, name: &str) -> Option<u16> {
    let Value::Integer(number) = field(map, name)? else { return None };
    u16::try_from(*number).ok()
}

fn parse_group(group: &Value) -> Option<Group> {
    let node = |node| {
        Some(Node {
            name: text(field(node, "name")?).into(),
            host: text(field(node, "host")?).into(),
            redis_cluster_port: number(node, "redis_cluster_port")?,
        })
    };
    Some(Group {
        id: number(group, "id")?,
        slots: SlotSet::of_text(&text(field(group, "slots")?))?,
        is_own: number(group, "own")? == 1,
        nodes: items(field(group, "nodes")?).iter().map(node).collect::<Option<_>>()?,
    })
}

/// Checks that the sets have each slot exactly once.
///
/// # Errors
/// Names the slots that are missing or repeated.
pub(crate) fn check_coverage<'s>(sets: impl Iterator<Item = &'s SlotSet>) -> Result<(), String> {
    let mut missing = SlotSet::all();
    for slots in sets {
        let repeated = slots.without(&missing);
        if !repeated.is_empty() {
            return Err(format!("two groups have the slots {repeated}"));
        }
        missing = missing.without(slots);
    }
    if missing.is_empty() { Ok(()) } else { Err(format!("no group has the slots {missing}")) }
}

impl Group {
    /// Sends the connection's commands that have no keys to this group.
    pub(crate) fn choose(&self, connection: &mut Connection) -> Outcome<()> {
        connection.ask(&["FERRICSTORE.GROUP", "USE", &self.id.to_string()]).map(drop)
    }

    /// Connects to a node of this group. Nodes do not announce their ordinary port, so after
    /// `entry` and `known` this tries each node's host with the port of `entry`, and its Redis
    /// Cluster port.
    pub(crate) fn connect(&self, entry: &Endpoint, known: &[Endpoint]) -> Outcome<Connection> {
        let (entry_host, port) = entry.host_and_port();
        let mut candidates = [std::slice::from_ref(entry), known].concat();
        for node in &self.nodes {
            let host = if node.host.is_empty() { entry_host } else { &node.host };
            candidates.extend(entry.socket.is_none().then(|| entry.at(host, port)));
            let port = node.redis_cluster_port;
            candidates.extend((port != 0).then(|| entry.at(host, port)));
        }
        let is_this = |it: &Group| {
            let has_node = |node: &Node| self.nodes.iter().any(|own| own.name == node.name);
            it.is_own && it.id == self.id && it.nodes.iter().any(has_node)
        };
        let mut failure = String::new();
        for candidate in &candidates {
            let listed = Connection::open(candidate).and_then(|mut connection| {
                connection.set_timeout(candidate.connect_timeout())?;
                Ok((list(&mut connection)?, connection))
            });
            match listed {
                Ok((groups, mut connection)) if groups.iter().any(is_this) => {
                    self.choose(&mut connection)?;
                    connection.set_timeout(None)?;
                    return Ok(connection);
                }
                Ok(_) => {}
                Err(error) => failure = format!(" ({error})"),
            }
        }
        let id = self.id;
        Err(format!("found no node of group {id}{failure}; name one with --node HOST:PORT").into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_and_repeated_slots_are_named() {
        let check = |sets: [&str; 2]| check_coverage(sets.map(|it| it.parse().unwrap()).iter());
        assert_eq!(check(["0-9", "10-16383"]), Ok(()));
        assert_eq!(check(["0-9", "12-16383"]), Err("no group has the slots 10-11".into()));
        assert_eq!(check(["0-9", "9-16383"]), Err("two groups have the slots 9".into()));
    }
}
