//! `claim-volume DIRECTORY`: gives the calling user an empty volume that belongs to root.
//!
//! Docker creates a missing host directory as root. The usual remedy is an image that starts as
//! root, but such an image is rejected by `runAsNonRoot` and cannot change its user without
//! capabilities. Ours starts unprivileged, and installs this program setuid instead.
//!
//! The caller is not trusted. It can choose only between two fixed paths, which it cannot replace
//! because their parent belongs to root, and it never gains a directory that holds data.

use std::fs;
use std::io::{Error, Result};
use std::os::unix::fs::{MetadataExt, chown};
use std::path::Path;
use std::process::ExitCode;

const VOLUMES: [&str; 2] = ["/data", "/backups"];

fn main() -> ExitCode {
    let arguments: Vec<_> = std::env::args_os().skip(1).collect();
    let Some(volume) = VOLUMES.into_iter().find(|volume| arguments == [*volume]) else {
        eprintln!("usage: claim-volume {}", VOLUMES.join(" | "));
        return ExitCode::from(2);
    };
    match claim(Path::new(volume)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("FerricStore: cannot take ownership of {volume}: {error}");
            ExitCode::FAILURE
        }
    }
}

fn claim(volume: &Path) -> Result<()> {
    let metadata = fs::symlink_metadata(volume)?;
    if !metadata.is_dir() || metadata.uid() != 0 || holds_data(volume)? {
        return Ok(());
    }
    let (user, group) = real_ids(&fs::read_to_string("/proc/self/status")?)
        .ok_or_else(|| Error::other("/proc/self/status names no user"))?;
    chown(volume, Some(user), Some(group)).map_err(|error| {
        Error::other(format!("{error}; run chown {user}:{group} on the mounted directory"))
    })
}

/// A new file system has `lost+found`, and a directory from Git has a placeholder.
fn holds_data(directory: &Path) -> Result<bool> {
    for entry in fs::read_dir(directory)? {
        if !matches!(entry?.file_name().to_str(), Some("lost+found" | ".gitkeep" | ".keep")) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The caller's user and group. The effective user, which is root, comes second in its line.
fn real_ids(status: &str) -> Option<(u32, u32)> {
    let first = |label| {
        let ids = status.lines().find_map(|line| line.strip_prefix(label))?;
        ids.split_whitespace().next()?.parse().ok()
    };
    first("Uid:").zip(first("Gid:"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_real_user_counts_rather_than_the_effective_one() {
        let status = "Name:\tUid: 7\nUid:\t10001\t0\t0\t0\nGid:\t20\t30\t30\t30\n";
        assert_eq!(real_ids(status), Some((10001, 20)));
        assert_eq!(real_ids("Name:\tclaim-volume\n"), None);
    }

    #[test]
    fn a_new_file_system_holds_no_data_but_any_other_file_counts() -> Result<()> {
        let directory = std::env::temp_dir().join(format!("claim-volume-{}", std::process::id()));
        fs::create_dir_all(directory.join("lost+found"))?;
        let when_new = holds_data(&directory)?;
        fs::write(directory.join(".profile"), "")?;
        let when_used = holds_data(&directory)?;
        fs::remove_dir_all(&directory)?;
        assert!(!when_new && when_used);
        Ok(())
    }
}
