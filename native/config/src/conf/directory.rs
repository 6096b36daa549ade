//! Locates the store under Redis's `dir`, which may already hold Redis's own files.

use std::path::{Path, PathBuf};

/// The file that marks a directory as a store.
const MANIFEST: &str = "STORE";
/// The subdirectory for the store when `dir` holds Redis's files.
const STORE_SUBDIR: &str = "ferricstore";
/// The default names of Redis's files.
const REDIS_FILES: &[&str] = &["dump.rdb", "appendonly.aof", "appendonlydir"];

/// The store's directory for this `dir`, and an optional note for the operator.
pub(super) fn store_dir(dir: &Path) -> (PathBuf, Option<String>) {
    let beside = dir.join(STORE_SUBDIR);
    let has_store = |dir: &Path| dir.join(MANIFEST).exists();
    let is_of_redis = REDIS_FILES.iter().any(|name| dir.join(name).exists());
    if has_store(dir) || !(is_of_redis || has_store(&beside)) {
        return (dir.to_owned(), None);
    }
    let note = (!has_store(&beside)).then(|| {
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
