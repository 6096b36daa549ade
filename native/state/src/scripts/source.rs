//! A cached script.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use ferric_lua::{Chunk, Digest, Interpreter};

use super::limits::LONG_LIMITS;
use super::shebang::{self, Flags};

/// The chunk name that Lua's errors use for a script.
const CHUNK_NAME: &str = "@user_script";

/// A cached script.
pub struct Script {
    pub digest: Digest,
    pub flags: Flags,
    pub source: Box<[u8]>,
    /// The length of the shebang line, which is not Lua, or 0.
    start: usize,
    /// The script has been removed from the cache.
    pub(super) forgotten: AtomicBool,
    /// SCRIPT LOAD has pinned the script.
    pub(super) loaded: AtomicBool,
    /// The script has been used since it was queued for eviction.
    pub(super) used: AtomicBool,
    pub(super) hints: Hints,
}

/// Observations from earlier runs of a script, which save the next run a restart.
#[derive(Default)]
pub struct Hints {
    /// The script uses undeclared keys.
    pub wide: AtomicBool,
    /// The script is slow.
    pub long: AtomicBool,
}

impl Script {
    /// Creates a script, and parses its shebang line.
    ///
    /// # Errors
    /// The error line for an invalid shebang.
    pub(super) fn new(source: &[u8], digest: Digest) -> Result<Script, Vec<u8>> {
        let (flags, start) = shebang::parse(source)?;
        Ok(Script {
            digest,
            flags,
            source: source.into(),
            start,
            forgotten: AtomicBool::new(false),
            loaded: AtomicBool::new(false),
            used: AtomicBool::new(false),
            hints: Hints::default(),
        })
    }

    /// Writes only the first time, so that the threads which run a script share its cache line.
    pub(super) fn note_use(&self) {
        if !self.used.load(Relaxed) {
            self.used.store(true, Relaxed);
        }
    }

    /// The text, and whether SCRIPT LOAD has pinned it; `None` if it is no longer cached.
    pub fn cached(&self) -> Option<(&[u8], bool)> {
        (!self.forgotten.load(Relaxed)).then(|| (&*self.source, self.loaded.load(Relaxed)))
    }

    /// Compiles the script.
    ///
    /// # Errors
    /// The error line.
    pub(super) fn compile(&self, interpreter: &Interpreter) -> Result<Chunk, Vec<u8>> {
        let compiled =
            interpreter.compile_within(&self.source[self.start..], CHUNK_NAME, LONG_LIMITS.memory);
        compiled
            .map_err(|why| format!("ERR Error compiling script (new function): {why}").into_bytes())
    }

    /// Memory of the script, in bytes.
    pub(super) fn bytes(&self) -> usize {
        /// Its entries in the cache's table and queue, and the headers of its allocations.
        const ENTRY_BYTES: usize = 128;
        self.source.len() + size_of::<Script>() + ENTRY_BYTES
    }
}
