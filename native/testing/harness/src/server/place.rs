//! Scratch directories for servers under test.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

/// A directory that is removed with everything in it when this is dropped.
pub struct Scratch {
    path: PathBuf,
    keep: bool,
}

impl Scratch {
    /// Creates a directory below `target/harness` of the working directory, which is on the same
    /// disk as the checkout.
    ///
    /// # Errors
    /// When it cannot be created.
    pub fn new(name: &str) -> io::Result<Scratch> {
        Scratch::below(&std::env::current_dir()?.join("target/harness"), name)
    }

    /// Creates a directory below `base`.
    ///
    /// # Errors
    /// When it cannot be created.
    pub fn below(base: &Path, name: &str) -> io::Result<Scratch> {
        let path =
            std::path::absolute(base)?.join(format!("{name}-{}-{}", std::process::id(), unique()));
        fs::create_dir_all(&path)?;
        Ok(Scratch { path, keep: false })
    }

    /// Its path, absolute.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Keeps the directory on drop, for inspection.
    pub fn keep(&mut self) {
        self.keep = true;
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if !self.keep {
            // Leftovers are in an ignored directory and are harmless.
            let _ = fs::remove_dir_all(&self.path);
        }
    }
}

/// A number that this process has not used for a name yet.
fn unique() -> u32 {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    NEXT.fetch_add(1, Ordering::Relaxed)
}
