//! The first store of a group that is added. Its nodes start from it as from a backup, so the group
//! has its ID and the cluster's users from its first moment, and never takes itself for the only one.

use std::path::Path;

use ferric_engine::history::TIMELINE_FILE;
use ferric_engine::sort::sort_by_key;
use ferric_engine::{Engine, Options};
use ferric_fields::{Reader, Writer};
use ferric_sharding::{Change, GroupId, MAX_GROUPS, MoveChange, Record};
use ferric_values::string;

use super::record::{change_group, group_record};
use crate::features::search::definitions;
use crate::node::catalog::{self, explain};
use crate::node::opening::for_values;
use crate::node::server::Server;
use crate::state::acl::File;
use crate::state::groups::{listing, stored};
use crate::state::scripts;
use crate::state::sidecars::GROUP_LIST;

/// The store is written here, inside the data directory, and then moved.
const DRAFT_DIRECTORY: &str = "new-group";
/// The file that makes a directory a store.
const MANIFEST: &str = "STORE";
/// Longer function libraries are left to the copy from group 0 that follows the start.
const MAX_LIBRARY_BYTES: usize = 8 << 20;

/// On the leader of group 0: reserves an ID for a new group, and returns it with the contents of
/// its store. `origin` is random, and the same if the call is repeated.
///
/// # Errors
/// This node is not that leader, or the cluster can take no further group.
pub fn reserve_group(
    server: &Server,
    origin: u64,
    owns_archive: bool,
) -> Result<(GroupId, Vec<u8>), String> {
    let (record, map) = (group_record(server)?, server.groups().group_map());
    if record.id != 0 {
        return Err("only group 0 adds groups".into());
    } else if let Some(loss) = server.groups().group_loss() {
        return Err(loss);
    } else if server.engine().has_source() {
        return Err("no group can be added during a live migration".into());
    }
    let reserved = record.children.iter().find(|(_, known)| *known == origin).map(|(id, _)| *id);
    let id =
        reserved.or_else(|| record.unused_id(&map).filter(|_| map.groups().len() < MAX_GROUPS));
    let id = id.ok_or_else(|| format!("a cluster has at most {MAX_GROUPS} groups"))?;
    let family = change_group(server, Change::Move(MoveChange::AddGroup(id, origin)))?.family;
    let first =
        Record { inherits_archive: owns_archive, ..Record::of_added_group(family, id, origin) };
    Ok((id, describe_first_store(server, &first)?))
}

/// On the leader of a group that is being split: the contents of the new group's store.
///
/// # Errors
/// This node is not that leader, or the split with this ID has ended.
pub fn seed_split(server: &Server, id: u64, owns_archive: bool) -> Result<Vec<u8>, String> {
    let first = group_record(server)?.of_new_group().filter(|first| first.origin == id);
    let first = first.ok_or("the split has ended")?;
    describe_first_store(server, &Record { inherits_archive: owns_archive, ..first })
}

fn describe_first_store(server: &Server, record: &Record) -> Result<Vec<u8>, String> {
    let mut out = Writer::default();
    out.number(server.databases()).bytes(record.encode());
    let libraries = scripts::stored::packed(&server.node.scripts.current_libraries());
    if let Some((name, value)) = libraries.filter(|(_, value)| value.len() <= MAX_LIBRARY_BYTES) {
        out.bytes(name).bytes(value);
    }
    for name in [catalog::KEY, definitions::KEY] {
        let value = server.with_access(|access| {
            let key = access.reserved_key(name);
            Ok(access.acquire(&key)?.peek(&key)?.map(|entry| entry.image().into_owned()))
        });
        value.map_err(explain)?.inspect(|value| _ = out.bytes(name).bytes(value));
    }
    Ok(out.finish())
}

/// Writes the store that [`reserve_group`] has described into the directory of these options, which
/// is that of a node without a cluster.
///
/// # Errors
/// The directory has a store, or cannot be written.
pub fn write_first_store(mut options: Options, contents: &[u8]) -> Result<(), String> {
    let (io, dir) = (options.io.clone(), options.dir.clone());
    let failed = |error: &dyn std::fmt::Display| cannot_write(&dir, error);
    let files_in = |dir: &Path| io.list(dir).map_err(|error| failed(&error));
    if files_in(&dir)?.contains(&dir.join(MANIFEST)) {
        return Err("its data directory is not empty".into());
    }
    let draft = dir.join(DRAFT_DIRECTORY);
    io.create_dir(&draft).map_err(|error| failed(&error))?;
    files_in(&draft)?
        .iter()
        .try_for_each(|path| io.remove(path))
        .map_err(|error| failed(&error))?;
    options.dir = draft.clone();
    let record = create_store(options, contents)?;

    let listed = File::new(io.clone(), dir.join(GROUP_LIST));
    listed.write(&listing::text(record.id, &record.slots, &[])).map_err(|error| failed(&error))?;
    let mut files = files_in(&draft)?;
    // Until the manifest has moved, the node is still empty.
    sort_by_key(&mut files, |path| path.ends_with(MANIFEST));
    for path in files {
        let moved = match path.file_name().filter(|name| *name != "LOCK" && *name != TIMELINE_FILE)
        {
            Some(name) => io.rename(&path, &dir.join(name)).and_then(|()| io.sync_dir(&dir)),
            None => io.remove(&path),
        };
        moved.map_err(|error| failed(&error))?;
    }
    io.remove_dir(&draft).map_err(|error| failed(&error))
}

fn cannot_write(dir: &Path, error: &dyn std::fmt::Display) -> String {
    format!("cannot write to {}: {error}", dir.display())
}

/// Creates a store with these contents, and returns its record.
pub(crate) fn create_store(mut options: Options, contents: &[u8]) -> Result<Record, String> {
    let dir = options.dir.clone();
    let failed = |error: &dyn std::fmt::Display| cannot_write(&dir, error);
    let mut input = Reader(contents);
    let head = input.number().zip(input.bytes().and_then(Record::decode));
    let (databases, record) = head.ok_or("it runs another release than group 0")?;
    (options.maintenance, options.writes_zeros) = (false, false);
    let engine = Engine::open(for_values(options, databases)).map_err(|error| failed(&error))?;
    stored::write(&engine, &record)?;
    while let Some((name, value)) = input.bytes().zip(input.bytes()) {
        let mut access = engine.enter(0);
        let key = access.reserved_key(name);
        let written = access.lock(&key).put(&key, string::meta(0), value);
        written.map_err(|error| failed(&error))?;
    }
    engine.close().map_err(|error| failed(&error))?;
    Ok(record)
}
