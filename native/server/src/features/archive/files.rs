//! Users and saved settings in the archive.
//!
//! A single server keeps them in files, so it logs a copy of each whenever it saves or loads them.
//! A point-in-time restore then finds the matching version in the store. A cluster already logs
//! them as its catalog.

use std::borrow::Cow;
use std::io::ErrorKind;

use ferric_commands::slot;
use ferric_engine::{Access, Engine, Key, ReadError};
use ferric_values::string;

use crate::node::catalog;
use crate::node::context::Fault;
use crate::node::server::Server;
use crate::state::sidecars;

/// The files, and the keys of their copies in the reserved key space.
const COPIES: [(&str, &[u8]); 2] =
    [(sidecars::USERS, b"copy of users"), (sidecars::SETTINGS, b"copy of settings")];

fn key_of<'k>(engine: &Engine, access: &Access<'_>, name: &'k [u8]) -> Key<'k> {
    let shards = u16::try_from(engine.shards()).unwrap_or(u16::MAX);
    access.key(engine.reserved_space(), slot::shard_of(name, shards), name)
}

/// Updates the copies from the files, if this is a single server with an archive.
///
/// # Errors
/// The command has to be run again.
pub(crate) fn record_files(server: &Server, access: &mut Access<'_>) -> Result<(), Fault> {
    if server.archiving().is_none() || server.config().options().node.is_some() {
        return Ok(());
    }
    for (file, (name, key)) in [server.acl().file(), &server.node.settings].into_iter().zip(COPIES)
    {
        let recorded = match file.read() {
            Ok(text) => record(server.engine(), access, key, Some(&text)),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                record(server.engine(), access, key, None)
            }
            Err(error) => Err(format!("ERR {error}").into()),
        };
        match recorded {
            Err(Fault::Rerun(rerun)) => return Err(Fault::Rerun(rerun)),
            // The file itself is correct, and the next start tries again.
            Err(fault) => log::warn!("cannot archive {name}: {}", catalog::explain(fault)),
            Ok(()) => {}
        }
    }
    Ok(())
}

fn record(
    engine: &Engine,
    access: &mut Access<'_>,
    name: &[u8],
    text: Option<&[u8]>,
) -> Result<(), Fault> {
    let key = key_of(engine, access, name);
    let mut locked = access.acquire(&key)?;
    match locked.get(&key) {
        Ok(entry) if entry.as_ref().map(|entry| entry.image()).as_deref() == text => return Ok(()),
        Ok(_) | Err(ReadError::Damaged) => {}
        Err(error) => return Err(error.into()),
    }
    match text {
        Some(text) => Ok(locked.put(&key, string::meta(0), text)?),
        None => Ok(locked.delete(&key)?),
    }
}

/// The files may have been edited while the server was stopped.
pub(super) fn record_at_start(server: &Server) {
    if let Err(fault) = server.with_access(|access| record_files(server, access)) {
        log::warn!("cannot archive the users and settings: {}", catalog::explain(fault));
    }
}

/// The names and contents of the files that belong beside a restored store.
pub(super) fn stored_files(engine: &Engine) -> Result<Vec<(&'static str, Vec<u8>)>, String> {
    let read = |name: &[u8]| {
        let mut access = engine.enter(0);
        let key = key_of(engine, &access, name);
        let mut attempts = 0;
        loop {
            match access.read(&key, false, |entry| entry.map(|it| Cow::into_owned(it.image()))) {
                Err(ReadError::Cold) => access.wait_for_missing(attempts),
                read => return read.map_err(|error| format!("reading the users: {error}")),
            }
            attempts += 1;
        }
    };
    if let Some(catalog) = read(catalog::KEY)? {
        return catalog::files_of(&catalog)
            .ok_or_else(|| "the cluster's users and settings are corrupt".into());
    }
    let mut files = Vec::new();
    for (name, key) in COPIES {
        files.extend(read(key)?.map(|text| (name, text)));
    }
    Ok(files)
}
