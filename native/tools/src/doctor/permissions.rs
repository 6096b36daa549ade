//! Whether other users can read data or secrets. The server never changes an existing mode.

use std::fs;
use std::io::{ErrorKind, Result};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use ferric_config::{Environment, Setting, Settings, Value, table};
use ferric_engine::io::private;
use ferric_server::export::RedisFiles;

use super::finding::Finding;
use crate::platform::own_user;

const SUBJECT: &str = "permissions";
/// The permissions to read and to write.
const GROUP: u32 = 0o060;
const OTHERS: u32 = 0o006;
const STICKY: u32 = 0o1000;
/// Deeper than any file of a store.
const MAX_DEPTH: usize = 5;

pub(super) fn examine(settings: &Settings, env: &Environment, data: &Path) -> Vec<Finding> {
    let named = ["tls-key-file", "acl-file", "audit"].into_iter();
    let named = named.filter_map(|name| match settings.get(name) {
        Value::Text(path) => Some(PathBuf::from(path)),
        _ => None,
    });
    let secrets = table::settings().filter_map(Setting::file_variable);
    let mut files: Vec<PathBuf> = named.chain(secrets.map(|it| env.raw(&it).into())).collect();
    // The check of the settings has reported an error.
    if let Ok(saves) = RedisFiles::new(&data.to_string_lossy(), &settings.parameters) {
        files.extend(saves.written().map(PathBuf::from));
    }
    directory(data).into_iter().chain(files.iter().filter_map(|path| file(path))).collect()
}

/// Its group is the operator's choice, and often the way in which the server gets to read it.
fn file(path: &Path) -> Option<Finding> {
    let is_open = fs::metadata(path).is_ok_and(|it| it.is_file() && it.mode() & OTHERS != 0);
    is_open.then(|| open(path).advise(&format!("Run: chmod o= {}", quoted(path))))
}

fn directory(dir: &Path) -> Option<Finding> {
    let (unwanted, who) =
        if private::is_shared(dir) { (OTHERS, "o") } else { (GROUP | OTHERS, "go") };
    match first_open(dir, unwanted, 0) {
        Ok(None) => Some(Finding::new(SUBJECT, "the data directory is private")),
        // A store whose stamp has changed may be taken for a copy.
        Ok(Some(path)) => Some(open(&path).advise(&format!(
            "Run: find -H {} ! -name ORIGIN.stamp -exec chmod {who}= {{}} +",
            quoted(dir)
        ))),
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        Err(error) => Some(
            Finding::new(SUBJECT, format!("cannot examine {}: {error}", dir.display()))
                .advise("Run this as the server's user."),
        ),
    }
}

/// A file counts even in a private directory, because a backup's hard link has the same mode.
fn first_open(path: &Path, unwanted: u32, depth: usize) -> Result<Option<PathBuf>> {
    let found = if depth == 0 { fs::metadata(path) } else { fs::symlink_metadata(path) }?;
    let matters = if found.is_dir() {
        // The root of a volume is open so that any user can start a server on it.
        found.uid() == own_user() && found.mode() & STICKY == 0
    } else {
        found.is_file() && found.len() > 0
    };
    if matters && found.mode() & unwanted != 0 {
        return Ok(Some(path.to_owned()));
    }
    if found.is_dir() && depth < MAX_DEPTH && !path.ends_with("lost+found") {
        for entry in fs::read_dir(path)? {
            match first_open(&entry?.path(), unwanted, depth + 1) {
                Ok(None) => {}
                // A running server deletes files.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                outcome => return outcome,
            }
        }
    }
    Ok(None)
}

fn open(path: &Path) -> Finding {
    Finding::new(SUBJECT, format!("{} is readable or writable by other users", path.display()))
}

fn quoted(path: &Path) -> String {
    crate::start::quoted(&path.to_string_lossy())
}
