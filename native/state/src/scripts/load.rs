//! Loads libraries: an interpreter runs them to discover their functions.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use ferric_engine::{Engine, Lsn};
use ferric_lua::{Allowance, Interpreter};

use super::libraries::{Function, Libraries, Library, LibraryChange, digest_of};
use super::limits::LONG_LIMITS;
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
        Arc::make_mut(&mut libraries.0).apply(change, self.shares().libraries());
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
        self.load(name, start, code, &self.shares().loading())
    }

    fn load(
        &self,
        name: Vec<u8>,
        start: usize,
        code: &[u8],
        allowance: &Allowance,
    ) -> Result<Library, Vec<u8>> {
        let id = new_id();
        let mut worker = self.pool.take()?;
        let loaded = worker.load_library(id, &code[start..], allowance);
        self.pool.put(worker);
        let functions: Vec<Function> = loaded?.into_iter().map(Function::from).collect();
        if functions.is_empty() {
            return Err(b"ERR No functions registered".to_vec());
        }
        Ok(library(id, name, start, code, functions))
    }

    /// Runs libraries that have been accepted before, so without the time limit of FUNCTION LOAD.
    ///
    /// # Errors
    /// The error line.
    pub fn load_accepted(&self, texts: &[Vec<u8>]) -> Result<Vec<Library>, Vec<u8>> {
        let load = |text: &Vec<u8>| {
            let (name, start) = shebang::library(text)?;
            self.load(name, start, text, &LONG_LIMITS)
        };
        texts.iter().map(load).collect()
    }

    /// Loads the stored libraries, unless scripts are turned off. One that cannot be run, as in a
    /// smaller container than before, has no functions, but can be listed and deleted.
    ///
    /// # Errors
    /// The reason why they cannot be read.
    pub fn restore(&self, engine: &Engine, now_ms: u64) -> Result<(), String> {
        if self.pool.check_enabled().is_err() {
            return Ok(());
        }
        // Before the store serves, a library may take more than FUNCTION LOAD allows.
        let free = (engine.account().ceiling() / 2).min(LONG_LIMITS.memory as u64) as usize;
        let allowance =
            Allowance { memory: self.shares().loading().memory.max(free), ..LONG_LIMITS };
        let mut restored = Libraries::default();
        let mut added = Ok(());
        let stored = stored::read(engine, now_ms, &mut |text, stored| {
            // The next change needs all texts to give each its own key.
            let max_bytes = if stored.is_packed { usize::MAX } else { self.shares().libraries() };
            let mut add = || {
                let libraries = vec![self.load_stored(&text, &allowance, &restored)?];
                let change = LibraryChange::Add { libraries, replace: false, clear: false };
                restored.check(&change, usize::MAX)?;
                restored.apply(change, max_bytes);
                Ok(())
            };
            if added.is_ok() {
                added = add();
            }
        })?;
        added.map_err(|line: Vec<u8>| String::from_utf8_lossy(&line).into_owned())?;
        if restored.all().any(|library| library.code.is_none()) {
            log::warn!(
                "the function libraries exceed the {} MiB that the memory budget allows them, so \
                 some are read from disk for each call. Remove some with FUNCTION DELETE",
                self.shares().libraries() >> 20
            );
        }
        (restored.version, restored.is_packed) = (stored.version, stored.is_packed);
        self.install(Arc::new(restored), 0);
        Ok(())
    }

    fn load_stored(
        &self,
        code: &[u8],
        allowance: &Allowance,
        earlier: &Libraries,
    ) -> Result<Library, Vec<u8>> {
        let (name, start) = shebang::library(code)?;
        // While a library could not run, another may have taken the names of its functions.
        let without_conflict = |library: Library| match library
            .functions
            .iter()
            .find(|it| earlier.function(it.name.as_bytes()).is_some())
        {
            Some(taken) => Err(format!("another library has its function {}", taken.name).into()),
            None => Ok(library),
        };
        let loaded = self.load(name.clone(), start, code, allowance).and_then(without_conflict);
        loaded.or_else(|line| {
            log::error!(
                "the functions of the library '{}' are unavailable: {}",
                name.escape_ascii(),
                String::from_utf8_lossy(&line)
            );
            Ok(library(new_id(), name, start, code, Vec::new()))
        })
    }
}

fn new_id() -> u64 {
    static IDS: AtomicU64 = AtomicU64::new(0);
    IDS.fetch_add(1, Relaxed)
}

fn library(id: u64, name: Vec<u8>, start: usize, code: &[u8], functions: Vec<Function>) -> Library {
    let digest = digest_of(code);
    Library {
        name,
        code: Some(code.to_vec()),
        text_bytes: code.len(),
        id,
        digest,
        start,
        functions,
    }
}
