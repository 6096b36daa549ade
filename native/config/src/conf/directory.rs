//! Locates the store under Redis's `dir`, which may already hold Redis's own files.

use std::path::{Path, PathBuf};

/// The file that marks a directory as a store.
const MANIFEST: &str = "STORE";
/// The file that marks a cluster node's directory, which has its store one level down.
const MEMBER: &str = "MEMBER";
/// The subdirectory for the store when `dir` holds Redis's files.
const STORE_SUBDIR: &str = "ferricstore";
/// The default names of Redis's files.
const REDIS_FILES: &[&str] = &["dump.rdb", "appendonly.aof", "appendonlydir"];

/// The store's directory for this `dir`, and an optional note for the operator.
pub(super) fn store_dir(dir: &Path) -> (PathBuf, Option<String>) {
    let beside = dir.join(STORE_SUBDIR);
    let has_store = |dir: &Path| dir.join(MANIFEST).exists();
    let is_of_redis = REDIS_FILES.iter().any(|name| dir.join(name).exists());
    let is_node = |dir: &Path| dir.join(MEMBER).exists();
    // Redis's files come and go, so they decide only where nothing else does.
    let is_beside = if is_node(dir) == is_node(&beside) { is_of_redis } else { is_node(&beside) };
    if has_store(dir) || !(is_beside || has_store(&beside)) {
        return (dir.to_owned(), None);
    }
    let note = (!has_store(&beside) && !is_node(&beside)).then(|| {
        let (dir, data) = (dir.display(), beside.display());
        format!(
            "{dir} contains Redis's files, which are left unchanged; the store is in {data}. Run \
             `import {dir}` to copy Redis's data into the running server"
        )
    });
    (beside, note)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_node_keeps_its_directory_when_a_snapshot_appears_or_goes() {
        let dir = std::env::temp_dir().join(format!("ferricstore-node-{}", std::process::id()));
        for own in [dir.clone(), dir.join(STORE_SUBDIR)] {
            std::fs::create_dir_all(&own).expect("a folder");
            std::fs::write(own.join(MEMBER), "").expect("written");
            assert_eq!(store_dir(&dir), (own.clone(), None));
            std::fs::write(dir.join("dump.rdb"), "").expect("written");
            assert_eq!(store_dir(&dir), (own, None));
            std::fs::remove_dir_all(&dir).expect("removed");
        }
    }

    #[test]
    fn store_uses_a_subdirectory_next_to_redis_files() {
        let dir = std::env::temp_dir().join(format!("ferricstore-dir-{}", std::process::id()));
        let beside = dir.join(STORE_SUBDIR);
        std::fs::create_dir_all(&beside).expect("a folder");
        assert_eq!(store_dir(&dir), (dir.clone(), None));
        std::fs::write(dir.join("dump.rdb"), "").expect("written");
        let (data, note) = store_dir(&dir);
        assert!(data == beside && note.is_some_and(|note| note.contains("import")));
        // The store stays in the subdirectory after Redis's file is removed.
        std::fs::write(beside.join(MANIFEST), "").expect("written");
        std::fs::remove_file(dir.join("dump.rdb")).expect("removed");
        assert_eq!(store_dir(&dir), (beside, None));
        std::fs::write(dir.join(MANIFEST), "").expect("written");
        assert_eq!(store_dir(&dir), (dir.clone(), None));
        std::fs::remove_dir_all(&dir).expect("removed");
    }
}
