//! The map that a node has saved, which it can announce before its store is open.

use std::path::Path;
use std::sync::Arc;

use ferric_engine::io::Io;
use ferric_sharding::Map;

use crate::acl::File;
use crate::forward::outbox::Outbox;
use crate::forward::wire::Message;

/// The file in the data directory. It begins with the tag of the cluster, so that one which is left
/// from an earlier cluster is ignored. No backup has it.
pub const MAP_FILE: &str = "GROUPS";

/// The tag and the map in the contents of that file.
pub fn decode(bytes: &[u8]) -> Option<(u64, Map)> {
    let (tag, map) = bytes.split_first_chunk()?;
    Some((u64::from_le_bytes(*tag), Map::decode(map)?))
}

/// What a node tells the other groups while it opens its store.
pub struct Announcement {
    /// The names and addresses of their nodes.
    pub peers: Vec<(String, String)>,
    /// What to send to each on a new link.
    pub bytes: Vec<u8>,
}

impl Announcement {
    /// That of the node with this data directory and cluster. `None` if it knows of no other group.
    /// The server reports a file that cannot be read.
    pub fn read(io: &Arc<dyn Io>, dir: &Path, cluster: u64) -> Option<Announcement> {
        let bytes = File::new(Arc::clone(io), dir.join(MAP_FILE)).read().ok()?;
        let (_, map) = decode(&bytes).filter(|(tag, map)| *tag == cluster && map.is_sharded())?;
        let peers = map.members_outside(cluster).map(|it| (it.name.clone(), it.address.clone()));
        let (outbox, mut bytes) = (Outbox::new(Arc::new(|| ())), Vec::new());
        outbox.push(Message::Map { cluster, encoded: &map.encode() });
        outbox.take(&mut bytes);
        Some(Announcement { peers: peers.collect(), bytes })
    }
}
