//! Ties a store to the MEMBER file beside it, so that a node only ever votes with the log whose
//! frames it has acknowledged.
//!
//! The file OWNER in the store holds the node's ID and a stamp, 8 bytes each. The stamp is
//! incremented whenever the node opens the store, first in OWNER and then in MEMBER. Backups do not
//! include the file, and a single server removes it.

use std::io::ErrorKind;
use std::path::Path;

use ferric_consensus::FrameId;
use ferric_consensus::member::{Member, MemberFile};
use ferric_engine::io::{Io, OpenMode};
use ferric_engine::replica::OWNER_FILE;

use crate::StartError;

/// The two directories in which a node's store can be.
pub(crate) const STORES: [&str; 2] = ["store", "store-2"];
/// The directory of a node's first store.
pub(crate) const FIRST_STORE: &str = STORES[0];
/// The file that every store has.
pub(crate) const MANIFEST: &str = "STORE";

/// Checks the store before the node starts. A missing one is recorded as lost in MEMBER.
///
/// # Errors
/// The store is not the one that the node used last, or a file cannot be accessed.
pub(crate) fn check(io: &dyn Io, dir: &Path, file: &mut MemberFile) -> Result<(), StartError> {
    let member = file.member().clone();
    let store = dir.join(&member.store);
    let failed = |source| StartError::Io { what: format!("reading {}", store.display()), source };
    match io.open(&store.join(MANIFEST), OpenMode::Read) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            // A node in term 0 has never acknowledged anything.
            let end =
                (member.hard_state.term > 0).then(|| FrameId::end_of_term(member.hard_state.term));
            if end.is_some() {
                log::warn!("the store {} is missing; creating an empty one", store.display());
            }
            Ok(file.write(Member { end, stamp: 0, ..member })?)
        }
        Err(error) => Err(failed(error)),
        Ok(_) => match mismatch(io, dir, &member).map_err(failed)? {
            None => Ok(()),
            Some(reason) => Err(StartError::Config(format!(
                "the store {} {reason}. Put the node's own store back, or move this one out of the \
                 data directory: the node then copies the data from the leader",
                store.display()
            ))),
        },
    }
}

/// Checks a data directory without MEMBER, whose node is about to start as a new one.
///
/// # Errors
/// A member has used a store in it. If all nodes got new IDs, they would form an empty cluster.
pub(crate) fn check_unowned(io: &dyn Io, dir: &Path) -> Result<(), StartError> {
    for store in STORES.map(|name| dir.join(name)) {
        let failed =
            |source| StartError::Io { what: format!("reading {}", store.display()), source };
        if read(io, &store).map_err(failed)?.is_some() {
            return Err(StartError::Config(format!(
                "the store {} belongs to a node whose file MEMBER is missing. If a majority of \
                 the cluster is healthy, move the data directory away, start the node, and run \
                 `cluster replace` with its name. Otherwise restore this store like a backup",
                store.display()
            )));
        }
    }
    Ok(())
}

/// Why the store is not the one that `member` used last, if it is not.
pub(crate) fn mismatch(
    io: &dyn Io,
    dir: &Path,
    member: &Member,
) -> std::io::Result<Option<&'static str>> {
    Ok(match read(io, &dir.join(&member.store))? {
        Some((node, _)) if node != member.node => Some("belongs to another node"),
        _ if member.stamp == 0 => None,
        // The stamp is higher by one after a crash between the two writes.
        Some((_, stamp)) if (member.stamp..=member.stamp + 1).contains(&stamp) => None,
        Some(_) => Some("is an older copy of this node's store"),
        None => Some("is a backup, has lost files, or has been opened as a single server"),
    })
}

/// Marks the open store as this node's. Returns the stamp that MEMBER has to record next.
pub(crate) fn claim(io: &dyn Io, dir: &Path, member: &Member) -> std::io::Result<u64> {
    let store = dir.join(&member.store);
    let path = store.join(OWNER_FILE);
    let owner = read(io, &store)?;
    // A new store starts at a random stamp, so that the store it replaces is not mistaken for it.
    let stamp = if member.stamp == 0 { fastrand::u64(1..1 << 62) } else { member.stamp + 1 };
    let bytes = [member.node.to_le_bytes(), stamp.to_le_bytes()].concat();
    // In place, so that it needs no free space.
    let file = match io.open(&path, OpenMode::Write) {
        Err(error) if error.kind() == ErrorKind::NotFound => io.open(&path, OpenMode::Create),
        file => file,
    };
    match file.and_then(|file| file.write_durable(&bytes, 0)) {
        // A node must be able to start on a full disk. The next start tries again.
        Err(error) if is_full(&error) => return Ok(if owner.is_some() { member.stamp } else { 0 }),
        written => written?,
    }
    if member.stamp == 0 || owner.is_none() {
        io.sync_dir(&store)?;
        io.sync_dir(dir)?;
    }
    Ok(stamp)
}

fn is_full(error: &std::io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

/// Reads the node ID and the stamp. A file whose first write was cut short counts as missing.
fn read(io: &dyn Io, store: &Path) -> std::io::Result<Option<(u64, u64)>> {
    let mut words = [[0; 8]; 2];
    let file = io.open(&store.join(OWNER_FILE), OpenMode::Read);
    match file.and_then(|file| file.read_exact_at(words.as_flattened_mut(), 0)) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::UnexpectedEof) => {
            Ok(None)
        }
        read => {
            let [node, stamp] = words.map(u64::from_le_bytes);
            read.map(|()| (node != 0).then_some((node, stamp)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ferric_consensus::TermAndVote;
    use ferric_engine::io::sim::SimIo;
    use ferric_engine::{Engine, Options};
    use std::sync::Arc;

    const DIR: &str = "/node";

    fn open_alone(io: &SimIo) {
        let engine = Engine::open(Options::new("/node/store", Arc::new(io.clone())));
        engine.expect("a store").close().expect("closed");
    }

    #[test]
    fn a_members_store_without_member_file_is_refused_under_either_name() {
        for store in STORES {
            let (io, dir) = (SimIo::new(), Path::new(DIR));
            io.create_dir(&dir.join(store)).expect("a directory");
            assert!(check_unowned(&io, dir).is_ok());
            claim(&io, dir, &Member { node: 7, store: store.into(), ..Member::default() })
                .expect("claimed");
            let refusal = check_unowned(&io, dir).expect_err("refused").to_string();
            assert!(refusal.contains("MEMBER is missing"), "{refusal}");
        }
    }

    /// A node that has voted and opened its store twice.
    fn node() -> (SimIo, Member) {
        let io = SimIo::new();
        open_alone(&io);
        let hard_state = TermAndVote { term: 3, vote: 7 };
        let mut member = Member { node: 7, hard_state, store: "store".into(), ..Member::default() };
        for _ in 0..2 {
            member.stamp = claim(&io, Path::new(DIR), &member).expect("claimed");
        }
        (io, member)
    }

    fn start(io: &SimIo, member: Member) -> Result<Member, String> {
        let (io, dir) = (io.snapshot(), Path::new(DIR));
        let mut file = MemberFile::create(&io, dir, member).expect("MEMBER");
        check(&io, dir, &mut file).map_err(|error| error.to_string())?;
        Ok(file.member().clone())
    }

    #[test]
    fn the_own_store_is_accepted_also_after_a_crash_or_an_older_version() {
        let (io, member) = node();
        for stamp in [member.stamp, member.stamp - 1, 0] {
            let member = Member { stamp, ..member.clone() };
            assert_eq!(start(&io, member.clone()), Ok(member));
        }
    }

    #[test]
    fn other_stores_are_refused() {
        let (io, member) = node();
        let refusal = |member| start(&io, member).expect_err("refused");
        assert!(refusal(Member { node: 8, ..member.clone() }).contains("another node"));
        assert!(
            refusal(Member { stamp: member.stamp + 1, ..member.clone() }).contains("older copy")
        );
        open_alone(&io);
        assert!(refusal(member).contains("opened as a single server"));
    }

    #[test]
    fn a_missing_store_is_recorded_as_lost() {
        let (io, member) = node();
        let member = Member { store: "store-2".into(), ..member };
        let started = start(&io, member.clone()).expect("it starts");
        assert_eq!((started.end, started.stamp), (Some(FrameId::end_of_term(3)), 0));
        let new = Member { hard_state: TermAndVote::default(), ..member };
        assert_eq!(start(&io, new).expect("it starts").end, None);
    }
}
