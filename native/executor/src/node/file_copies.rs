//! Copies of a single server's users and saved settings in its store.
//!
//! The server keeps them in files, and logs a copy whenever it saves or loads them. A point-in-time
//! restore then finds the matching version in the store, and a server that has lost a file or a
//! line does not start without a password. A cluster already logs them as its catalog.

use std::borrow::Cow;

use ferric_engine::{Access, Attachment, Engine, ReadError};
use ferric_values::string;

use crate::node::catalog;
use crate::node::context::Fault;
use crate::node::server::Server;
use crate::state::acl::File;
use crate::state::config::Config;
use crate::state::sidecars;

/// The keys of the copies in the reserved key space.
const USERS_KEY: &[u8] = b"copy of users";
const SETTINGS_KEY: &[u8] = b"copy of settings";
const PASSWORD_KEY: &[u8] = b"copy of password";

/// Updates the copies of a single server. Without an archive, only the ACL file of the data
/// directory has a whole one. Of the other files, only what protects the default user is kept.
///
/// # Errors
/// The command has to be run again.
pub fn record_files(server: &Server, access: &mut Access<'_>) -> Result<(), Fault> {
    let options = server.config().options();
    let needs_all = server.features().iter().any(|it| it.needs_server_files());
    if options.node.is_some() {
        return Ok(());
    }
    let acl = server.acl();
    // The copy of a missing ACL file is kept for the next start.
    if acl.file().exists() {
        let is_whole = needs_all || options.acl_file.is_none();
        let users = if is_whole { Some(acl.saved_text()) } else { acl.default_line() };
        report(acl.file(), record(access, USERS_KEY, users.as_deref()))?;
    }
    let settings = &server.node.settings;
    let password = server.config().password_line();
    report(settings, record(access, PASSWORD_KEY, password.as_deref().map(str::as_bytes)))?;
    if needs_all {
        let text = settings.read_if_present().map_err(|error| format!("ERR {error}").into());
        report(settings, text.and_then(|text| record(access, SETTINGS_KEY, text.as_deref())))?;
    }
    Ok(())
}

fn report(file: &File, recorded: Result<(), Fault>) -> Result<(), Fault> {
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
pub fn record_at_start(server: &Server) {
    if let Err(fault) = server.with_access(|access| record_files(server, access)) {
        log::warn!("cannot store a copy of the users and settings: {}", catalog::explain(fault));
    }
}

/// What a start has taken from the store, because its files had lost it.
#[derive(Default)]
pub struct Recovered {
    /// The text of the missing ACL file.
    users: Option<Vec<u8>>,
    pub warnings: Vec<String>,
}

impl Recovered {
    /// Logs the warnings, and writes the missing ACL file.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn finish(self, file: &File) -> Result<(), String> {
        self.warnings.iter().for_each(|warning| log::warn!("{warning}"));
        let written = self.users.map_or(Ok(()), |users| file.write(&users));
        written.map_err(|error| format!("cannot restore {}: {error}", file.path().display()))
    }
}

/// Completes `config`, which a start has read from its files, with what those have lost. The store
/// has that in its copies, or in the catalog of the cluster that it is from. Writes nothing.
///
/// # Errors
/// The store may have users or a password that are needed and cannot be read.
pub fn recover(config: &Config, engine: &Engine) -> Result<Recovered, String> {
    let mut recovered = Recovered::default();
    let catalog = stored_catalog(engine);
    // A node needs the copies only for the single server's store that its cluster begins with.
    if config.options().node.is_some() && catalog != Ok(None) {
        return Ok(recovered);
    }
    let acl = config.acl();
    let path = acl.file().path().display();
    let is_missing = !acl.file().exists();
    let was_open = acl.is_wide_open();
    if let (Ok(Some(text)), Ok(Some(copy))) = (acl.file().read_if_present(), stored_users(engine))
        && ends_within_line(&text, &copy)
    {
        return Err(format!(
            "{path} is cut short in its last line. Delete it to restore it from the store, or end \
             that line if you have shortened it on purpose"
        ));
    }
    if is_missing || !acl.defines_default() {
        let failed = |why: String| {
            format!(
                "cannot restore this store's users: {why}. To start with other users, create \
                 {path} with a line for the user default"
            )
        };
        let users = match stored_users(engine) {
            Err(_) if !is_missing && !was_open => None,
            users => users.map_err(failed)?,
        };
        users.iter().try_for_each(|users| config.recover_users(users)).map_err(failed)?;
        if is_missing && users.is_some() {
            recovered.users = users;
            recovered.warnings.push(format!("{path} was missing, and is restored from the store"));
        } else if was_open && !acl.is_wide_open() {
            recovered.warnings.push(format!(
                "{path} no longer defines the user default, which keeps its last rules and \
                 passwords. To open the server, add the line `user default on nopass ~* &* +@all`"
            ));
        }
    }
    if config.password_line().is_none() && !matches!(catalog, Ok(Some(_))) {
        let line = read(engine, PASSWORD_KEY);
        match line.and_then(|line| line.map_or(Ok(false), |it| config.recover_password(&it))) {
            Ok(true) => recovered.warnings.push(format!(
                "{} no longer has the password, which stays in effect. To remove it, run `CONFIG \
                 SET requirepass \"\"` and `CONFIG REWRITE`",
                sidecars::SETTINGS
            )),
            Err(why) if !acl.is_closed() => {
                return Err(format!(
                    "cannot restore this store's password: {why}. Set FERRICSTORE_PASSWORD"
                ));
            }
            Ok(false) | Err(_) => {}
        }
    }
    Ok(recovered)
}

/// Whether `text` is `whole` up to the middle of a line. What is left of that line can be valid,
/// and lock everyone out or lack a restriction.
fn ends_within_line(text: &[u8], whole: &[u8]) -> bool {
    let lost = whole.strip_prefix(text).and_then(|rest| rest.split(|byte| *byte == b'\n').next());
    text.last().is_some_and(|last| *last != b'\n')
        && lost.is_some_and(|lost| !lost.trim_ascii().is_empty())
}

/// The encoded catalog, if the store has one.
pub fn stored_catalog(engine: &Engine) -> Result<Option<Vec<u8>>, String> {
    read(engine, catalog::KEY)
}

fn stored_users(engine: &Engine) -> Result<Option<Vec<u8>>, String> {
    let Some(files) = catalog_files(engine)? else { return read(engine, USERS_KEY) };
    Ok(files.into_iter().find(|it| it.0 == sidecars::USERS).map(|it| it.1))
}

/// The names and contents of the files that belong beside a restored store.
pub fn stored_files(engine: &Engine) -> Result<Vec<Attachment>, String> {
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
    stored_catalog(engine)?.map(|it| catalog::files_of(&it).ok_or_else(corrupt)).transpose()
}

fn read(engine: &Engine, name: &[u8]) -> Result<Option<Vec<u8>>, String> {
    let mut access = engine.enter(0);
    let key = access.reserved_key(name);
    let read = access.retry_cold(|access| {
        access.read(&key, false, |entry| entry.map(|it| Cow::into_owned(it.image())))
    });
    read.map_err(|error| format!("reading the users: {error}"))
}
