//! The set of function libraries, and changes to it.
//!
//! Clients can add libraries only within their share of the memory budget. A store can have more,
//! because it had a larger budget or has copied them. The texts beyond the share stay on disk.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ferric_lua::Registered;
use ferric_rdb::functions;
use ferric_runtime::random::{HashMap, HashSet};

use sha1::{Digest, Sha1};

use super::shebang::Flags;
use super::source::Hints;

/// The memory of a library or a function, besides its texts.
const ENTRY_BYTES: usize = 256;

/// The error line for libraries that exceed their share of the budget.
pub const TOO_LARGE: &[u8] =
    b"OOM function libraries exceed their memory limit; remove some with FUNCTION DELETE";

/// A function library.
pub struct Library {
    pub name: Vec<u8>,
    /// The whole source text, unless it has to be [read](super::stored::text) from the store.
    pub code: Option<Vec<u8>>,
    /// The length of that text.
    pub text_bytes: usize,
    /// Identifies the library in interpreters. A reloaded library gets a new ID and new functions.
    pub(super) id: u64,
    /// A hash of the text, which is the same on all nodes.
    pub(super) digest: u64,
    /// The length of the shebang line, which is not Lua.
    pub(super) start: usize,
    pub functions: Vec<Function>,
}

impl Library {
    /// Its memory with its text, in bytes.
    pub fn bytes(&self) -> usize {
        let of_function = |function: &Function| {
            ENTRY_BYTES
                + 2 * function.name.len()
                + function.description.as_ref().map_or(0, Vec::len)
        };
        let functions: usize = self.functions.iter().map(of_function).sum();
        ENTRY_BYTES + 2 * self.name.len() + self.text_bytes + functions
    }

    fn memory_bytes(&self) -> usize {
        self.bytes() - if self.code.is_some() { 0 } else { self.text_bytes }
    }
}

/// The value of [`Library::digest`] for a text.
pub(super) fn digest_of(code: &[u8]) -> u64 {
    Sha1::digest(code).first_chunk().map_or(0, |head| u64::from_le_bytes(*head))
}

/// A function of a library.
pub struct Function {
    pub name: String,
    pub description: Option<Vec<u8>>,
    /// The names of its flags.
    pub flag_names: Vec<String>,
    pub(super) flags: Flags,
    pub(super) hints: Hints,
}

impl From<Registered> for Function {
    fn from(registered: Registered) -> Function {
        let mut flags = Flags::default();
        for name in &registered.flags {
            flags.add(name.as_bytes());
        }
        let Registered { name, description, flags: flag_names, .. } = registered;
        Function { name, description, flag_names, flags, hints: Hints::default() }
    }
}

/// A function, and the library that it belongs to.
#[derive(Clone)]
pub struct Member {
    pub library: Arc<Library>,
    index: usize,
}

impl Member {
    pub fn function(&self) -> &Function {
        &self.library.functions[self.index]
    }
}

/// All libraries.
#[derive(Clone, Default)]
pub struct Libraries {
    by_name: BTreeMap<Vec<u8>, Arc<Library>>,
    /// All functions by their names, in lower case.
    functions: HashMap<Vec<u8>, Member>,
    /// The size of the libraries' texts, in bytes.
    text_bytes: usize,
    /// The sum of [`Library::bytes`], and the part of it that is in memory.
    bytes: usize,
    memory_bytes: usize,
    /// The exclusive or of the libraries' digests.
    digests: u64,
    pub(super) version: u64,
    /// The store has all libraries in one value.
    pub(super) is_packed: bool,
}

/// A change of the libraries.
pub enum LibraryChange<'c> {
    /// Adds libraries atomically. `replace` overwrites those with the same names, and `clear`
    /// removes all existing ones.
    Add { libraries: Vec<Library>, replace: bool, clear: bool },
    /// Removes the library with this name.
    Remove(&'c [u8]),
    /// Removes all libraries.
    Clear,
}

impl Libraries {
    /// The libraries, in the order of their names.
    pub fn all(&self) -> impl ExactSizeIterator<Item = &Arc<Library>> {
        self.by_name.values()
    }

    /// The size of the libraries' texts, in bytes.
    pub fn text_bytes(&self) -> usize {
        self.text_bytes
    }

    /// Their memory, in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// The number of functions in all libraries.
    pub fn function_count(&self) -> usize {
        self.functions.len()
    }

    /// Finds a function by name, ignoring case.
    pub fn function(&self, name: &[u8]) -> Option<&Member> {
        self.functions.get(&name.to_ascii_lowercase())
    }

    /// Whether there is a library of this name.
    pub fn has(&self, name: &[u8]) -> bool {
        self.by_name.contains_key(name)
    }

    /// Whether there is a library with exactly this text.
    pub fn has_text(&self, code: &[u8]) -> bool {
        self.has_digest(digest_of(code))
    }

    fn has_digest(&self, digest: u64) -> bool {
        self.all().any(|library| library.digest == digest)
    }

    /// Whether the libraries are already as a change would leave them. One that clears never is.
    pub fn reflects(&self, change: &LibraryChange<'_>) -> bool {
        match change {
            LibraryChange::Add { libraries, clear, .. } => {
                !clear && libraries.iter().all(|library| self.has_digest(library.digest))
            }
            LibraryChange::Remove(name) => !self.has(name),
            LibraryChange::Clear => false,
        }
    }

    /// Counts the changes in this store.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// A hash of all texts, which is never 0.
    pub fn digest(&self) -> u64 {
        self.digests | 1
    }

    /// Checks that a change is valid, and does not make the libraries grow beyond `max_bytes`.
    ///
    /// # Errors
    /// The error line.
    pub fn check(&self, change: &LibraryChange<'_>, max_bytes: usize) -> Result<(), Vec<u8>> {
        let (libraries, replace, clear) = match change {
            LibraryChange::Add { libraries, replace, clear } => (libraries, *replace, *clear),
            LibraryChange::Remove(name) if !self.has(name) => {
                return Err(b"ERR Library not found".to_vec());
            }
            LibraryChange::Remove(_) | LibraryChange::Clear => return Ok(()),
        };
        let (mut names, mut functions) = (BTreeSet::new(), HashSet::default());
        let mut bytes = if clear { 0 } else { self.bytes };
        for library in libraries {
            names.insert(library.name.as_slice());
            bytes += library.bytes();
            if let Some(old) = self.by_name.get(&library.name).filter(|_| !clear) {
                bytes -= old.bytes();
                if !replace {
                    let name = library.name.as_slice();
                    return Err([b"ERR Library ", name, b" already exists"].concat());
                }
            }
        }
        for Function { name, .. } in libraries.iter().flat_map(|library| &library.functions) {
            let stays = |member: &&Member| !clear && !names.contains(&*member.library.name);
            let is_taken = self.function(name.as_bytes()).filter(stays).is_some();
            if !functions.insert(name.to_ascii_lowercase()) || is_taken {
                return Err(format!("ERR Function {name} already exists").into_bytes());
            }
        }
        if bytes > max_bytes.max(self.bytes) {
            return Err(TOO_LARGE.to_vec());
        }
        Ok(())
    }

    /// Applies a change that has been checked and stored. Texts beyond `max_bytes` are not kept.
    pub fn apply(&mut self, change: LibraryChange<'_>, max_bytes: usize) {
        match change {
            LibraryChange::Remove(name) => self.remove(name),
            LibraryChange::Clear => self.clear(),
            LibraryChange::Add { libraries, clear, .. } => {
                if clear {
                    self.clear();
                }
                // A function may move from one of them to another.
                libraries.iter().for_each(|library| self.remove(&library.name));
                for mut library in libraries {
                    if self.memory_bytes + library.bytes() > max_bytes {
                        library.code = None;
                    }
                    self.insert(Arc::new(library));
                }
            }
        }
        self.version += 1;
        self.is_packed = false;
    }

    fn insert(&mut self, library: Arc<Library>) {
        for (index, Function { name, .. }) in library.functions.iter().enumerate() {
            let member = Member { library: Arc::clone(&library), index };
            self.functions.insert(name.to_ascii_lowercase().into_bytes(), member);
        }
        self.text_bytes += library.text_bytes;
        self.bytes += library.bytes();
        self.memory_bytes += library.memory_bytes();
        self.digests ^= library.digest;
        self.by_name.insert(library.name.clone(), library);
    }

    fn remove(&mut self, name: &[u8]) {
        let Some(library) = self.by_name.remove(name) else { return };
        self.text_bytes -= library.text_bytes;
        self.bytes -= library.bytes();
        self.memory_bytes -= library.memory_bytes();
        self.digests ^= library.digest;
        for function in &library.functions {
            self.functions.remove(function.name.to_ascii_lowercase().as_bytes());
        }
    }

    fn clear(&mut self) {
        *self = Libraries { version: self.version, ..Libraries::default() };
    }

    /// The libraries' texts in Redis's serialization format, concatenated, if all are in memory.
    pub fn texts(&self) -> Option<Vec<u8>> {
        let texts: Option<Vec<_>> = self.all().map(|library| library.code.as_deref()).collect();
        Some(functions::write(texts?.into_iter()))
    }
}
