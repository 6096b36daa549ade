//! The files that backup jobs for Redis copy: the snapshot and the append-only file.
//!
//! Such a file is *stale* if it exists and this server does not update it.

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use ferric_config::{Kind, Value, table};

/// Where Redis would keep its files, given a server's settings.
pub struct RedisFiles {
    /// `None` for a store without a directory.
    snapshot: Option<PathBuf>,
    append_only: Vec<PathBuf>,
    is_written: bool,
    /// The last result of `stale_snapshot`, for callers that must not touch the disk.
    was_stale: AtomicBool,
}

impl RedisFiles {
    /// Reads the settings among a server's `parameters`.
    ///
    /// # Errors
    /// With these settings, `save-rdb` has no place to write.
    pub fn new(data_dir: &str, parameters: &[(String, String)]) -> Result<RedisFiles, String> {
        let text = |name: &str| {
            let given = parameters.iter().rfind(|(it, value)| it == name && !value.is_empty());
            let default = table::parameter(name.as_bytes()).map_or("", |(_, it)| it.default);
            given.map_or(default, |(_, value)| value)
        };
        let is_written = Kind::Bool.parse(text("save-rdb")) == Ok(Value::Bool(true));
        let name = text("dbfilename");
        if is_written && data_dir.is_empty() {
            return Err("save-rdb needs a data directory".into());
        }
        // None of the server's own files has such a name.
        let is_safe = name.contains(".rdb") || !["", data_dir].contains(&text("rdb-dir"));
        if is_written && (name.contains('/') || !is_safe) {
            return Err(format!(
                "dbfilename is {name:?}, but it must be a file name without a path, and in the \
                 data directory contain .rdb; rdb-dir sets another directory"
            ));
        }
        let dir = [text("rdb-dir"), data_dir].into_iter().find(|dir| !dir.is_empty());
        let path = |name| Some(Path::new(dir?).join(text(name)));
        Ok(RedisFiles {
            snapshot: path("dbfilename"),
            append_only: ["appenddirname", "appendfilename"].into_iter().filter_map(path).collect(),
            is_written,
            was_stale: AtomicBool::new(false),
        })
    }

    pub fn snapshot(&self) -> Option<&Path> {
        self.snapshot.as_deref()
    }

    /// The file that a save writes, if `save-rdb` is on.
    pub fn written(&self) -> Option<&Path> {
        self.snapshot.as_deref().filter(|_| self.is_written)
    }

    /// All files, whether they exist or not.
    pub fn paths(&self) -> impl Iterator<Item = &PathBuf> {
        self.snapshot.iter().chain(&self.append_only)
    }

    /// Whether SAVE is about a file of this node, and so must not go to the leader.
    pub fn concern_save(&self) -> bool {
        self.is_written || self.was_stale.load(Relaxed)
    }

    pub fn stale_snapshot(&self) -> Option<&Path> {
        let stale = self.snapshot.as_deref().filter(|path| !self.is_written && path.exists());
        self.was_stale.store(stale.is_some(), Relaxed);
        stale
    }

    pub fn snapshot_warning(&self) -> Option<String> {
        Some(format!(
            "{:?} is not updated by SAVE or BGSAVE, so a backup job would copy old data; once it \
             is imported, move it away or start with save-rdb yes",
            self.stale_snapshot()?
        ))
    }

    pub fn append_only_warning(&self) -> Option<String> {
        Some(format!(
            "{:?} is not updated by writes or BGREWRITEAOF, so a backup job would copy old data; \
             once it is imported, move it away",
            self.append_only.iter().find(|path| path.exists())?
        ))
    }

    /// A sentence for each stale file.
    pub fn warnings(&self) -> impl Iterator<Item = String> + use<> {
        self.snapshot_warning().into_iter().chain(self.append_only_warning())
    }
}
