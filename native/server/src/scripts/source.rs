//! A script that the server knows.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use ferric_lua::{Chunk, Digest, Interpreter};

use super::shebang::{self, Flags};

/// The name by which Lua's errors call a script.
const CHUNK: &str = "@user_script";

/// A script that the server knows.
pub(crate) struct Script {
    pub(crate) digest: Digest,
    pub(crate) flags: Flags,
    /// Its text.
    pub(super) source: Box<[u8]>,
    /// How long a first line with `#!` is, which is none of Lua.
    start: usize,
    /// The server does not know it any more.
    pub(super) forgotten: AtomicBool,
    /// SCRIPT LOAD has brought it, and not just EVAL.
    pub(super) loaded: AtomicBool,
    /// When it was last used, by a count of uses.
    pub(super) used: AtomicU64,
    pub(super) hints: Hints,
}

/// What earlier runs of a script have shown, so that the next one need not find it out again.
#[derive(Default)]
pub(crate) struct Hints {
    /// It uses keys that it is not given.
    pub(super) wide: AtomicBool,
    /// It takes long.
    pub(super) long: AtomicBool,
}

impl Script {
    /// A script that is known from now on.
    ///
    /// # Errors
    /// The error line about its first line.
    pub(super) fn new(source: &[u8], digest: Digest) -> Result<Script, Vec<u8>> {
        let (flags, start) = shebang::parse(source)?;
        Ok(Script {
            digest,
            flags,
            source: source.into(),
            start,
            forgotten: AtomicBool::new(false),
            loaded: AtomicBool::new(false),
            used: AtomicU64::new(0),
            hints: Hints::default(),
        })
    }

    /// Its text, and whether SCRIPT LOAD has brought it; `None` if it is forgotten.
    pub(crate) fn cached(&self) -> Option<(&[u8], bool)> {
        (!self.forgotten.load(Relaxed)).then(|| (&*self.source, self.loaded.load(Relaxed)))
    }

    /// Compiles it.
    ///
    /// # Errors
    /// The error line.
    pub(super) fn compile(&self, interpreter: &Interpreter) -> Result<Chunk, Vec<u8>> {
        let compiled = interpreter.compile(&self.source[self.start..], CHUNK);
        compiled
            .map_err(|why| format!("ERR Error compiling script (new function): {why}").into_bytes())
    }

    /// Memory it takes, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.source.len() + size_of::<Script>()
    }
}
