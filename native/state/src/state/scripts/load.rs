//! Loads libraries: an interpreter runs them to discover their functions.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use ferric_engine::{Engine, Lsn};
use ferric_lua::{Allowance, Interpreter};
use sha1::{Digest, Sha1};

use super::libraries::{Function, Libraries, Library, LibraryChange};
use super::limits::{LONG_LIMITS, load_limits};
use super::{Scripts, shebang, stored};

/// Checks that Redis can load a stored library. It exits if a snapshot has one that it cannot.
///
/// # Errors
/// A description of the library.
pub fn check_for_redis(code: &[u8]) -> Result<(), String> {
    let (name, start) = shebang::library(code).map_err(|why| why.escape_ascii().to_string())?;
    if Interpreter::new("7.0.0").loads_in_redis(&code[start..], &LONG_LIMITS) {
        return Ok(());
    }
    Err(format!(
        "Redis cannot load the function library '{}': it lacks Valkey's names such as `server`",
        name.escape_ascii()
    ))
}

impl Scripts {
    /// Replaces the libraries. Replies that depend on them also depend on this position of the log.
    pub fn install(&self, libraries: Arc<Libraries>, position: Lsn) {
        let mut current = self.libraries.write();
        self.published_libraries.store(None);
        let old = std::mem::replace(&mut *current, (libraries, position));
        drop(current);
        drop(old);
    }

    /// Applies a change for all clients. Calls in progress continue with the old libraries.
    pub fn apply(&self, change: LibraryChange<'_>, position: Lsn) {
        let mut libraries = self.libraries.write();
        self.published_libraries.store(None);
        Arc::make_mut(&mut libraries.0).apply(change);
        libraries.1 = position;
    }

    /// Runs a library to discover its functions, if its name is free.
    ///
    /// # Errors
    /// The error line.
    pub fn load_library(
        &self,
        code: &[u8],
        is_free: impl FnOnce(&[u8]) -> bool,
    ) -> Result<Library, Vec<u8>> {
        let (name, start) = shebang::library(code)?;
        if !is_free(&name) {
            return Err([b"ERR Library '", name.as_slice(), b"' already exists"].concat());
        }
        self.load((name, start), code, &load_limits())
    }

    fn load(
        &self,
        (name, start): (Vec<u8>, usize),
        code: &[u8],
        allowance: &Allowance,
    ) -> Result<Library, Vec<u8>> {
        static IDS: AtomicU64 = AtomicU64::new(0);
        let id = IDS.fetch_add(1, Relaxed);
        let mut worker = self.pool.take()?;
        let loaded = worker.load_library(id, &code[start..], allowance);
        self.pool.put(worker);
        let functions: Vec<Function> = loaded?.into_iter().map(Function::from).collect();
        if functions.is_empty() {
            return Err(b"ERR No functions registered".to_vec());
        }
        let digest = Sha1::digest(code).first_chunk().map_or(0, |head| u64::from_le_bytes(*head));
        Ok(Library { name, code: code.to_vec(), id, digest, start, functions })
    }

    /// Runs libraries that have been accepted before, so without the time limit of FUNCTION LOAD.
    ///
    /// # Errors
    /// The error line.
    pub fn load_accepted(&self, texts: &[Vec<u8>]) -> Result<Vec<Library>, Vec<u8>> {
        texts.iter().map(|text| self.load(shebang::library(text)?, text, &LONG_LIMITS)).collect()
    }

    /// Loads the stored libraries, unless scripts are turned off.
    ///
    /// # Errors
    /// The reason why they cannot be loaded.
    pub fn restore(&self, engine: &Engine, now_ms: u64, shards: u16) -> Result<(), String> {
        if self.pool.check_enabled().is_err() {
            return Ok(());
        }
        let stored::Stored { version, is_packed, texts } = stored::read(engine, now_ms, shards)?;
        let mut restored = Libraries::default();
        let added = self.load_accepted(&texts).and_then(|libraries| {
            let all = LibraryChange::Add { libraries, replace: false, clear: false };
            restored.check(&all)?;
            restored.apply(all);
            Ok(())
        });
        added.map_err(|line| String::from_utf8_lossy(&line).into_owned())?;
        (restored.version, restored.is_packed) = (version, is_packed);
        self.install(Arc::new(restored), 0);
        Ok(())
    }
}
