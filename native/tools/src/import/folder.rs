//! Chooses the files to import from a directory or a tar archive: those that Redis would load if it
//! started there.

use std::fs;
use std::path::{Path, PathBuf};

use super::Failure;
use crate::input::read_text_file;

/// The suffix of the manifest's name, which does not depend on the name of the append-only files.
const MANIFEST: &str = ".manifest";

/// The maximum number of files that are listed, and their maximum depth.
const MAX_FILES: usize = 100_000;
const MAX_DEPTH: usize = 3;

/// Servers whose configuration is NAME.conf, in the data directory, /etc/NAME or /etc.
const SERVERS: [&str; 3] = ["redis", "valkey", "keydb"];

pub(super) fn is_configuration(name: &str) -> bool {
    let stem = name.strip_suffix(".conf").unwrap_or_default();
    SERVERS.iter().any(|server| stem.ends_with(server))
}

/// File names, relative to the directory.
pub(super) type Names = Vec<String>;

/// The names of a directory's files, in order.
pub(super) fn list(directory: &Path) -> Result<Names, Failure> {
    let (mut names, mut left) = (Names::new(), vec![(PathBuf::new(), 1)]);
    while let Some((below, depth)) = left.pop() {
        let path = directory.join(&below);
        let named = |error| Failure::Refused(format!("{}: {error}", path.display()));
        for entry in fs::read_dir(&path).map_err(named)? {
            let entry = entry.map_err(named)?;
            let name = below.join(entry.file_name());
            if !entry.path().is_dir() {
                names.push(name.to_string_lossy().into_owned());
            } else if depth < MAX_DEPTH {
                left.push((name, depth + 1));
            }
        }
        if names.len() > MAX_FILES {
            return Err(Failure::Refused(format!("{} has too many files", directory.display())));
        }
    }
    names.sort();
    Ok(names)
}

/// The Redis settings that determine which files it loads.
#[derive(Default)]
pub(super) struct Settings {
    append_only: Option<bool>,
    snapshot: Option<String>,
    directory: Option<String>,
}

impl Settings {
    pub(super) fn parse(text: &str) -> Settings {
        let mut settings = Settings::default();
        for line in text.lines() {
            let mut words = line.split_whitespace();
            let (name, value) = (words.next().unwrap_or_default(), words.next());
            let value = value.map(|value| value.trim_matches(['"', '\'']).to_owned());
            match &*name.to_ascii_lowercase() {
                "appendonly" => {
                    settings.append_only = value.map(|value| value.eq_ignore_ascii_case("yes"))
                }
                "dbfilename" => settings.snapshot = value,
                "dir" => settings.directory = value,
                _ => {}
            }
        }
        settings
    }

    /// The settings of the server whose data directory this is, if its configuration is at a
    /// standard path.
    pub(super) fn of_system(directory: &Path) -> Settings {
        let paths =
            SERVERS.map(|name| [format!("/etc/{name}/{name}.conf"), format!("/etc/{name}.conf")]);
        let texts = paths.iter().flatten().filter_map(|path| read_text_file(path.as_ref()).ok());
        let mut all = texts.map(|text| Settings::parse(&String::from_utf8_lossy(&text)));
        let same =
            |other: &String| fs::canonicalize(other).ok() == fs::canonicalize(directory).ok();
        all.find(|one| one.directory.as_ref().is_some_and(same)).unwrap_or_default()
    }

    /// Whether both choose the same files.
    pub(super) fn agrees_with(&self, other: &Settings) -> bool {
        (self.append_only, &self.snapshot) == (other.append_only, &other.snapshot)
    }
}

/// The files to import from a directory.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Choice {
    /// The files that this manifest names.
    Manifest(String),
    /// These files.
    Files(Names),
}

/// Chooses the files that Redis would load. Also returns a note if other data was ignored.
///
/// # Errors
/// A message that there is no candidate, or more than one.
pub(super) fn choose(
    names: &[String],
    settings: &Settings,
) -> Result<(Choice, Option<String>), String> {
    let base = |name: &str| name.rsplit('/').next().unwrap_or_default().to_owned();
    let all = |wanted: &dyn Fn(&str) -> bool| -> Names {
        names
            .iter()
            .filter(|name| wanted(&base(name)) && !base(name).starts_with("temp-"))
            .cloned()
            .collect()
    };
    let manifests = all(&|name| name.ends_with(MANIFEST));
    // The files that a manifest names are in its own folder.
    let beside = |name: &String| {
        let folder = |name: &str| name.rsplit_once('/').map(|(folder, _)| folder.to_owned());
        manifests.iter().any(|manifest| folder(manifest) == folder(name))
    };
    let log = match &manifests[..] {
        [] => only(all(&|name| name.ends_with(".aof")), "append-only files")?
            .map(|name| Choice::Files(vec![name])),
        _ => only(manifests.clone(), "manifests")?.map(Choice::Manifest),
    };
    let wanted = settings.snapshot.as_deref().unwrap_or("dump.rdb");
    let mut snapshots = all(&|name| name == wanted);
    if snapshots.is_empty() {
        snapshots = all(&|name| name.ends_with(".rdb"));
        snapshots.retain(|name| !beside(name));
    }
    let snapshot = match (&log, settings.append_only) {
        // The snapshot is ignored then, so several are not an error.
        (Some(_), Some(true) | None) => snapshots.pop(),
        _ => only(snapshots, "snapshots")?,
    };
    match (log, snapshot) {
        (Some(log), Some(other)) if settings.append_only != Some(false) => {
            let note = format!(
                "{other} was ignored, as Redis ignores it with `appendonly yes`; \
                 give its path to import it instead"
            );
            Ok((log, Some(note)))
        }
        (Some(_), Some(snapshot)) => {
            let note = "the append-only file was ignored, because of `appendonly no`";
            Ok((Choice::Files(vec![snapshot]), Some(note.into())))
        }
        (Some(log), None) => Ok((log, None)),
        (None, Some(snapshot)) => Ok((Choice::Files(vec![snapshot]), None)),
        (None, None) => dragonfly(&all(&|name| name.ends_with(".dfs"))).ok_or_else(|| {
            if names.iter().any(|name| name == "STORE") {
                "is a FerricStore data directory: start a server on it".into()
            } else {
                "has neither a snapshot (dump.rdb) nor an append-only file".into()
            }
        }),
    }
}

fn only(mut names: Names, what: &str) -> Result<Option<String>, String> {
    if names.len() > 1 {
        names.truncate(5);
        return Err(format!(
            "has several {what}, such as {}: give the path of one",
            names.join(", ")
        ));
    }
    Ok(names.pop())
}

/// The newest Dragonfly snapshot: a summary file, and a file for each thread.
fn dragonfly(names: &[String]) -> Option<(Choice, Option<String>)> {
    let summary = names.iter().rfind(|name| name.ends_with("-summary.dfs"))?;
    let begin = summary.strip_suffix("summary.dfs")?;
    let (mut files, parts): (Names, Names) = names
        .iter()
        .filter(|name| name.starts_with(begin))
        .cloned()
        .partition(|name| name == summary);
    files.extend(parts);
    Some((Choice::Files(files), None))
}

/// A server with `save-rdb` may have replaced Redis's snapshot at or in `path` before its import.
pub(super) fn kept_snapshot_note(path: &Path) -> Option<String> {
    let files = std::fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut files = files.chain([format!("{}.kept-1", path.display()).into()]);
    let kept =
        files.find(|file| file.extension().is_some_and(|it| it == "kept-1") && file.exists());
    Some(format!("a save has moved an earlier snapshot to {:?}, which was not imported", kept?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(names: &[&str], settings: &str) -> Result<(Choice, bool), String> {
        let names: Names = names.iter().map(|name| (*name).to_owned()).collect();
        let (choice, note) = choose(&names, &Settings::parse(settings))?;
        Ok((choice, note.is_some()))
    }

    fn file(name: &str) -> Choice {
        Choice::Files(vec![name.into()])
    }

    #[test]
    fn the_files_that_redis_would_load_are_chosen() {
        let manifest = "appendonlydir/appendonly.aof.manifest";
        let base = "appendonlydir/appendonly.aof.1.base.rdb";
        let log = || Choice::Manifest(manifest.into());
        for (names, settings, expected) in [
            (&["dump.rdb"][..], "", (file("dump.rdb"), false)),
            (&["redis/dump.rdb", "redis/temp-12.rdb"], "", (file("redis/dump.rdb"), false)),
            (&["cache.rdb", "dump.rdb"], "dbfilename cache.rdb", (file("cache.rdb"), false)),
            (&["other.rdb"], "", (file("other.rdb"), false)),
            (&["appendonly.aof", "dump.rdb"], "", (file("appendonly.aof"), true)),
            (&[base, manifest], "", (log(), false)),
            (&[base, manifest, "dump.rdb"], "# x\nappendonly yes", (log(), true)),
            (&[base, manifest, "dump.rdb"], "appendonly \"no\"", (file("dump.rdb"), true)),
        ] {
            assert_eq!(chosen(names, settings), Ok(expected), "{names:?}");
        }
        let names = ["a-0000.dfs", "a-summary.dfs", "b-0000.dfs", "b-0001.dfs", "b-summary.dfs"];
        let files = ["b-summary.dfs", "b-0000.dfs", "b-0001.dfs"].map(String::from).to_vec();
        assert_eq!(chosen(&names, ""), Ok((Choice::Files(files), false)));
    }

    #[test]
    fn missing_or_ambiguous_files_are_refused() {
        for (names, text) in [
            (&[][..], "neither"),
            (&["STORE", "segment-1"], "start a server"),
            (&["a.rdb", "b.rdb"], "several snapshots, such as a.rdb, b.rdb"),
            (&["a.manifest", "b.manifest"], "several manifests"),
        ] {
            let error = chosen(names, "").expect_err("no choice");
            assert!(error.contains(text), "{error}");
        }
    }
}
