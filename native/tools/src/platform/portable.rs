//! Control sockets are files in `/tmp/ferricstore-UID`, which only that user can enter.
//!
//! `TMPDIR` will not do: on macOS it takes half of a socket's path, and `sudo` changes it.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{Error, ErrorKind, Result};
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, MetadataExt, PermissionsExt};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use super::{Platform, own_user};
use crate::distribution::is_own_directory;

const PARENT: &str = "/tmp";
const PREFIX: &str = "ferricstore-";
/// On macOS, `sun_path` has 104 bytes including a NUL.
const MAX_PATH_LEN: usize = 103;

pub(crate) struct Portable;

impl Platform for Portable {
    const HAS_IO_URING: bool = false;
    const MAX_SOCKET_NAME_LEN: usize = MAX_PATH_LEN - "/tmp/ferricstore-4294967295/".len();

    fn prepare_socket(name: &str) -> Result<String> {
        let dir = own_directory();
        make_private(&dir).map_err(|error| {
            Error::new(error.kind(), format!("cannot use {}: {error}", dir.display()))
        })?;
        Ok(format!("{}/{name}", dir.display()))
    }

    fn socket_addresses(name: &str) -> Vec<String> {
        let paths = directories().into_iter().map(|dir| dir.join(name));
        paths.filter(|path| is_owners_socket(path)).map(|it| it.display().to_string()).collect()
    }

    fn socket_names() -> BTreeSet<String> {
        directories().iter().flat_map(|dir| listening_in(dir)).collect()
    }

    fn run_on_scratch_file(command: &mut Command) -> Result<Output> {
        let name = format!(".ferricstore-{}", &crate::start::random_secret()?[..16]);
        let path = std::env::temp_dir().join(name);
        File::create_new(&path)?;
        let output = command.arg(&path).output();
        fs::remove_file(path).and(output)
    }
}

fn own_directory() -> PathBuf {
    Path::new(PARENT).join(format!("{PREFIX}{}", own_user()))
}

/// Any user can create names in `/tmp`, so one that exists already is not trusted.
fn make_private(dir: &Path) -> Result<()> {
    match DirBuilder::new().mode(0o700).create(dir) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
        _ if is_own_directory(dir) => fs::set_permissions(dir, Permissions::from_mode(0o700)),
        _ => Err(Error::new(ErrorKind::PermissionDenied, "it is not a directory of this user's")),
    }
}

/// This user's directory, and for root those of all other users after it.
fn directories() -> Vec<PathBuf> {
    let own = own_directory();
    let mut directories = Vec::from_iter(is_own_directory(&own).then(|| own.clone()));
    if own_user() == 0 {
        let is_users = |entry: &fs::DirEntry| {
            let name = entry.file_name();
            let user = name.to_str().and_then(|name| name.strip_prefix(PREFIX));
            user.is_some_and(|user| user.parse::<u32>().is_ok())
                && entry.file_type().is_ok_and(|kind| kind.is_dir())
        };
        let entries = fs::read_dir(PARENT).into_iter().flatten().flatten();
        directories.extend(entries.filter(is_users).map(|it| it.path()).filter(|it| *it != own));
    }
    directories
}

/// The file of a socket outlives its server. The next server of that name replaces it.
fn listening_in(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let live = entries.filter(|entry| is_listening(&entry.path()));
    live.filter_map(|entry| entry.file_name().into_string().ok()).collect()
}

fn is_listening(path: &Path) -> bool {
    is_owners_socket(path) && UnixStream::connect(path).is_ok()
}

/// A link in a user's directory could lead root to the socket of an unrelated process.
fn is_owners_socket(path: &Path) -> bool {
    let owner = path.parent().and_then(|dir| dir.metadata().ok()).map(|dir| dir.uid());
    path.symlink_metadata().is_ok_and(|it| it.file_type().is_socket() && Some(it.uid()) == owner)
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;

    use super::*;

    /// Short enough for a socket on every system.
    fn scratch(test: &str) -> PathBuf {
        let dir = Path::new(PARENT).join(format!("ferric-{test}-{}", std::process::id()));
        make_private(&dir).expect("created");
        dir
    }

    #[test]
    fn links_and_the_sockets_of_ended_servers_are_not_listed() {
        let dir = scratch("stale");
        let _live = UnixListener::bind(dir.join("live")).expect("bound");
        // Bound but not listening, which a process that another test forks cannot change.
        let stale = socket2::Socket::new(socket2::Domain::UNIX, socket2::Type::STREAM, None);
        let address = socket2::SockAddr::unix(dir.join("stale")).expect("short");
        stale.and_then(|stale| stale.bind(&address)).expect("bound");
        std::os::unix::fs::symlink("live", dir.join("link")).expect("linked");
        assert_eq!(listening_in(&dir), ["live"]);
        fs::remove_dir_all(dir).expect("removed");
    }

    #[test]
    fn the_socket_directory_is_made_private_and_is_never_a_link() {
        let dir = scratch("private");
        fs::set_permissions(&dir, Permissions::from_mode(0o777)).expect("opened");
        make_private(&dir).expect("this user's");
        assert_eq!(dir.metadata().expect("there").permissions().mode() & 0o777, 0o700);
        std::os::unix::fs::symlink(&dir, dir.join("link")).expect("linked");
        let error = make_private(&dir.join("link")).expect_err("a link");
        assert_eq!(error.kind(), ErrorKind::PermissionDenied);
        fs::remove_dir_all(dir).expect("removed");
    }

    #[test]
    fn a_scratch_file_exists_only_while_its_command_runs() {
        let output = Portable::run_on_scratch_file(&mut Command::new("ls")).expect("run");
        let path = String::from_utf8(output.stdout).expect("a path");
        assert!(output.status.success() && !Path::new(path.trim_end()).exists());
    }
}
