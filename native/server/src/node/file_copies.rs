//! Copies of a single server's users and saved settings in its store.
//!
//! The server keeps them in files, and logs a copy whenever it saves or loads them. A point-in-time
//! restore then finds the matching version in the store, and a server that has lost its ACL file
//! does not start without a password. A cluster already logs them as its catalog.

use std::borrow::Cow;
use std::io::ErrorKind;

use ferric_engine::{Access, Attachment, Engine, ReadError};
use ferric_values::string;

use crate::node::catalog;
use crate::node::context::Fault;
use crate::node::server::Server;
use crate::state::acl::File;
use crate::state::sidecars;

/// The keys of the copies in the reserved key space.
const USERS_KEY: &[u8] = b"copy of users";
const SETTINGS_KEY: &[u8] = b"copy of settings";

/// Updates the copies from the files, if this is a single server. Without an archive, only the ACL
/// file of the data directory has one.
///
/// # Errors
/// The command has to be run again.
pub(crate) fn record_files(server: &Server, access: &mut Access<'_>) -> Result<(), Fault> {
    let (options, is_archived) = (server.config().options(), server.archiving().is_some());
    if options.node.is_some() {
        return Ok(());
    }
    let users = server.acl().file();
    // The copy of a missing ACL file is kept for the next start.
    if (is_archived || options.acl_file.is_none()) && users.exists() {
        record_file(access, users, USERS_KEY)?;
    }
    if is_archived {
        record_file(access, &server.node.settings, SETTINGS_KEY)?;
    }
    Ok(())
}

fn record_file(access: &mut Access<'_>, file: &File, key: &[u8]) -> Result<(), Fault> {
    let recorded = match file.read() {
        Ok(text) => record(access, key, Some(&text)),
        Err(error) if error.kind() == ErrorKind::NotFound => record(access, key, None),
        Err(error) => Err(format!("ERR {error}").into()),
    };
    match recorded {
        Err(Fault::Rerun(rerun)) => return Err(Fault::Rerun(rerun)),
        // The file itself is correct, and the next start tries again.
        Err(fault) => {
            let path = file.path().display();
            log::warn!("cannot store a copy of {path}: {}", catalog::explain(fault));
        }
        Ok(()) => {}
    }
    Ok(())
}

fn record(access: &mut Access<'_>, name: &[u8], text: Option<&[u8]>) -> Result<(), Fault> {
    let key = access.reserved_key(name);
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
pub(crate) fn record_at_start(server: &Server) {
    if let Err(fault) = server.with_access(|access| record_files(server, access)) {
        log::warn!("cannot store a copy of the users and settings: {}", catalog::explain(fault));
    }
}

/// Gives a single server without an ACL file the users that its store has: those of the cluster
/// that it is from, or else the copy of that file. It would otherwise serve without a password.
///
/// # Errors
/// The store has users that cannot be read or saved.
pub(crate) fn restore_missing_users(server: &Server) -> Result<(), String> {
    let file = server.acl().file();
    if file.exists() {
        return Ok(());
    }
    let path = file.path().display();
    let failed = |why: String| {
        format!(
            "cannot restore this store's users: {why}. To start with other users, create {path}"
        )
    };
    let Some(users) = stored_users(server.engine()).map_err(failed)? else { return Ok(()) };
    let password = server.config().options().password.as_deref().unwrap_or_default();
    server.acl().restore_file(&users, password).map_err(failed)?;
    log::warn!(
        "{path} was missing, and has been restored from the store. To remove all users, empty the \
         file and restart"
    );
    Ok(())
}

fn stored_users(engine: &Engine) -> Result<Option<Vec<u8>>, String> {
    let Some(files) = catalog_files(engine)? else { return read(engine, USERS_KEY) };
    Ok(files.into_iter().find(|it| it.0 == sidecars::USERS).map(|it| it.1))
}

/// The names and contents of the files that belong beside a restored store.
pub(crate) fn stored_files(engine: &Engine) -> Result<Vec<Attachment>, String> {
    if let Some(files) = catalog_files(engine)? {
        return Ok(files);
    }
    let mut files = Vec::new();
    for (name, key) in [(sidecars::USERS, USERS_KEY), (sidecars::SETTINGS, SETTINGS_KEY)] {
        files.extend(read(engine, key)?.map(|text| (name, text)));
    }
    Ok(files)
}

/// The files that correspond to a cluster's catalog, if the store has one.
fn catalog_files(engine: &Engine) -> Result<Option<Vec<Attachment>>, String> {
    let corrupt = || "the cluster's users and settings are corrupt".to_owned();
    read(engine, catalog::KEY)?.map(|it| catalog::files_of(&it).ok_or_else(corrupt)).transpose()
}

fn read(engine: &Engine, name: &[u8]) -> Result<Option<Vec<u8>>, String> {
    let mut access = engine.enter(0);
    let key = access.reserved_key(name);
    let mut attempts = 0;
    loop {
        match access.read(&key, false, |entry| entry.map(|it| Cow::into_owned(it.image()))) {
            Err(ReadError::Cold) => access.wait_for_missing(attempts),
            read => return read.map_err(|error| format!("reading the users: {error}")),
        }
        attempts += 1;
    }
}
